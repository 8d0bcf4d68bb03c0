//! Runs a program on one key, atomically. One that only reads is evaluated here, and any other at
//! the key's leader. If it is too slow or too large for that, it is evaluated here after all, and
//! its result is stored on condition that the key has not changed.

use std::time::Duration;

use bytes::Bytes;
use kvorum_node::strong::{MAX_CALL_BYTES, Update};
use kvorum_redis::{Error, Exhausted, Outcome, Program, Reply, Slot, Step};

use super::db::{Db, Found, check_key};
use super::evaluator::Tier;
use super::fault::{Fault, Retry};
use super::memory::weight;
use crate::api::{Right, data};

/// How often a read checks whether its connection has room for the reply.
const ROOM_INTERVAL: Duration = Duration::from_millis(2);

/// One reply for each step; `None` if the key does not have the program's version.
pub(super) type Replies = Option<Vec<Reply>>;

pub(super) async fn run(db: Db<'_>, key: &Bytes, program: &Program) -> Result<Replies, Fault> {
    if program.is_read_only() {
        return run_read_only(db, key, program).await;
    }
    if check_key(key).is_ok() {
        match call(db, key, program).await? {
            Outcome::Replies(replies) => return Ok(Some(replies)),
            Outcome::VersionDiffers => return Ok(None),
            _ => {}
        }
    }
    Box::pin(run_optimistically(db, key, program)).await
}

/// Runs one unconditional step.
pub(super) async fn run_step(db: Db<'_>, key: &Bytes, step: Step) -> Result<Reply, Fault> {
    let replies = run(db, key, &Program::new(vec![step])).await?;
    replies.and_then(|mut replies| replies.pop()).ok_or_else(malformed)
}

/// Stores or deletes a key if it still has `version`, and returns whether it had.
pub(super) async fn write_back(
    db: Db<'_>,
    key: &Bytes,
    version: u64,
    step: Step,
) -> Result<bool, Fault> {
    check_key(key)?;
    // The step was computed here, where a wrong clock may have taken the key for expired.
    let now = db.shared().node.clock.now();
    if data::with_view(|view| view.agreed_time_ms(key, now)).is_none() {
        let why = "the clocks of the key's replicas disagree; see `kvctl health`";
        return Err(Fault::Unavailable(why.to_owned()));
    }
    match call(db, key, &Program::conditional(version, vec![step])).await? {
        Outcome::Replies(mut replies) => match replies.pop() {
            Some(Reply::Error(error)) => Err(error.into()),
            _ => Ok(true),
        },
        Outcome::VersionDiffers => Ok(false),
        _ => Err(Error::from(Exhausted).into()),
    }
}

/// The fault of a command whose key is written by others faster than it can finish.
pub(super) fn contended() -> Fault {
    let why = "other clients keep changing the key while this command runs; nothing was written";
    Fault::Unavailable(why.to_owned())
}

/// A reply can be far larger than its value, so none is kept that the connection has no room for.
async fn run_read_only(db: Db<'_>, key: &Bytes, program: &Program) -> Result<Replies, Fault> {
    let found = db.read(key).await?;
    loop {
        while !db.take_room(0) {
            Box::pin(tokio::time::sleep(ROOM_INTERVAL)).await;
        }
        let (replies, _) = evaluate(db, key, program, found.clone()).await?;
        if db.take_room(replies.iter().flatten().map(weight).sum()) {
            return Ok(replies);
        }
    }
}

async fn call(db: Db<'_>, key: &Bytes, program: &Program) -> Result<Outcome, Fault> {
    let steps = program.steps.iter();
    if Program::HEADER_BYTES + steps.map(Step::encoded_len).sum::<usize>() > MAX_CALL_BYTES {
        return Ok(Outcome::TooSlow);
    }
    let call = program.encode();
    let bytes = key.len() + call.len();
    let update = Update::Call { call, needs_space: program.needs_space() };
    let output = db.update(key, update, bytes).await?.output;
    if output.is_empty() {
        let why = "the command has run, but its reply was lost when the key's leader changed";
        return Err(Fault::Indeterminate(why.to_owned()));
    }
    match Outcome::decode(&output).map_err(|_| malformed())? {
        Outcome::Replies(mut replies) if replies.len() != program.steps.len() => {
            Err(match replies.pop() {
                Some(Reply::Error(error)) => error.into(),
                _ => malformed(),
            })
        }
        outcome => Ok(outcome),
    }
}

async fn run_optimistically(db: Db<'_>, key: &Bytes, program: &Program) -> Result<Replies, Fault> {
    db.authorize(Right::Write)?;
    let (db, mut retry) = (db.patient(), Retry::new(true));
    loop {
        let found = db.read(key).await?;
        let version = found.version;
        let (replies, slot) = evaluate(db, key, program, found).await?;
        if !slot.is_changed() {
            return Ok(replies);
        }
        let step = slot.into_entry().map_or(Step::Delete, Step::Store);
        if write_back(db, key, version, step).await? {
            return Ok(replies);
        }
        retry.after(contended()).await?;
    }
}

/// Evaluates a program on this thread, or on a worker if it is too slow for that.
async fn evaluate(
    db: Db<'_>,
    key: &Bytes,
    program: &Program,
    Found { mut slot, version }: Found,
) -> Result<(Replies, Slot), Fault> {
    let mut outcome = Tier::Shard.run(program, key, &mut slot, version);
    if matches!(outcome, Outcome::TooSlow) {
        let _permit = Box::pin(db.link.worker_permits.acquire()).await;
        let (key, program) = (key.clone(), program.clone());
        let task = move || (Tier::worker().run(&program, &key, &mut slot, version), slot);
        (outcome, slot) = Box::pin(db.shared().workers.run(task)).await?;
    }
    match outcome {
        Outcome::Replies(replies) => Ok((Some(replies), slot)),
        Outcome::VersionDiffers => Ok((None, slot)),
        _ => Err(Error::from(Exhausted).into()),
    }
}

fn malformed() -> Fault {
    Fault::Indeterminate("the result from the key's leader is malformed".to_owned())
}
