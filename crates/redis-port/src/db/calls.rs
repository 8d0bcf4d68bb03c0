//! Sends a program to the leader of its key.

use bytes::Bytes;
use kvorum_frontend::memory::{Cost, VALUE_COPIES};
use kvorum_node::strong::{MAX_CALL_BYTES, Update};
use kvorum_redis::{Entry, Error, Exhausted, Outcome, Program, Reply, Step};
use kvorum_redis_leader::envelope::Envelope;
use kvorum_redis_leader::tier::{Replies, weight};
use kvorum_redis_leader::{check_key, envelope};

use crate::db::Db;
use crate::fault::{Fault, malformed};

/// The replies of the key's leader, and the version that it has written; `None` if it declines.
pub(crate) async fn call(
    db: Db<'_>,
    key: &Bytes,
    program: &Program,
    is_contended: bool,
) -> Result<Option<(Replies, u64)>, Fault> {
    let bytes = Program::HEADER_BYTES + program.steps.iter().map(Step::encoded_len).sum::<usize>();
    if Envelope::BYTES + bytes > MAX_CALL_BYTES || check_key(key).is_err() {
        return Ok(None);
    }
    let copies = VALUE_COPIES * bytes;
    let mut cost = Cost::Request(copies + program.steps.len() * size_of::<Reply>());
    let updated = loop {
        let permit = db.acquire(cost).await?;
        let reply_bytes = permit.bytes.saturating_sub(copies) + permit.slack;
        let call = Envelope { is_contended, reply_bytes }.wrap(&program.encode());
        let bytes = key.len() + call.len();
        let update = Update::Call { call, needs_space: program.needs_space() };
        let mut updated = db.update(key, update, bytes).await?;
        let Some(needed) = envelope::take_needed_bytes(&mut updated.output) else { break updated };
        db.client.account.expect(needed.saturating_sub(bytes));
        if !updated.output.is_empty() {
            break updated;
        }
        cost = Cost::Known(copies + needed + needed / 4);
    };
    if updated.output.is_empty() {
        let why = "the command has run, but its reply was lost when the key's leader changed";
        return Err(Fault::Indeterminate(why.to_owned(), None));
    }
    let outcome = Outcome::decode(&updated.output).map_err(|_| malformed())?;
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

/// Stores or deletes a key if it still has `version`, and returns its new version if so.
pub(crate) async fn write_back(
    db: Db<'_>,
    key: &Bytes,
    version: u64,
    entry: Option<Entry>,
) -> Result<Option<u64>, Fault> {
    check_key(key)?;
    // The entry was computed here, where a wrong clock may have taken the key for expired.
    let now = db.shared().host.now();
    if db.with_view(|view| view.agreed_time_ms(db.database.keyspace(), key, now)).is_none() {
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

/// Copies replies that would keep much larger values in memory, whose size is `shared_bytes`.
pub(crate) fn detach(replies: Vec<Reply>, shared_bytes: usize) -> Vec<Reply> {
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
