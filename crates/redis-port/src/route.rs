//! Chooses how a data command runs.

use bytes::Bytes;
use kvorum_redis::{Attribute, Command, Reply};
use kvorum_redis_leader::{Database, Resolved};
use kvorum_ring::Placement;

use crate::by_group::ranges;
use crate::by_key::{program, several};
use crate::db::{Db, JobResult, sizes};
use crate::fault::Fault;
use crate::keyless::{config, keyspace, pubsub, scan, scripts};
use crate::settings::has_journals;
use crate::task::Task;
use crate::{across, by_group, by_key};

/// Whether a group's leader runs a command. Those without keys need it only to be atomic with
/// others.
pub(crate) fn runs_in_group(
    command: &Command,
    args: &[Bytes],
    database: Database,
    placement: Placement,
    is_in_transaction: bool,
) -> bool {
    if !has_journals(placement) {
        false
    } else if command.has(Attribute::Publishes) {
        is_in_transaction
    } else if command.has(Attribute::ListsKeys) {
        is_in_transaction && placement != Placement::Tag
    } else {
        command.has(Attribute::Script) || command.runs_in_database(args, database.number())
    }
}

/// Runs some of a pipeline's consecutive commands in one group.
pub(crate) async fn run_in_group(db: Db<'_>, mut commands: Vec<Resolved>) -> JobResult {
    let mut replies = Vec::new();
    if let Some(from_leader) = by_group::run_pipelined(db, &mut commands).await {
        replies = from_leader;
    } else if let Ok(db) = db.as_next() {
        replies.push(Box::pin(run(db, commands[0].clone())).await.unwrap_or_else(Reply::from));
    }
    commands.drain(..replies.len());
    JobResult::partial(replies, commands)
}

/// Runs any data command outside a transaction.
pub(crate) async fn run(db: Db<'_>, resolved: Resolved) -> Result<Reply, Fault> {
    let placement = db.shared().placement(db.database);
    if runs_in_group(resolved.command, &resolved.args, db.database, placement, false) {
        return by_group::run(db, resolved).await;
    }
    Box::pin(run_by_key(db, resolved)).await
}

async fn run_by_key(db: Db<'_>, Resolved { command, args }: Resolved) -> Result<Reply, Fault> {
    if command.has(Attribute::ReturnsEachKey) {
        return Box::pin(several::get(db, &args[1..])).await;
    }
    if command.has(Attribute::PerKey) {
        return Box::pin(several::each(db, command, &args)).await;
    }
    let _memory = sizes::reserve(db, command.keys(&args).count()).await?;
    match Task::of(db, command, args).await? {
        Task::Done(reply) => Ok(reply),
        Task::OnKey((_, key), step) => program::run_step(db, &key, step).await,
        Task::Other(_, command, args) => Box::pin(run_other(db, command, &args)).await,
        task => match Box::pin(across::run(db, vec![task], &mut across::Versions::new())).await {
            Ok(mut replies) => Ok(replies.swap_remove(0)),
            Err(stopped) => Err(stopped.fault),
        },
    }
}

pub(crate) async fn run_other(
    db: Db<'_>,
    command: &'static Command,
    args: &[Bytes],
) -> Result<Reply, Fault> {
    match command.name() {
        "watch" if db.has_journals() => by_group::transaction::watch(db, &args[1..]).await,
        "watch" => by_key::watch(db, &args[1..]).await,
        "scan" => scan::scan(db, args).await,
        "keys" => keyspace::keys(db, &args[1]).await,
        // Without locks, an older leader's count could miss a write that is on its way to a range.
        "dbsize"
            if db.shared().ranges(db.database).is_some() && !ranges::is_upgraded(db.shared()) =>
        {
            Box::pin(by_group::run(db, Resolved { command, args: args.to_vec() })).await
        }
        "dbsize" => keyspace::size(db).await,
        "randomkey" => keyspace::random_key(db).await,
        "flushdb" => keyspace::flush(db, &args[1..]).await,
        "flushall" => keyspace::flush_all(db, &args[1..]).await,
        "config|set" => config::set(db, command, args).await,
        "publish" | "spublish" => {
            Ok(pubsub::publish(db, &[Resolved { command, args: args.to_vec() }])
                .await?
                .swap_remove(0))
        }
        _ if command.base_name() == "pubsub" => pubsub::inspect(db, command, args).await,
        "script|load" => scripts::load(db, &args[2]).await,
        "script|exists" => scripts::exist(db, &args[2..]).await,
        "script|flush" => scripts::flush(db, &args[2..]).await,
        "script|kill" => scripts::kill(db).await,
        name => Err(Fault::refused(format_args!("'{name}' is not a data command"))),
    }
}
