//! Sends a call to its group's leader, and repeats it while it has certainly not run.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::memory::{Cost, Limits, TooLarge};
use kvorum_frontend::{ApiRequest, RequestKind, Right, lock, random};
use kvorum_node::strong::Invocation;
use kvorum_node::{Attempt, ClientOperation};
use kvorum_redis::database::Settings;
use kvorum_redis::{Error, Exhausted, Reason, Reply};
use kvorum_redis_leader::call::{GroupCall, Mode, Output, Stamp, Verdict, Words, decode_replies};
use kvorum_redis_leader::tier::Tier;
use kvorum_redis_leader::unit::{Empty, Scope, Stop};
use kvorum_redis_leader::{Prepared, declared_keys, unit};
use kvorum_ring::Placement;
use prost::Message;

use crate::db::Db;
use crate::db::escalation::escalate;
use crate::db::sizes::{BYTES_PER_KEY, CONCURRENT_KEYS, FEWER_KEYS, most_keys};
use crate::fault::{Fault, Retry, malformed};
use crate::shared::workers;

/// Stands for the group of a call that declares no key.
pub(crate) const ANY_KEY: Bytes = Bytes::from_static(b"-");
/// What a large call or reply gets on top of the usual timeout, to travel between the nodes.
const TIME_PER_MIB: Duration = Duration::from_millis(500);

pub(crate) fn cross_slot() -> Fault {
    Error::fixed(
        "CROSSSLOT Keys in request don't hash to the same slot; give them the same {tag}, or \
         use a database with placement `single`",
    )
    .with_reason(Reason::MultiKeyTransaction)
    .into()
}

/// Returns `None` if a watched key has changed. [`Mode::Watch`] updates `watched`, and a blocking
/// command its step.
pub(crate) async fn run(
    db: Db<'_>,
    steps: &mut [Prepared],
    mode: Mode,
    watched: &mut Vec<Stamp>,
) -> Result<Option<Vec<Reply>>, Fault> {
    let mut key = group_key(db, steps, watched)?;
    let limits = db.client.account.limits();
    let key_bytes = key_bytes(limits, steps, watched)?;
    let words = |Prepared { args, script, .. }: &Prepared| {
        let mut args = args.clone();
        if let Some(script) = script {
            args[1] = script.digest.clone();
        }
        Words { args }
    };
    let mut call = GroupCall {
        database: db.database.number().into(),
        mode: mode.into(),
        commands: steps.iter().map(words).collect(),
        watched: watched.clone(),
        ..GroupCall::default()
    };
    // A value is copied into the call, the entry, the record, the log and the messages.
    let copies = 5 * call.encoded_len() + key_bytes;
    let mut cost = Cost::Request(copies + steps.len() * size_of::<Reply>());
    let mut retry = db.retry();
    let mut charged = steps.len().max(1) as u32;
    // The size of the reply, once the leader has named it.
    let mut needed = 0;
    loop {
        let permit = db.acquire(cost).await?;
        call.key = key.clone().unwrap_or(ANY_KEY);
        call.reply_bytes = (permit.bytes.saturating_sub(copies) + permit.slack) as u64;
        let result = send(db, steps, &call, charged, needed, &retry).await;
        drop(permit);
        let output = match result {
            Ok(Some(output)) => output,
            Ok(None) if watched.iter().any(|stamp| stamp.exists) => return Ok(None),
            Ok(None) => return Box::pin(run_on_nothing(db, steps, mode)).await.map(Some),
            Err(fault) if !db.has_journals() => return Err(fault),
            Err(fault) => {
                retry.after(fault).await?;
                continue;
            }
        };
        // The commands have passed the rate limit.
        charged = 1;
        retry.waits_for_rate_limit = true;
        needed = output.reply_bytes as usize;
        db.client.account.expect(needed);
        match output.verdict {
            Some(Verdict::Replies(replies)) => {
                if output.has_messages
                    && let Some(feed) = db.shared().feed_of(db.database, &call.key)
                {
                    lock(&db.client.unannounced).insert(feed);
                }
                *watched = output.stamps;
                if db.is_blocking && !output.resolved.is_empty() {
                    steps[0].args = output.resolved;
                }
                return decode(&replies).map(Some);
            }
            Some(Verdict::Refused(error)) if mode != Mode::Transaction => {
                return decode(&error).map(Some);
            }
            Some(Verdict::Refused(error)) => {
                let Some(Reply::Error(error)) = decode(&error)?.pop() else {
                    return Err(malformed());
                };
                return Err(error.into());
            }
            Some(Verdict::WatchBroken(())) => return Ok(None),
            Some(Verdict::UnknownScript(())) if !call.sources.is_empty() => return Err(malformed()),
            Some(Verdict::UnknownScript(())) => {
                let mut digests = BTreeSet::new();
                let scripts = steps
                    .iter()
                    .flat_map(|step| &step.script)
                    .filter(|script| digests.insert(&script.digest));
                call.sources = scripts.map(|script| script.source.clone()).collect();
            }
            Some(Verdict::OtherGroup(other)) if key.is_none() => key = Some(other),
            Some(Verdict::OtherGroup(_)) => return Err(cross_slot()),
            Some(Verdict::NoWorker(())) => retry.after(workers::busy()).await?,
            None if needed > limits.command => return Err(limits.too_large(FEWER_KEYS).into()),
            None => cost = Cost::Known(copies + needed + needed / 4),
        }
    }
}

pub(crate) async fn run_step(db: Db<'_>, step: &mut Prepared, mode: Mode) -> Result<Reply, Fault> {
    let replies = Box::pin(run(db, std::slice::from_mut(step), mode, &mut Vec::new())).await?;
    replies.and_then(|mut replies| replies.pop()).ok_or_else(malformed)
}

/// The memory in which the leader loads all keys before it runs a command. A few are not counted.
fn key_bytes(limits: Limits, steps: &[Prepared], watched: &[Stamp]) -> Result<usize, TooLarge> {
    let keys = || declared_keys(steps).chain(watched.iter().map(|stamp| &stamp.key));
    let most = most_keys(limits);
    let count = keys().count();
    if count > most && BTreeSet::from_iter(keys()).len() > most {
        return Err(limits.too_large(FEWER_KEYS));
    }
    Ok(count.min(most).saturating_sub(CONCURRENT_KEYS) * BYTES_PER_KEY)
}

/// One of the declared keys, which must be in one group.
fn group_key(db: Db<'_>, steps: &[Prepared], watched: &[Stamp]) -> Result<Option<Bytes>, Fault> {
    let mut keys = declared_keys(steps).chain(watched.iter().map(|stamp| &stamp.key));
    let Some(first) = keys.next() else { return Ok(None) };
    let slot = |key| Placement::Tag.token_of(key);
    if db.shared().placement(db.database) == Placement::Tag
        && keys.any(|key| slot(key) != slot(first))
    {
        return Err(cross_slot());
    }
    Ok(Some(first.clone()))
}

/// Makes one request; `None` if the database does not exist.
async fn send(
    db: Db<'_>,
    steps: &[Prepared],
    call: &GroupCall,
    charged: u32,
    reply_bytes: usize,
    retry: &Retry<'_>,
) -> Result<Option<Output>, Fault> {
    let writes = steps.iter().any(|step| step.command.is_write());
    if writes {
        db.open_for_writing(retry).await?;
    } else if !db.exists(retry).await? {
        return db.admit(Right::Read).map(|()| None);
    }
    // A client that has gone must not take a job.
    if let Some(error) = db.client.ending.get().filter(|_| db.is_blocking) {
        return Err(error.clone().into());
    }
    let mut invocation = Invocation::default();
    invocation.input = call.encode_to_vec().into();
    invocation.needs_space = steps.iter().any(|step| step.command.needs_space());
    let bytes = invocation.input.len();
    let attempt = if writes {
        Some(Attempt { id: random(), retried_after_ms: None, first_asked: None })
    } else {
        None
    };
    let operation = ClientOperation::procedure(call.key.clone(), invocation, attempt);
    let right = if writes { Right::Write } else { Right::Read };
    let timeout = retry.timeout() + TIME_PER_MIB * ((bytes + reply_bytes) >> 20) as u32;
    let mut request =
        ApiRequest::procedure(db.database.keyspace().to_owned(), timeout, operation, right);
    request.bytes = Some(bytes);
    request.commands = charged;
    let answer = db.client.link.send(RequestKind::Transact, bytes, usize::MAX, request).await?;
    let (response, _) = answer.expect("the leader has kept the reply within its permit");
    let updated = response.into_updated()?;
    if updated.is_too_large {
        return Err(db.client.account.limits().too_large(FEWER_KEYS).into());
    }
    Output::decode(updated.output).map(Some).map_err(|_| malformed())
}

async fn run_on_nothing(
    db: Db<'_>,
    steps: &mut [Prepared],
    mode: Mode,
) -> Result<Vec<Reply>, Fault> {
    let scope =
        Scope { settings: Settings::new(db.database.number(), db.context(&[])), slot: None };
    let leading = Arc::clone(&db.shared().leading);
    let unit = if mode == Mode::Pipeline { &steps[..1] } else { &*steps }.to_vec();
    let task =
        move |tier: &mut Tier| match unit::evaluate(&unit, &mut Empty, scope, tier, &*leading) {
            Ok(evaluated) => Ok(evaluated),
            Err(Stop::Refused(error)) => Err(error),
            Err(Stop::Interrupted(_)) => Err(Exhausted.into()),
        };
    let (evaluated, _) = escalate(db, task).await?;
    if let Some(args) = evaluated.resolved.filter(|_| db.is_blocking) {
        steps[0].args = args;
    }
    Ok(evaluated.replies)
}

fn decode(replies: &Bytes) -> Result<Vec<Reply>, Fault> {
    decode_replies(replies).ok_or_else(malformed)
}
