//! Commands in a database with placement `key`, which has no journals. They are atomic for each
//! key.

pub(crate) mod program;
pub(crate) mod several;
pub(crate) mod stage;

use bytes::Bytes;
use kvorum_cluster::View;
use kvorum_frontend::lock;
use kvorum_redis::{Error, Program, Reason, Reply, Step};
use kvorum_redis_leader::{Database, Resolved};

use crate::db::{Db, JobResult, not_strong};
use crate::fault::Fault;
use crate::shared::client::{Flaw, KeyWatch};

pub(crate) const ONE_WATCHED_KEY: &str = "WATCH supports one key at a time, because transactions \
    are atomic for each key only; keep the values in one key, such as a hash";

/// Runs the consecutive commands of a pipeline that touch only `key`, or the first of them. They
/// are independent, so those that are too much for one program wait for the next.
pub(crate) async fn run_pipelined(db: Db<'_>, key: &Bytes, commands: Vec<Resolved>) -> JobResult {
    let step = |Resolved { command, args }| Step::Command(command, args);
    let mut program = Program::new(commands.into_iter().map(step).collect());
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
            Step::Command(command, args) => Some(Resolved { command, args }),
            _ => None,
        });
        rest.splice(..0, postponed);
    };
    JobResult::partial(replies, rest)
}

pub(crate) async fn watch(db: Db<'_>, keys: &[Bytes]) -> Result<Reply, Fault> {
    let database = db.database;
    let key = &keys[0];
    let is_one_key = keys.iter().all(|other| other == key);
    if let Some(watch) =
        lock(&db.client.key_watch).as_mut().filter(|watch| watch.flaw != Some(Flaw::Failed))
    {
        if is_one_key && (watch.database, &watch.key) == (database, key) {
            return Ok(Reply::OK);
        }
        watch.flaw = Some(Flaw::SecondKey);
        return Err(Fault::limit(Reason::MultiKeyWatch, ONE_WATCHED_KEY));
    }
    // A client may have sent its transaction without waiting for this reply.
    let flaw = Some(Flaw::Failed);
    *lock(&db.client.key_watch) = Some(KeyWatch { database, key: Bytes::new(), version: 0, flaw });
    if !is_one_key {
        return Err(Fault::limit(Reason::MultiKeyWatch, ONE_WATCHED_KEY));
    }
    let version = db.read(key).await?.version;
    let key = Bytes::copy_from_slice(key);
    *lock(&db.client.key_watch) = Some(KeyWatch { database, key, version, flaw: None });
    Ok(Reply::OK)
}

/// Whether a database with journals would not have replied with this error.
pub(crate) fn lacks_journal(error: &Error) -> bool {
    match error.unsupported_command() {
        Some(command) if command.name() == "config|set" => {
            *error != command.refusal(crate::keyless::config::OTHER_SETTING)
        }
        Some(command) => command.unsupported().is_none(),
        None => matches!(
            error.reason(),
            Some(Reason::MultiKeyScript | Reason::MultiKeyWatch | Reason::MultiKeyTransaction)
        ),
    }
}

/// Adds to such an error how the database gets its journal.
pub(crate) fn with_remedy(error: &Error, database: Database, view: &View) -> Error {
    let name = database.keyspace();
    let keyspace = view.catalog.by_name(name);
    // A conversion cannot change the mode.
    if keyspace.is_some_and(|keyspace| !view.catalog.is_strong(keyspace.id)) {
        return error.reworded(format!("{error}. Also, {}", not_strong(database)));
    }
    let mut text =
        format!("{error}. To allow it, run `kvctl keyspace convert {name} --placement single`");
    if keyspace.is_none() {
        text += &format!(
            " or, while it does not exist, `kvctl keyspace create {name} --mode strong \
                 --placement single`"
        );
    }
    error.reworded(text)
}
