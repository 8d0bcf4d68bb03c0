//! Runs a program on one key, atomically. One that only reads is evaluated here, and any other at
//! the key's leader. If it is too slow or too large for that, it is evaluated here after all, and
//! its result is stored on condition that the key has not changed. If the key has, the leader is
//! asked again, with a larger budget.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_node::strong::{MAX_CALL_BYTES, Update};
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Entry, Error, Exhausted, Outcome, Program, Reason, Reply, Step};

use super::compat;
use super::db::{Db, check_key};
use super::envelope::{self, Envelope};
use super::evaluator::{Replies, Tier, escalate};
use super::fault::{Fault, Retry};
use crate::api::{Right, data};
use crate::frontend::redis::memory::Cost;

pub(super) async fn run(db: Db<'_>, key: &Bytes, program: &Program) -> Result<Replies, Fault> {
    match run_quickly(db, key, program).await? {
        Some(replies) => Ok(replies),
        None => Box::pin(run_slowly(db, key, program)).await,
    }
}

/// Runs one unconditional step.
pub(super) async fn run_step(db: Db<'_>, key: &Bytes, step: Step) -> Result<Reply, Fault> {
    let replies = run(db, key, &Program::new(vec![step])).await?;
    replies.and_then(|mut replies| replies.pop()).ok_or_else(malformed)
}

/// Runs a program, unless it needs more than a shard thread's budget.
pub(super) async fn run_quickly(
    db: Db<'_>,
    key: &Bytes,
    program: &Program,
) -> Result<Option<Replies>, Fault> {
    if !program.is_read_only() {
        return Ok(call(db, key, program, false).await?.map(|(replies, _)| replies));
    }
    let mut found = db.read(key).await?;
    let Ok(replies) = Tier::shard().run(program, key, &mut found.slot, found.version) else {
        return Ok(None);
    };
    let Some(replies) = replies else { return Ok(Some(None)) };
    // Decoding can multiply a value, and the reads of a pipeline arrive together.
    let fits = db.link.account.can_spare(weight(&replies).saturating_sub(found.memory.bytes()));
    Ok(fits.then(|| Some(detach(replies, found.memory.bytes()))))
}

/// Stores or deletes a key if it still has `version`, and returns its new version if so.
pub(super) async fn write_back(
    db: Db<'_>,
    key: &Bytes,
    version: u64,
    entry: Option<Entry>,
) -> Result<Option<u64>, Fault> {
    check_key(key)?;
    // The entry was computed here, where a wrong clock may have taken the key for expired.
    let now = db.shared().node.clock.now();
    if data::with_view(|view| view.agreed_time_ms(db.database.keyspace(), key, now)).is_none() {
        let why = "the clocks of the key's replicas disagree; see `kvctl health`";
        return Err(Fault::Unavailable(why.to_owned(), None));
    }
    let is_delete = entry.is_none();
    let program = Program::conditional(version, vec![entry.map_or(Step::Delete, Step::Store)]);
    let (replies, version) = call(db, key, &program, false).await?.ok_or(Error::from(Exhausted))?;
    match replies.as_deref() {
        Some([Reply::Error(error)]) => Err(error.clone().into()),
        Some(_) => Ok(Some(if is_delete { 0 } else { version })),
        None => Ok(None),
    }
}

pub(super) fn weight(replies: &[Reply]) -> usize {
    replies.iter().map(reply_bytes).sum()
}

/// Copies replies that would keep much larger values in memory, whose size is `shared_bytes`.
pub(super) fn detach(replies: Vec<Reply>, shared_bytes: usize) -> Vec<Reply> {
    if shared_bytes <= 1024 + 2 * weight(&replies) {
        return replies;
    }
    let shared = Outcome::Replies(replies);
    let encoded = shared.encode_for(true, usize::MAX).unwrap_or_default();
    match (Outcome::decode(&encoded), shared) {
        (Ok(Outcome::Replies(replies)), _) | (_, Outcome::Replies(replies)) => replies,
        _ => unreachable!("the outcome was made from replies"),
    }
}

/// The replies of the key's leader, and the version that it has written; `None` if it declines.
async fn call(
    db: Db<'_>,
    key: &Bytes,
    program: &Program,
    is_contended: bool,
) -> Result<Option<(Replies, u64)>, Fault> {
    let bytes = Program::HEADER_BYTES + program.steps.iter().map(Step::encoded_len).sum::<usize>();
    if Envelope::BYTES + bytes > MAX_CALL_BYTES || check_key(key).is_err() {
        return Ok(None);
    }
    // A value is copied into the call, the request, the record, the log and the messages.
    let copies = 5 * bytes;
    let mut cost = Cost::Request(copies + program.steps.len() * size_of::<Reply>());
    let has_envelope = data::with_view(|view| view.protocol() >= envelope::PROTOCOL);
    let updated = loop {
        let permit = db.acquire(cost).await?;
        let mut call = program.encode();
        if has_envelope {
            let reply_bytes = permit.bytes.saturating_sub(copies) + permit.slack;
            call = Envelope { is_contended, reply_bytes }.wrap(&call);
        }
        let bytes = key.len() + call.len();
        let update = Update::Call { call, needs_space: program.needs_space() };
        let mut updated = db.update(key, update, bytes).await?;
        let Some(needed) = envelope::take_needed_bytes(&mut updated.output) else { break updated };
        db.link.account.expect(needed.saturating_sub(bytes));
        if !updated.output.is_empty() {
            break updated;
        }
        cost = Cost::Known(copies + needed + needed / 4);
    };
    if updated.output.is_empty() {
        let why = "the command has run, but its reply was lost when the key's leader changed";
        return Err(Fault::Indeterminate(why.to_owned(), None));
    }
    let mut outcome = Outcome::decode(&updated.output).map_err(|_| malformed())?;
    if !has_envelope && let Outcome::Replies(replies) = &mut outcome {
        replies.iter_mut().for_each(compat::restore_reasons);
    }
    match outcome {
        Outcome::Replies(mut replies) if replies.len() != program.steps.len() => {
            Err(match replies.pop() {
                Some(Reply::Error(error)) => error.into(),
                _ => malformed(),
            })
        }
        Outcome::Replies(replies) => Ok(Some((Some(replies), updated.version))),
        Outcome::VersionDiffers => Ok(Some((None, 0))),
        _ => Ok(None),
    }
}

async fn run_slowly(db: Db<'_>, key: &Bytes, program: &Program) -> Result<Replies, Fault> {
    if !program.is_read_only() {
        db.authorize(Right::Write)?;
    }
    let db = db.as_next()?.patient();
    let _alone = db.link.slow_program.lock().await;
    let program = Arc::new(program.clone());
    let mut may_ask_leader = true;
    let mut retry = Retry::new(true);
    loop {
        if let Some(replies) = run_here(db, key, Arc::clone(&program)).await? {
            return Ok(replies);
        }
        if std::mem::take(&mut may_ask_leader)
            && let Some((replies, _)) = call(db, key, &program, true).await?
        {
            return Ok(replies);
        }
        let why = "other clients keep changing the key while this command runs; nothing was \
                   written. Do less in one transaction or script";
        retry.after(Fault::Unavailable(why.to_owned(), Some(Reason::WorkLimit))).await?;
    }
}

/// Evaluates a program on this node; `None` if the key has changed meanwhile.
async fn run_here(
    db: Db<'_>,
    key: &Bytes,
    program: Arc<Program>,
) -> Result<Option<Replies>, Fault> {
    let found = db.read(key).await?;
    let name = key.clone();
    let mut slot = found.slot;
    let task =
        move |tier: &mut Tier| Ok((tier.run(&program, &name, &mut slot, found.version)?, slot));
    let ((replies, slot), _memory) = escalate(db, task).await?;
    let replies = replies.map(|replies| detach(replies, found.memory.bytes()));
    if slot.is_changed() && write_back(db, key, found.version, slot.into_entry()).await?.is_none() {
        return Ok(None);
    }
    Ok(Some(replies))
}

pub(super) fn malformed() -> Fault {
    Fault::Indeterminate("the result from the key's leader is malformed".to_owned(), None)
}
