//! Sends a call to its group's leader, and repeats it while it has certainly not run.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::memory::{Cost, Limits, TooLarge, VALUE_COPIES};
use kvorum_frontend::{ApiRequest, RequestKind, Right, lock, random};
use kvorum_node::strong::Invocation;
use kvorum_node::{Attempt, ClientOperation};
use kvorum_redis::database::Settings;
use kvorum_redis::{Attribute, Error, Exhausted, Interruption, Reason, Reply};
use kvorum_redis_leader::call::{
    GroupCall, LargeString, Mode, Output, Stamp, Verdict, Words, decode_replies,
};
use kvorum_redis_leader::footprint::Footprint;
use kvorum_redis_leader::tier::Tier;
use kvorum_redis_leader::unit::{Empty, Scope, Stop};
use kvorum_redis_leader::{Prepared, declared_keys, unit};
use kvorum_ring::Placement;
use prost::Message;

use super::large_string::{self, Strings};
use super::ranges::{self, ANY_KEY};
use super::{large_call, wake_ups};
use crate::db::Db;
use crate::db::escalation::escalate;
use crate::db::sizes::{BYTES_PER_KEY, CONCURRENT_KEYS, FEWER_KEYS, most_keys};
use crate::fault::{Fault, Retry, malformed};
use crate::keyless::pubsub;
use crate::shared::tracking::OwnWrite;
use crate::shared::workers;

/// What a large call or reply gets on top of the usual timeout, to travel between the nodes.
const TIME_PER_MIB: Duration = Duration::from_millis(500);

/// The timeout of a call that works for long: the most that a node grants. The limits of a worker
/// end it earlier, and the failure of a leader is noticed without it.
const LONG_TIMEOUT: Duration = Duration::from_secs(300);
/// Loading more keys than this from a disk may take longer than the usual timeout.
const QUICK_KEYS: usize = 4096;
/// The memory of a key that the leader does not load beforehand.
const BYTES_PER_UNLOADED_KEY: usize = 128;
/// The memory for each reply of a pipeline across journals, besides the estimate from earlier
/// calls. Such a call wastes its remaining locks if it has to end early.
const CROSSING_REPLY_BYTES: usize = 256;

pub(crate) fn cross_slot() -> Fault {
    Error::fixed(
        "CROSSSLOT Keys in request don't hash to the same slot; give them the same {tag}, or \
         use a database with placement `single` or `range`; `kvctl keyspace convert` changes a \
         strong one to `single`, and from there to `range`",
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
    let first_unit = if mode == Mode::Transaction { steps.len() } else { steps.len().min(1) };
    let first_key = group_key(db, steps, watched)?;
    let mut key = ranges::hot_home(db, &steps[..first_unit]).or(first_key);
    let limits = db.client.account.limits();
    let mut may_use_reserve = may_add_nothing(steps, mode);
    let KeyPlan { count, bytes: key_bytes, loads_on_demand } = plan_keys(limits, steps, watched)?;
    let words = |Prepared { args, script, .. }: &Prepared| {
        let mut args = args.clone();
        if let Some(script) = script {
            args[1] = script.digest.clone();
        }
        Words { args }
    };
    let cache_mode = lock(&db.client.caching).mode.clone();
    let writes = steps.iter().any(|step| step.command.is_write());
    // Whether a script writes shows only when it runs.
    let mut creates = steps.iter().any(|step| step.command.is_write() && step.script.is_none());
    let mut call = GroupCall {
        database: db.database.number().into(),
        mode: mode.into(),
        commands: steps.iter().map(words).collect(),
        watched: watched.clone(),
        has_short_timeout: count <= QUICK_KEYS,
        loads_on_demand,
        wants_reads: cache_mode.tracks_reads,
        is_no_use: cache_mode.is_no_use,
        crosses_journals: db.crosses_journals,
        ..GroupCall::default()
    };
    if let Some(key) = db.awaited {
        call.awaited.push(key.clone());
        call.node = db.host().facts().id.0;
    }
    large_string::offer_downloads(db, steps, &mut call);
    let mut strings = Strings::default();
    let is_large =
        |step: &Prepared| large_string::positions(step.command, &step.args).next().is_some();
    if steps.len() == first_unit && steps.iter().any(is_large) {
        Box::pin(strings.upload(db, steps, &mut call)).await?;
    }
    if writes && could_overtake_messages(db, key.as_deref().unwrap_or(&ANY_KEY)) {
        Box::pin(pubsub::await_messages(db)).await.map_err(Fault::in_preparation)?;
    }
    for Prepared { command, args, .. } in &*steps {
        wake_ups::anticipate(db.shared(), db.database, command, args);
    }
    let call_bytes = call.encoded_len();
    // Such a call usually needs a worker, and would have to travel twice to find that out.
    if large_call::is_large(db, call_bytes) {
        call.has_short_timeout = false;
    }
    let copies = VALUE_COPIES * call_bytes + key_bytes;
    let max_reply_bytes = large_call::max_reply_bytes(limits, call_bytes, writes);
    let reply_bytes = if db.crosses_journals { CROSSING_REPLY_BYTES } else { size_of::<Reply>() };
    let mut cost = Cost::Request(copies + steps.len() * reply_bytes);
    let mut retry = db.retry();
    let mut charged = steps.len().max(1) as u32;
    // The size of the reply, once the leader has named it.
    let mut needed = 0;
    loop {
        // A string may be returned many times, and each reply needs a copy of it on its way out.
        if strings.reply_bytes(&steps[..first_unit]) > limits.command {
            return Err(limits.too_large(FEWER_KEYS).into());
        }
        let permit = db.acquire(cost).await?;
        call.key = key.clone().unwrap_or(ANY_KEY);
        call.lacks_space = may_use_reserve && db.has_full_disk(&call.key);
        let reserved_bytes = permit.bytes.saturating_sub(copies) + permit.slack;
        call.reply_bytes = reserved_bytes.min(max_reply_bytes) as u64;
        call.wants_footprint = call.wants_reads || writes && db.shared().tracker.is_active();
        if !call.has_short_timeout {
            call.sender = Some(db.client.sender());
        }
        let own_write = if writes { cache_mode.begin_write() } else { None };
        let result = match is_present(db, writes, creates, &retry).await {
            Ok(true) => send(db, steps, &mut call, charged, needed, &retry).await,
            Ok(false) => db.admit(Right::Read).map(|()| Sent::NoDatabase),
            Err(fault) => Err(fault),
        };
        drop(permit);
        let output = match result {
            Ok(Sent::Ran(output)) => output,
            Ok(Sent::NoDatabase) if watched.iter().any(Stamp::has_seen_database) => {
                return Ok(None);
            }
            Ok(Sent::NoDatabase) => {
                let Some(replies) = Box::pin(run_on_nothing(db, steps, mode)).await? else {
                    creates = true;
                    retry = db.patient().retry();
                    continue;
                };
                note_footprint(db, steps, None, None);
                for stamp in watched {
                    stamp.precedes_database = true;
                }
                return Ok(Some(replies));
            }
            // Deleting or counting keys does not need their values in memory together.
            Ok(Sent::TooLarge) if !call.loads_on_demand => {
                call.loads_on_demand = true;
                continue;
            }
            Ok(Sent::TooLarge) => return Err(limits.too_large(FEWER_KEYS).into()),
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
                    db.client.note_messages(feed, output.journal);
                }
                if call.wants_footprint {
                    note_footprint(db, steps, output.footprint, own_write);
                }
                if let Some(key) = db.awaited {
                    let fairness = &mut lock(&db.shared().waiters).fairness;
                    let is_contested = output.contested.contains(key);
                    fairness.set_contested(&(db.database, key.clone()), is_contested);
                }
                *watched = output.stamps;
                if db.is_blocking && !output.resolved.is_empty() {
                    steps[0].args = output.resolved;
                }
                let mut replies = decode(&replies)?;
                strings.fill_in(&mut replies);
                return Ok(Some(replies));
            }
            Some(Verdict::Unread(unread)) => {
                call.commands.truncate(first_unit);
                Box::pin(strings.download(db, unread.all, &mut call)).await?;
                retry = db.patient().retry();
            }
            // The leader of an earlier version leaves it to this node to compare the roots.
            Some(Verdict::LargeString(root)) => {
                if let Some(value) = strings.with_root(&root) {
                    note_footprint(db, &steps[..1], output.footprint, None);
                    return Ok(Some(vec![Reply::Bulk(value.clone())]));
                }
                call.commands.truncate(1);
                call.is_no_use = true;
                let unread = vec![LargeString { key: steps[0].args[1].clone(), root: *root }];
                Box::pin(strings.download(db, unread, &mut call)).await?;
                retry = db.patient().retry();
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
            Some(Verdict::NeedsTime(())) if call.has_short_timeout => {
                call.has_short_timeout = false;
                call.starts_on_worker = true;
            }
            Some(Verdict::NeedsSpace(())) if call.lacks_space => may_use_reserve = false,
            Some(Verdict::NeedsTime(()) | Verdict::NeedsSpace(()) | Verdict::NotAdmitted(())) => {
                return Err(malformed());
            }
            None if needed > limits.command => return Err(limits.too_large(FEWER_KEYS).into()),
            None if needed > max_reply_bytes => return Err(large_call::too_large(limits).into()),
            None => cost = Cost::Known(copies + needed + needed / 4),
        }
    }
}

pub(crate) async fn run_step(db: Db<'_>, step: &mut Prepared, mode: Mode) -> Result<Reply, Fault> {
    let replies = Box::pin(run(db, std::slice::from_mut(step), mode, &mut Vec::new())).await?;
    replies.and_then(|mut replies| replies.pop()).ok_or_else(malformed)
}

/// Whether a write goes to another range than the earlier messages of its connection. Subscribers
/// must get them in order, as they would from one journal.
fn could_overtake_messages(db: Db<'_>, key: &[u8]) -> bool {
    if lock(&db.client.unannounced).is_empty()
        || !matches!(db.shared().placement(db.database), Placement::Range(_))
    {
        return false;
    }
    let feed = db.shared().feed_of(db.database, key);
    feed.is_some_and(|feed| db.client.has_unannounced_outside(feed.partition))
}

/// There is no footprint from a missing database, or from a leader of an earlier version.
fn note_footprint(
    db: Db<'_>,
    steps: &[Prepared],
    footprint: Option<Box<Footprint>>,
    own_write: Option<OwnWrite>,
) {
    let caching = &mut *lock(&db.client.caching);
    if db.is_blocking {
        caching.forget_reads();
    }
    match footprint {
        Some(footprint) => caching.add(db.database, *footprint, own_write),
        None if caching.mode.tracks_reads => {
            caching.unfollowed.extend(declared_keys(steps).cloned());
        }
        None => {}
    }
}

/// Whether only the leader can tell if the commands need space.
fn may_add_nothing(steps: &[Prepared], mode: Mode) -> bool {
    let is_open =
        |step: &Prepared| step.script.is_some() || step.command.has(Attribute::AddsNoData);
    mode == Mode::Transaction || steps.iter().any(is_open)
}

struct KeyPlan {
    count: usize,
    /// Their memory on the leader. A few are not counted.
    bytes: usize,
    loads_on_demand: bool,
}

/// The leader loads all keys before it runs a command, if they fit.
fn plan_keys(limits: Limits, steps: &[Prepared], watched: &[Stamp]) -> Result<KeyPlan, TooLarge> {
    let keys = || declared_keys(steps).chain(watched.iter().map(|stamp| &stamp.key));
    let most = most_keys(limits);
    let count = keys().count();
    let loads_on_demand = count > most && BTreeSet::from_iter(keys()).len() > most;
    if loads_on_demand && count * BYTES_PER_UNLOADED_KEY > limits.command {
        return Err(limits.too_large(FEWER_KEYS));
    }
    let bytes = count.min(most).saturating_sub(CONCURRENT_KEYS) * BYTES_PER_KEY;
    Ok(KeyPlan { count, bytes, loads_on_demand })
}

/// One of the declared keys, which must be in one group.
pub(super) fn group_key(
    db: Db<'_>,
    steps: &[Prepared],
    watched: &[Stamp],
) -> Result<Option<Bytes>, Fault> {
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

enum Sent {
    Ran(Output),
    NoDatabase,
    /// What it has loaded or written exceeds the journal's limit, so it has had no effect.
    TooLarge,
}

/// Whether the database exists. If the call `writes`, it is then ready for that.
async fn is_present(
    db: Db<'_>,
    writes: bool,
    creates: bool,
    retry: &Retry<'_>,
) -> Result<bool, Fault> {
    if !creates && !db.exists(retry).await? {
        return Ok(false);
    }
    if writes {
        db.open_for_writing(retry).await?;
    }
    Ok(true)
}

/// Makes one request.
async fn send(
    db: Db<'_>,
    steps: &[Prepared],
    call: &mut GroupCall,
    charged: u32,
    reply_bytes: usize,
    retry: &Retry<'_>,
) -> Result<Sent, Fault> {
    let writes = steps.iter().any(|step| step.command.is_write());
    let right = if writes { Right::Write } else { Right::Read };
    let total_bytes = call.encoded_len() + reply_bytes;
    let short_timeout = retry.timeout() + TIME_PER_MIB * (total_bytes >> 20) as u32;
    call.ticket = None;
    if large_call::is_large(db, total_bytes) {
        let admission = Box::pin(large_call::admission(db, call, right, short_timeout));
        call.ticket = Some(admission.await.map_err(Fault::in_preparation)?);
    }
    // A client that has gone must not take a job.
    if let Some(error) = db.client.ending.get().filter(|_| db.is_blocking) {
        return Err(error.clone().into());
    }
    let mut invocation = Invocation::default();
    invocation.input = call.encode_to_vec().into();
    invocation.needs_space =
        !call.lacks_space && steps.iter().any(|step| step.command.needs_space());
    let bytes = invocation.input.len();
    let attempt = if writes {
        Some(Attempt { id: random(), retried_after_ms: None, first_asked: None })
    } else {
        None
    };
    let operation = ClientOperation::procedure(call.key.clone(), invocation, attempt);
    let timeout = if call.has_short_timeout { short_timeout } else { LONG_TIMEOUT };
    let mut request =
        ApiRequest::procedure(db.database.keyspace().to_owned(), timeout, operation, right);
    request.bytes = Some(bytes);
    request.commands = charged;
    let answer = db.client.link.send(RequestKind::Transact, bytes, usize::MAX, request).await?;
    let (response, _) = answer.expect("the leader has kept the reply within its permit");
    let updated = response.into_updated()?;
    if updated.is_too_large {
        return Ok(Sent::TooLarge);
    }
    Output::decode(updated.output).map(Sent::Ran).map_err(|_| malformed())
}

/// Runs the first unit in an empty database. Returns `None`, without any effect, if a script tries
/// to write or to publish, for which the database has to be created.
async fn run_on_nothing(
    db: Db<'_>,
    steps: &mut [Prepared],
    mode: Mode,
) -> Result<Option<Vec<Reply>>, Fault> {
    let unit = if mode == Mode::Pipeline { &steps[..1] } else { &*steps }.to_vec();
    let mut settings = Settings::new(db.database.number(), db.context(&[]));
    settings.stops_at_writes = unit.iter().any(|step| step.command.is_write());
    let scope = Scope { settings, slot: None };
    let leading = Arc::clone(&db.shared().leading);
    let task =
        move |tier: &mut Tier| match unit::evaluate(&unit, &mut Empty, &[], scope, tier, &*leading)
        {
            Ok(evaluated) => Ok(Some(evaluated)),
            Err(Stop::Refused(error)) => Err(error),
            Err(Stop::Interrupted(Interruption::Unavailable)) if settings.stops_at_writes => {
                Ok(None)
            }
            Err(Stop::Interrupted(_)) => Err(Exhausted.into()),
        };
    let (evaluated, _) = escalate(db, task).await?;
    let Some(evaluated) = evaluated else { return Ok(None) };
    if let Some(args) = evaluated.resolved.filter(|_| db.is_blocking) {
        steps[0].args = args;
    }
    Ok(Some(evaluated.replies))
}

fn decode(replies: &Bytes) -> Result<Vec<Reply>, Fault> {
    decode_replies(replies).ok_or_else(malformed)
}
