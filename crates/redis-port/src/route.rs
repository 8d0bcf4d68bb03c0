//! Chooses how a data command runs.

pub(super) mod pubsub;

use bytes::Bytes;
use kvorum_redis::{Command, Program, Reply, Step};

use super::db::Db;
use super::fault::Fault;
use super::task::Task;
use super::{Args, Outcome, group, keyspace, linked, program, scan, scripts, several, transaction};

/// Runs the consecutive commands of a pipeline that touch only `key`, or the first of them. They
/// are independent, so those that are too much for one program wait for the next.
pub(super) async fn run_on_key(db: Db<'_>, key: &Bytes, commands: Vec<Args>) -> Outcome {
    let count = commands.len();
    let step = |args: Args| Command::resolve(&args).map(|command| Step::Command(command, args));
    let mut program = match commands.into_iter().map(step).collect() {
        Ok(steps) => Program::new(steps),
        Err(error) => return Outcome::Replies(vec![error.into(); count]),
    };
    let mut rest = Vec::new();
    let replies = loop {
        let count = program.steps.len();
        let result = match count {
            0 => break Vec::new(),
            1 => program::run(db, key, &program).await,
            _ => program::run_quickly(db, key, &program).await.map(Option::flatten),
        };
        let kept = match result {
            Ok(Some(replies)) => break replies,
            Ok(None) => count.div_ceil(4),
            // A refused write must not fail the reads around it.
            Err(Fault::Refused(_)) if count > 1 => 1,
            Err(Fault::NotNext) => 0,
            Err(fault) => break vec![fault.into(); count],
        };
        let postponed = program.steps.drain(kept..).filter_map(|step| match step {
            Step::Command(_, args) => Some(args),
            _ => None,
        });
        rest.splice(..0, postponed);
    };
    if rest.is_empty() { Outcome::Replies(replies) } else { Outcome::Suspended(replies, rest) }
}

/// Runs any data command outside a transaction.
pub(super) async fn run(db: Db<'_>, args: Args) -> Result<Reply, Fault> {
    let command = Command::resolve(&args)?;
    if group::runs_in_group(command, &args, db.database, db.shared().placement(db.database), false)
    {
        return group::run(db, args).await;
    }
    Box::pin(run_by_key(db, command, args)).await
}

async fn run_by_key(db: Db<'_>, command: &'static Command, args: Args) -> Result<Reply, Fault> {
    match command.name() {
        "mget" => return Box::pin(several::get(db, &args[1..])).await,
        "del" | "unlink" | "exists" | "touch" | "mset" => {
            return Box::pin(several::each(db, command, &args)).await;
        }
        _ => {}
    }
    let _memory = several::reserve(db, command.keys(&args).count()).await?;
    match Task::of(db, command, args).await? {
        Task::Done(reply) => Ok(reply),
        Task::OnKey((_, key), step) => program::run_step(db, &key, step).await,
        Task::Other(_, command, args) => Box::pin(run_other(db, command, &args)).await,
        task => match Box::pin(linked::run(db, vec![task], &mut linked::Versions::new())).await {
            Ok(mut replies) => Ok(replies.swap_remove(0)),
            Err(stopped) => Err(stopped.fault),
        },
    }
}

pub(super) async fn run_other(
    db: Db<'_>,
    command: &Command,
    args: &[Bytes],
) -> Result<Reply, Fault> {
    match command.name() {
        "watch" if db.has_journals() => group::transaction::watch(db, &args[1..]).await,
        "watch" => transaction::watch(db, &args[1..]).await,
        "scan" => scan::scan(db, args).await,
        "keys" => keyspace::keys(db, &args[1]).await,
        "dbsize" => keyspace::size(db).await,
        "randomkey" => keyspace::random_key(db).await,
        "flushdb" => keyspace::flush(db, &args[1..]).await,
        "flushall" => keyspace::flush_all(db, &args[1..]).await,
        "config|set" => keyspace::set_notifications(db, &args[3]).await,
        "publish" | "spublish" => Ok(pubsub::publish(db, &[args.to_vec()]).await?.swap_remove(0)),
        _ if command.base_name() == "pubsub" => pubsub::inspect(db, command, args).await,
        "script|load" => scripts::load(db, &args[2]).await,
        "script|exists" => scripts::exist(db, &args[2..]).await,
        "script|flush" => scripts::flush(db, &args[2..]).await,
        "script|kill" => Err(scripts::NOT_BUSY.into()),
        name => Err(Fault::refused(format_args!("'{name}' is not a data command"))),
    }
}
