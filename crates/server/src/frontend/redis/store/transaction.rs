//! `WATCH` and `EXEC`. A transaction's commands on one key are one program, and so atomic. A
//! command that reads several keys together, or a whole database, divides it into stages.

mod stage;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kvorum_redis::{Command, Error, Reply, Route, Step};

use super::db::Db;
use super::fault::Fault;
use super::link::Link;
use super::memory::{Reservation, weight};
use super::scripts::{self, Prepared};
use super::several::{CONCURRENT_KEYS, right};
use super::{Args, Outcome, command, program};
use crate::api::database::Database;
use stage::{Batch, Stage};

const ONE_WATCHED_KEY: &str = "WATCH supports one key at a time, because transactions are atomic \
    for each key only; keep the values in one key, such as a hash";
const FAILED_WATCH: &str = "the WATCH before it has failed; repeat the WATCH, or send UNWATCH";
const OTHER_THAN_WATCHED: &str = "after WATCH, a transaction can touch only the watched key, \
    because transactions are atomic for each key only; keep the values in one key, such as a hash";
const SEVERAL_KEYS: &str = "it touches more than one key, and this node accepts only transactions \
    that are atomic as a whole (--redis-single-key-transactions); use one transaction for each key";

pub(super) struct Watch {
    database: Database,
    key: Bytes,
    version: u64,
    /// Why the transaction must fail, if the client may believe that more is watched.
    flaw: Option<&'static str>,
}

/// A part of a transaction that starts when the one before it has ended.
enum Part {
    Stage(Stage),
    Alone(Database, Args),
}

/// The progress of a transaction.
struct Run<'a> {
    db: Db<'a>,
    replies: Vec<Reply>,
    memory: Reservation<'a>,
    /// The first failure, after which nothing else starts.
    fault: Option<Fault>,
    may_be_applied: bool,
    is_watch_broken: bool,
}

pub(super) async fn watch(db: Db<'_>, keys: &[Bytes]) -> Result<Reply, Fault> {
    let (database, key) = (db.database, &keys[0]);
    let is_one_key = keys.iter().all(|other| other == key);
    if let Some(watch) = db.link.watch().as_mut().filter(|it| it.flaw != Some(FAILED_WATCH)) {
        if is_one_key && (watch.database, &watch.key) == (database, key) {
            return Ok(Reply::OK);
        }
        watch.flaw = Some(ONE_WATCHED_KEY);
        return Err(Fault::refused(ONE_WATCHED_KEY));
    }
    // A client may have sent its transaction without waiting for this reply.
    let flaw = Some(FAILED_WATCH);
    *db.link.watch() = Some(Watch { database, key: Bytes::new(), version: 0, flaw });
    if !is_one_key {
        return Err(Fault::refused(ONE_WATCHED_KEY));
    }
    let version = db.read(key).await?.version;
    let key = Bytes::copy_from_slice(key);
    *db.link.watch() = Some(Watch { database, key, version, flaw: None });
    Ok(Reply::OK)
}

pub(super) async fn exec(link: &Link, watch: Option<Watch>, commands: Vec<(u8, Args)>) -> Outcome {
    let mut memory = link.shared.memory.reserve("read less in one transaction");
    let planned = plan(link, commands, &mut memory).await;
    let parts = match planned.and_then(|parts| check(link, watch, parts)) {
        Ok(parts) => parts,
        Err(Fault::Refused(error)) => {
            let why = error.as_str().strip_prefix("ERR ").unwrap_or(error.as_str());
            let error = Error::new(format!("EXECABORT Transaction discarded because of: {why}"));
            return Outcome::Aborted(error.into());
        }
        Err(fault) => return Outcome::Aborted(fault.into()),
    };
    let (db, is_atomic) = (Db::new(link, 0), is_on_one_key(&parts));
    link.shared.count_transaction(is_atomic);
    let mut run = Run {
        db: if is_atomic { db } else { db.patient() },
        replies: Vec::new(),
        memory,
        fault: None,
        may_be_applied: false,
        is_watch_broken: false,
    };
    for part in parts {
        match part {
            Part::Stage(stage) => run.stage(stage).await,
            Part::Alone(database, args) => run.alone(database, args).await,
        }
    }
    match run.fault {
        _ if run.is_watch_broken => Outcome::Aborted(Reply::NullArray),
        Some(fault) if is_atomic || !run.may_be_applied => Outcome::Aborted(fault.into()),
        _ => Outcome::Replies(run.replies),
    }
}

/// Authorises all commands and finds their keys, without changing any.
async fn plan(
    link: &Link,
    commands: Vec<(u8, Args)>,
    memory: &mut Reservation<'_>,
) -> Result<Vec<Part>, Fault> {
    for (number, args) in &commands {
        Db::new(link, *number).authorize(right(Command::resolve(args)?))?;
    }
    let (mut parts, mut stage) = (Vec::new(), Stage::default());
    for (number, args) in commands {
        let (db, command) = (Db::new(link, number).patient(), Command::resolve(&args)?);
        let is_barrier = link.shared.is_ordered || command.is_barrier(&args);
        let prepared = match command.route(&args) {
            Route::Key(key) => Ok(Prepared::OnKey(key, Step::Command(command, args))),
            Route::Split(split) => {
                stage.push_split(db.database, split);
                continue;
            }
            Route::Reply(reply) => Ok(Prepared::Done(reply)),
            Route::Refused(error) => return Err(error.into()),
            _ if scripts::is_eval(command) => scripts::prepare(db, command, args).await,
            // A later command of the transaction may need the script.
            _ if command.base_name() == "script" => {
                command::run(db, args).await.map(Prepared::Done)
            }
            _ => {
                parts.extend([
                    Part::Stage(std::mem::take(&mut stage)),
                    Part::Alone(db.database, args),
                ]);
                continue;
            }
        };
        match prepared {
            Ok(Prepared::OnKey(key, step)) => stage.push(db.database, key, step, is_barrier),
            Ok(Prepared::Done(reply)) => stage.push_reply(keep(memory, reply)),
            Err(Fault::Refused(error)) => stage.push_reply(error.into()),
            Err(fault) => return Err(fault.in_preparation()),
        }
    }
    parts.push(Part::Stage(stage));
    Ok(parts)
}

/// Refuses a transaction that must be atomic and cannot be, and adds the condition of `WATCH`.
fn check(link: &Link, watch: Option<Watch>, mut parts: Vec<Part>) -> Result<Vec<Part>, Fault> {
    let is_watched = watch.is_some();
    if let Some(Watch { database, key, version, flaw }) = watch {
        flaw.map_or(Ok(()), |why| Err(Fault::refused(why)))?;
        if let Some(Part::Stage(stage)) = parts.first_mut() {
            stage.require(database, key, version);
        }
    }
    match is_on_one_key(&parts) {
        false if is_watched => Err(Fault::refused(OTHER_THAN_WATCHED)),
        false if link.shared.has_single_key_transactions => Err(Fault::refused(SEVERAL_KEYS)),
        _ => Ok(parts),
    }
}

/// Whether a transaction touches at most one key.
fn is_on_one_key(parts: &[Part]) -> bool {
    matches!(parts, [Part::Stage(stage)] if stage.batches().len() <= 1)
}

impl Run<'_> {
    async fn stage(&mut self, stage: Stage) {
        let (db, batches) = (self.db, stage.batches());
        let mut results = vec![None; batches.len()];
        for wave in stage.waves() {
            if self.fault.is_some() {
                break;
            }
            let run = |index: usize| async move {
                let Batch { database, key, program, .. } = &batches[index];
                (index, program::run(db.with(*database), key, program).await)
            };
            let mut running = stream::iter(wave).map(run).buffer_unordered(CONCURRENT_KEYS);
            while let Some((index, result)) = running.next().await {
                results[index] = Some(match result {
                    Ok(replies) => {
                        self.is_watch_broken |= replies.is_none();
                        self.may_be_applied |= !batches[index].program.is_read_only();
                        let replies = replies.into_iter().flatten();
                        Ok(replies.map(|it| keep(&mut self.memory, it)).collect())
                    }
                    Err(fault) => Err(self.fail(fault)),
                });
            }
        }
        let results = results.into_iter().map(|it| it.unwrap_or_else(|| Err(self.skipped())));
        let replies = stage.into_replies(results.collect());
        self.replies.extend(replies);
    }

    async fn alone(&mut self, database: Database, args: Args) {
        if self.fault.is_some() {
            return self.replies.push(self.skipped().into());
        }
        let is_write = Command::resolve(&args).is_ok_and(Command::is_write);
        let reply = match command::run(self.db.with(database), args).await {
            Ok(reply) => {
                self.may_be_applied |= is_write;
                keep(&mut self.memory, reply)
            }
            Err(Fault::Refused(error)) => error.into(),
            Err(fault) => self.fail(fault).into(),
        };
        self.replies.push(reply);
    }

    /// Notes a failure, and returns the error for the commands that it has hit. That is never
    /// `TRYAGAIN`, for which some clients would repeat the parts that were applied.
    fn fail(&mut self, fault: Fault) -> Error {
        self.may_be_applied |= matches!(fault, Fault::Indeterminate(_));
        self.fault.get_or_insert_with(|| fault.clone());
        match fault {
            Fault::Refused(_) | Fault::Indeterminate(_) => fault.into(),
            Fault::Unavailable(why) | Fault::Limited { why, .. } => not_applied(&why),
        }
    }

    fn skipped(&self) -> Error {
        not_applied(self.fault.as_ref().map_or("", Fault::why))
    }
}

/// Counts a reply against the memory limit, or replaces it with an error.
pub(super) fn keep(memory: &mut Reservation<'_>, reply: Reply) -> Reply {
    let is_small = |bytes: usize| bytes <= 2 * size_of::<Reply>();
    let bytes = weight(&reply);
    match memory.grow(bytes) {
        Err(fault) if !is_small(bytes) => {
            let why = fault.why();
            Error::new(format!("ERR the command has run, but its reply is dropped: {why}")).into()
        }
        _ => reply,
    }
}

fn not_applied(why: &str) -> Error {
    Error::new(format!("ERR the transaction has run only in part, and without this command: {why}"))
}
