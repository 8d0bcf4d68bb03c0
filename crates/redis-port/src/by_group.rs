//! Commands in a database with journals. They run on the leader of their keys' group, where each
//! command, script or transaction is atomic. `docs/internals/redis.md` has the rules.

mod blocking;
mod call;
pub(super) mod counts;
pub(super) mod leader;
mod request;
mod split;
pub(super) mod transaction;
mod unit;
pub(super) mod waiters;
mod worker;

use std::sync::Arc;

use bytes::Bytes;
use kvorum_node::ClientOperation;
use kvorum_redis::{Command, Reply};
use kvorum_ring::Placement;

use super::db::{Db, check_key};
use super::fault::Fault;
use super::program::malformed;
use super::script_cache::ScriptCache;
use super::workers::Workers;
use super::{Args, Outcome, command, lock, scripts};
use crate::api::data;
use crate::api::database::Database;
use crate::api::watch::feed::Feed;
use crate::frontend::redis::channels::Channels;
use crate::frontend::redis::memory::Limits;
use call::Mode;

/// What a node needs to lead a database, even if it has no Redis port.
pub(crate) struct Runtime {
    pub(crate) channels: Arc<Channels>,
    pub(super) workers: Workers,
    limits: Limits,
    /// The scripts that calls have brought.
    sources: ScriptCache,
}

impl Runtime {
    pub(crate) fn new(memory_budget: u64) -> Arc<Self> {
        let limits = Limits::of(memory_budget);
        Arc::new(Self {
            channels: Channels::new(limits.pool),
            workers: Workers::default(),
            limits,
            sources: ScriptCache::new(limits.cached_scripts),
        })
    }
}

/// A command for a leader.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) command: &'static Command,
    pub(super) args: Args,
    script: Option<scripts::Source>,
}

impl Step {
    /// Takes the arguments, unless it fails.
    pub(super) async fn prepare(db: Db<'_>, args: &mut Args) -> Result<Self, Fault> {
        let command = Command::resolve(args)?;
        let script = if scripts::is_eval(command) {
            Some(Box::pin(scripts::resolve(db, command, args)).await?)
        } else {
            None
        };
        Ok(Self { command, args: std::mem::take(args), script })
    }
}

/// Whether a group's leader runs a command. Those without keys need it only to be atomic with
/// others.
pub(crate) fn runs_in_group(
    command: &Command,
    args: &[Bytes],
    database: Database,
    placement: Placement,
    is_in_transaction: bool,
) -> bool {
    placement != Placement::Key
        && match command.name() {
            "publish" | "spublish" => is_in_transaction,
            "keys" | "scan" | "dbsize" | "randomkey" => {
                is_in_transaction && placement != Placement::Tag
            }
            _ => scripts::is_eval(command) || command.runs_in_database(args, database.number()),
        }
}

/// Runs the first of a pipeline's consecutive commands in one group, and as many more as it can.
pub(super) async fn run_pipelined(db: Db<'_>, mut commands: Vec<Args>) -> Outcome {
    let mut steps = Vec::with_capacity(commands.len());
    for args in &mut commands {
        let Ok(step) = Step::prepare(db, args).await else { break };
        steps.push(step);
    }
    let mut result = Ok(None);
    if !steps.is_empty() && db.has_journals() {
        result = request::run(db, &mut steps, Mode::Pipeline, &mut Vec::new()).await;
    }
    for (args, step) in commands.iter_mut().zip(&mut steps) {
        *args = std::mem::take(&mut step.args);
    }
    let replies = match result {
        Ok(Some(replies)) if replies.len() <= steps.len() => replies,
        Ok(Some(_)) => vec![malformed().into(); steps.len()],
        Err(Fault::NotNext) => Vec::new(),
        Err(fault @ Fault::Indeterminate(..)) => vec![fault.into(); steps.len()],
        // A refused write must not fail the reads around it.
        Err(fault)
            if db.has_journals() && (steps.len() == 1 || !matches!(fault, Fault::Refused(_))) =>
        {
            vec![fault.into(); steps.len()]
        }
        _ => match db.as_next() {
            Ok(db) => vec![
                Box::pin(command::run(db, commands[0].clone())).await.unwrap_or_else(Reply::from),
            ],
            Err(_) => Vec::new(),
        },
    };
    commands.drain(..replies.len());
    if commands.is_empty() {
        Outcome::Replies(replies)
    } else {
        Outcome::Suspended(replies, commands)
    }
}

/// Runs any command outside a transaction.
pub(super) async fn run(db: Db<'_>, mut args: Args) -> Result<Reply, Fault> {
    let mut step = Step::prepare(db, &mut args).await?;
    if let Some(blocking) = step.command.blocking(&step.args) {
        return blocking::run(db, &mut step, blocking).await;
    }
    if db.shared().placement(db.database) == Placement::Tag && split::is_split(&step) {
        return Box::pin(split::run(db, &step)).await;
    }
    run_step(db, &mut step, Mode::Pipeline).await
}

async fn run_step(db: Db<'_>, step: &mut Step, mode: Mode) -> Result<Reply, Fault> {
    let replies =
        Box::pin(request::run(db, std::slice::from_mut(step), mode, &mut Vec::new())).await?;
    replies.and_then(|mut replies| replies.pop()).ok_or_else(malformed)
}

/// Waits until the messages of the connection's earlier commands have reached the live nodes.
pub(super) async fn await_messages(db: Db<'_>) -> Result<(), Fault> {
    let mut retry = db.retry();
    let first = || lock(&db.link.unannounced).first().copied();
    while let Some(feed) = first() {
        let operation = ClientOperation::await_messages(feed.storage_id, feed.partition);
        match data::call_internal(feed.keyspace, retry.timeout(), operation).await.into_updated() {
            Err(failure) if !data::with_view(|view| view.catalog.is_retired(feed.storage_id)) => {
                retry.after(failure.into()).await?;
            }
            _ => drop(lock(&db.link.unannounced).remove(&feed)),
        }
    }
    Ok(())
}

/// The keys that the steps name, except for those that no database can hold.
fn declared_keys(steps: &[Step]) -> impl Iterator<Item = &Bytes> {
    steps.iter().flat_map(|step| step.command.keys(&step.args)).filter(|key| check_key(key).is_ok())
}

/// The journal that holds a key.
fn feed_of(database: Database, key: &[u8]) -> Option<Feed> {
    data::with_view(|view| {
        let keyspace = view.catalog.by_name(database.keyspace())?.id;
        let storage_id =
            view.catalog.storage_id(keyspace).filter(|id| view.catalog.has_journals(*id))?;
        let partition =
            view.catalog.placement(keyspace).partition_of(view.layout.as_ref()?.partitions(), key);
        Some(Feed { keyspace, storage_id, partition })
    })
}
