//! `WATCH`, and the part of a transaction that runs in one group.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_frontend::lock;
use kvorum_redis::{Error, Reason, Reply};
use kvorum_redis_leader::call::{Mode, Stamp};
use kvorum_redis_leader::{Database, Prepared, Resolved, check_key};

use crate::by_group::request;
use crate::db::{Db, JobResult};
use crate::fault::{Fault, malformed};
use crate::shared::client::GroupWatch;

/// What the keys that a connection watches may take, at [`STAMP_BYTES`] more than their length.
const MAX_WATCHED_BYTES: usize = 4 << 20;
const STAMP_BYTES: usize = 128;
const ONE_GROUP: &str = "WATCH covers one database, and its transaction must be atomic as a whole; \
    do not select, copy to or flush a database in it";

pub(crate) fn not_one_group() -> Fault {
    Fault::limit(Reason::MultiKeyWatch, ONE_GROUP)
}

pub(crate) async fn watch(db: Db<'_>, keys: &[Bytes]) -> Result<Reply, Fault> {
    let earlier = lock(&db.client.group_watch).take();
    let mut watched = earlier.unwrap_or_else(|| GroupWatch {
        database: db.database,
        stamps: BTreeMap::new(),
        failure: None,
        memory: db.client.account.hold(0),
    });
    let result = add(&mut watched, db, keys).await;
    watched.failure.take_if(|(_, failed)| failed == keys);
    if let Err(fault) = &result {
        let error = Error::new(format!("ERR a WATCH before it has failed: {}", fault.why()))
            .with_reason(fault.reason());
        let keys = if watched.failure.is_none() { keys } else { &[] };
        watched.failure = Some((error, keys.to_vec()));
    }
    *lock(&db.client.group_watch) = Some(watched);
    result.map(|()| Reply::OK)
}

async fn add(watched: &mut GroupWatch, db: Db<'_>, keys: &[Bytes]) -> Result<(), Fault> {
    if db.database != watched.database {
        return Err(not_one_group());
    }
    let new =
        keys.iter().filter(|key| check_key(key).is_ok() && !watched.stamps.contains_key(*key));
    let bytes: usize = new.clone().map(|key| key.len() + STAMP_BYTES).sum();
    if watched.memory.bytes() + bytes > MAX_WATCHED_BYTES {
        return Err(Fault::limit(
            Reason::TransactionSize,
            "the watched keys would exceed 4 MiB; watch fewer",
        ));
    }
    let mut stamps = new.map(|key| Stamp { key: key.clone(), ..Stamp::default() }).collect();
    request::run(db, &mut [], Mode::Watch, &mut stamps).await?;
    watched.memory.add(bytes);
    for stamp in stamps {
        let key = Bytes::copy_from_slice(&stamp.key);
        watched.stamps.insert(key.clone(), Stamp { key, ..stamp });
    }
    Ok(())
}

/// Runs several transactions that only read in one call. `lengths` divides the commands into them.
///
/// Returns the replies of those that have run whole, which may be none. If the call has failed, and
/// another would too, the result is [`JobResult::Aborted`] for all of them.
pub(crate) async fn read_together(
    db: Db<'_>,
    commands: Vec<Resolved>,
    lengths: &[usize],
) -> JobResult {
    assert!(commands.iter().all(|read| !read.command.is_write()), "a read can be repeated");
    let prepare = |Resolved { command, args }| Prepared { command, args, script: None };
    let mut steps: Vec<_> = commands.into_iter().map(prepare).collect();
    let mut result = Ok(None);
    if db.has_journals() {
        result = request::run(db, &mut steps, Mode::Pipeline, &mut Vec::new()).await;
    }
    let mut replies = match result {
        // A lone error may be the refusal of the call, and not the result of its first command.
        Ok(Some(replies)) if !matches!(replies[..], [Reply::Error(_)]) => replies,
        Ok(_) | Err(Fault::Refused(_)) => Vec::new(),
        Err(_) if !db.has_journals() => Vec::new(),
        Err(fault) => return JobResult::Aborted(fault.into()),
    };
    // All commands of one call see the same state, but the call may stop after any of them. Drop
    // the replies of a transaction that it has cut, since the rest would see a later state.
    let mut complete = 0;
    for length in lengths {
        if complete + length > replies.len() {
            break;
        }
        complete += length;
    }
    replies.truncate(complete);
    JobResult::Replies(replies)
}

/// Consecutive commands of a transaction in one database.
pub(crate) struct GroupStage {
    pub(crate) database: Database,
    steps: Vec<Prepared>,
    /// For each command, its reply if it needs no step.
    known: Vec<Option<Reply>>,
    watched: Vec<Stamp>,
}

impl GroupStage {
    pub(crate) fn new(database: Database) -> Self {
        Self { database, steps: Vec::new(), known: Vec::new(), watched: Vec::new() }
    }

    /// The start of the transaction that depends on these keys.
    pub(crate) fn watching(watch: GroupWatch) -> Result<Self, Error> {
        if let Some((error, _)) = watch.failure {
            return Err(error);
        }
        Ok(Self { watched: watch.stamps.into_values().collect(), ..Self::new(watch.database) })
    }

    pub(crate) fn push(&mut self, step: Prepared) {
        self.steps.push(step);
        self.known.push(None);
    }

    pub(crate) fn push_reply(&mut self, reply: Reply) {
        self.known.push(Some(reply));
    }

    pub(crate) fn len(&self) -> usize {
        self.known.len()
    }

    /// Returns `None` if a watched key has changed.
    pub(crate) async fn run(mut self, db: Db<'_>) -> Result<Option<Vec<Reply>>, Fault> {
        let Some(replies) = request::run(
            db.with(self.database),
            &mut self.steps,
            Mode::Transaction,
            &mut self.watched,
        )
        .await?
        else {
            return Ok(None);
        };
        let mut replies = replies.into_iter();
        let merged: Option<_> =
            self.known.into_iter().map(|known| known.or_else(|| replies.next())).collect();
        merged.map(Some).ok_or_else(malformed)
    }
}
