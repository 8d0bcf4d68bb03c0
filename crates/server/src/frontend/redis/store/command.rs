//! Chooses how a data command runs.

use bytes::Bytes;
use kvorum_redis::{Command, Program, Reply, Route, Step};

use super::db::Db;
use super::fault::Fault;
use super::scripts::{self, Prepared};
use super::{Args, keyspace, program, scan, several, transaction};

/// Runs the consecutive commands of a pipeline that touch only `key`.
pub(super) async fn run_on_key(db: Db<'_>, key: &Bytes, commands: Vec<Args>) -> Vec<Reply> {
    let count = commands.len();
    let step = |args: Args| Command::resolve(&args).map(|command| Step::Command(command, args));
    let program = match commands.into_iter().map(step).collect() {
        Ok(steps) => Program::new(steps),
        Err(error) => return vec![error.into(); count],
    };
    match program::run(db, key, &program).await {
        Ok(replies) => replies.expect("a program without a version always runs"),
        // The commands are independent: a refused write must not fail the reads around it.
        Err(Fault::Refused(_)) if count > 1 => Box::pin(run_each(db, key, program.steps)).await,
        Err(fault) => vec![fault.into(); count],
    }
}

async fn run_each(db: Db<'_>, key: &Bytes, steps: Vec<Step>) -> Vec<Reply> {
    let mut replies = Vec::with_capacity(steps.len());
    let mut memory = db.shared().memory.reserve("read the key less often in one pipeline");
    for step in steps {
        let reply = program::run_step(db, key, step).await.unwrap_or_else(Reply::from);
        replies.push(transaction::keep(&mut memory, reply));
    }
    replies
}

/// Runs any data command.
pub(super) async fn run(db: Db<'_>, args: Args) -> Result<Reply, Fault> {
    let command = Command::resolve(&args)?;
    match command.route(&args) {
        Route::Key(key) => program::run_step(db, &key, Step::Command(command, args)).await,
        Route::Split(split) => Box::pin(several::split(db, command, split)).await,
        Route::Gather(gather) => Box::pin(several::gather(db, command, &args, gather)).await,
        Route::Reply(reply) => Ok(reply),
        Route::Refused(error) => Err(error.into()),
        _ if scripts::is_eval(command) => match scripts::prepare(db, command, args).await? {
            Prepared::Done(reply) => Ok(reply),
            Prepared::OnKey(key, step) => program::run_step(db, &key, step).await,
        },
        _ => Box::pin(run_by_name(db, command, &args)).await,
    }
}

async fn run_by_name(db: Db<'_>, command: &Command, args: &[Bytes]) -> Result<Reply, Fault> {
    match command.name() {
        "watch" => transaction::watch(db, &args[1..]).await,
        "copy" => several::copy(db, args).await,
        "scan" => scan::scan(db, args).await,
        "keys" => keyspace::keys(db, &args[1]).await,
        "dbsize" => keyspace::size(db).await,
        "randomkey" => keyspace::random_key(db).await,
        "flushdb" => keyspace::flush(db, &args[1..]).await,
        "flushall" => keyspace::flush_all(db, &args[1..]).await,
        "script|load" => scripts::load(db, &args[2]).await,
        "script|exists" => scripts::exist(db, &args[2..]).await,
        "script|flush" => scripts::flush(db, &args[2..]).await,
        "script|kill" => Err(scripts::NOT_BUSY.into()),
        name => Err(Fault::refused(format_args!("'{name}' is not a data command"))),
    }
}
