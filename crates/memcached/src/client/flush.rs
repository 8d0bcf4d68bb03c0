//! Leads a [flush](crate::flush) through the journals of the keyspace, at once or after a delay.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::{Either, select};
use futures_util::{StreamExt, TryStreamExt, stream};
use kvorum_cluster::{SAFE_DEFAULTS_PROTOCOL, View};
use kvorum_frontend::{Failure, Principal, Retry, Right, lock, random};
use kvorum_journal::RangeMap;
use kvorum_node::strong::Invocation;
use kvorum_node::{Attempt, ClientOperation};
use kvorum_record::KeyspaceId;
use kvorum_ring::Placement;
use prost::Message;
use tokio::sync::oneshot;

use super::{Client, Port};
use crate::command::MAX_RELATIVE_SECONDS;
use crate::flush::{
    Action, Arrival, Cutoff, Deletion, FLUSH_INTERPRETER, Report, Step, StepOutput,
};
use crate::reply::explain;

/// With placement `tag`, the journals that are flushed at once.
const CONCURRENT_JOURNALS: usize = 16;
/// How often a leader's clock is read, if it has had writes at about the time of the arrival.
const CLOCK_READINGS: usize = 6;
/// The monotonic clocks of two machines differ in their rate by less than one part in this many.
const CLOCK_RATE_PARTS: u32 = 500;
/// A longer delay is shortened to this, which no process outlasts.
const MAX_DELAY: Duration = Duration::from_hours(24 * 365 * 20);

/// What a flush deletes: the writes before this time, and these of its own connection.
pub(crate) struct Scope {
    pub(crate) arrived: Instant,
    /// Sorted fingerprints.
    pub(crate) own_writes: Vec<u64>,
}

/// The journals of the keyspace, as one view has them.
struct Plan {
    keyspace: KeyspaceId,
    storage_id: KeyspaceId,
    journals: Vec<Address>,
}

/// The key by which a step is sent to its leader.
enum Address {
    /// With placement `tag`: any key of the journal.
    Fixed(Bytes),
    /// With placement `single` or `range`: the step's first key. The steps then pass through the
    /// ranges in order, wherever those are.
    FirstKey,
}

enum Stop {
    Failed(Failure),
    /// The plan no longer fits the keyspace.
    Outdated,
}

struct Flush<'a> {
    port: &'a Port,
    scope: &'a Scope,
    plan: &'a Plan,
    slowest_clock_ms: u64,
    /// See [`Deletion::expiry_ms`].
    expiry_ms: Option<u64>,
}

impl Client {
    /// Runs a flush, or schedules it if its delay has not passed. As in memcached, it replaces the
    /// one that this node has scheduled.
    pub(crate) async fn flush(&self, delay: i64, mut scope: Scope) -> Result<(), Failure> {
        self.counters().flushes.fetch_add(1, Ordering::Relaxed);
        let mut retry = Retry::new(self.host(), false);
        while let Err(failure) = self.open(Right::Write, retry.timeout()).await {
            retry.after(failure).await?;
        }
        self.principal.admit_flush(self.port.target).await?;

        let (scheduled, replaced) = oneshot::channel::<()>();
        *lock(&self.port.scheduled_flush) = Some(scheduled);
        let due = scope.arrived + self.delay_of(delay, scope.arrived);
        let remaining = due.saturating_duration_since(Instant::now());
        if remaining.is_zero() {
            scope.arrived = due;
            return run(&self.port, &*self.principal, &scope, None).await;
        }
        // The timer ends with this process, so the items that exist now get an expiry. Only those
        // that are written during the delay then depend on it.
        let expiry_ms = self.host().now().unix_ms + remaining.as_millis() as u64;
        run(&self.port, &*self.principal, &scope, Some(expiry_ms)).await?;
        scope.arrived = due;
        let port = Arc::clone(&self.port);
        let principal = Arc::clone(&self.principal);
        tokio::spawn(async move {
            let due = Box::pin(tokio::time::sleep_until(scope.arrived.into()));
            if let Either::Left(_) = select(due, replaced).await {
                run_delayed(&port, &*principal, &scope).await;
            }
        });
        Ok(())
    }

    /// The time from the arrival until a flush is due. The client gives it like an expiry.
    fn delay_of(&self, seconds: i64, arrived: Instant) -> Duration {
        let given = Duration::from_secs(seconds.try_into().unwrap_or(0));
        if seconds <= MAX_RELATIVE_SECONDS {
            return given;
        }
        let now = Duration::from_millis(self.host().now().unix_ms);
        given.saturating_sub(now.saturating_sub(arrived.elapsed())).min(MAX_DELAY)
    }
}

/// Nobody waits for the result, so a failure is only logged.
async fn run_delayed(port: &Port, principal: &dyn Principal, scope: &Scope) {
    // The client may have lost its right meanwhile, or the keyspace may be protected by now.
    let result = match principal.admit_flush(port.target).await {
        Ok(()) => run(port, principal, scope, None).await,
        refused => refused,
    };
    if let Err(failure) = result {
        tracing::warn!(keyspace = port.target.keyspace, ?failure, "a delayed flush_all has failed");
    }
}

async fn run(
    port: &Port,
    principal: &dyn Principal,
    scope: &Scope,
    expiry_ms: Option<u64>,
) -> Result<(), Failure> {
    let slowest_clock_ms = slowest_clock_ms(port, scope.arrived);
    let mut replanning = None;
    loop {
        let Some(plan) = port.host.with_view(|view| Plan::of(view, port.target.keyspace)) else {
            return if expiry_ms.is_some() { Ok(()) } else { truncate(port, principal).await };
        };
        let flush = Flush { port, scope, plan: &plan, slowest_clock_ms, expiry_ms };
        let why = match flush.flush_journals().await {
            Ok(0) => return Ok(()),
            Ok(doubtful_rows) => format!(
                "{doubtful_rows} items are kept, because their leader has changed and they may be \
                 newer than the flush; send it again"
            ),
            Err(Stop::Outdated) => {
                // This node's view may be the outdated one, so give it time to catch up.
                let retry = replanning.get_or_insert_with(|| Retry::new(&*port.host, false));
                let why = "the keyspace was truncated or converted during the flush; send it again";
                if retry.after(Failure::Unavailable(why.into())).await.is_ok() {
                    continue;
                }
                why.to_owned()
            }
            Err(Stop::Failed(failure)) => {
                format!("some items may remain: {}", explain(&failure))
            }
        };
        return Err(Failure::Indeterminate(why));
    }
}

/// The flush for a cluster whose leaders may not know its steps yet, and for placement `key`, in
/// which the port stores nothing.
async fn truncate(port: &Port, principal: &dyn Principal) -> Result<(), Failure> {
    let mut retry = Retry::new(&*port.host, false);
    loop {
        let deadline = Instant::now() + retry.timeout();
        match principal.truncate(vec![port.target], deadline.into()).await {
            Ok(()) => return Ok(()),
            Err(failure) => retry.after(failure).await?,
        }
    }
}

/// A time that the wall clocks of all members had reached at `instant`. What a node knows of a
/// peer's clock lags by the delay of a message, which only makes the result earlier.
fn slowest_clock_ms(port: &Port, instant: Instant) -> u64 {
    let now = port.host.now();
    let slowest_ms = port.host.with_view(|view| {
        let peers = view.members.keys().filter_map(|id| view.conditions.clock_ms(*id, now));
        peers.fold(now.unix_ms, u64::min)
    });
    slowest_ms.saturating_sub(longest_age(instant).as_millis() as u64 + 1)
}

/// The most by which any machine's monotonic clock has advanced since `instant`.
fn longest_age(instant: Instant) -> Duration {
    let age = instant.elapsed();
    age + age / CLOCK_RATE_PARTS
}

impl Plan {
    /// Returns `None` if the keyspace cannot be flushed in steps.
    fn of(view: &View, name: &str) -> Option<Self> {
        let keyspace = view.catalog.by_name(name)?.id;
        let storage_id = view.catalog.storage_id(keyspace)?;
        if view.protocol() < SAFE_DEFAULTS_PROTOCOL || !view.catalog.has_journals(storage_id) {
            return None;
        }
        if let Placement::Single(_) | Placement::Range(_) = view.catalog.placement(keyspace) {
            return Some(Self { keyspace, storage_id, journals: vec![Address::FirstKey] });
        }
        let partitions = view.layout.as_ref()?.hash_space().count() as usize;
        let mut keys = BTreeMap::new();
        let mut number = 0_u64;
        while keys.len() < partitions {
            let key = Bytes::from(format!("{{{number}}}"));
            keys.entry(view.partition_in(keyspace, &key)?).or_insert(key);
            number += 1;
        }
        let journals = keys.into_values().map(Address::Fixed).collect();
        Some(Self { keyspace, storage_id, journals })
    }
}

impl Flush<'_> {
    /// Returns the number of rows that stay because their time is unknown.
    async fn flush_journals(&self) -> Result<u64, Stop> {
        // Find all cutoffs first. A leader's knowledge of the past fades, and ends with its term.
        let mut searches = Vec::new();
        for address in &self.plan.journals {
            searches.push(self.find_cutoffs(address));
        }
        let found: Vec<Vec<Cutoff>> =
            stream::iter(searches).buffered(CONCURRENT_JOURNALS).try_collect().await?;
        let mut deletions = Vec::new();
        for (address, cutoffs) in self.plan.journals.iter().zip(found) {
            deletions.push(self.delete(address, cutoffs));
        }
        let doubtful_rows: Vec<u64> =
            stream::iter(deletions).buffer_unordered(CONCURRENT_JOURNALS).try_collect().await?;
        Ok(doubtful_rows.into_iter().sum())
    }

    /// The cutoffs of all ranges, in the order of their keys.
    async fn find_cutoffs(&self, address: &Address) -> Result<Vec<Cutoff>, Stop> {
        let mut cutoffs = Vec::new();
        let mut next = Some(Bytes::new());
        while let Some(start) = next {
            let cutoff = self.find_cutoff(address, &valid_key_near(&start)).await?;
            next = cutoff.end.clone();
            cutoffs.push(cutoff);
        }
        Ok(cutoffs)
    }

    /// Translates the arrival into the time of the leader's clock, and asks for the version then.
    ///
    /// The leader reads its clock between a request and its response. Taking the reading for the
    /// time of the response can only make the arrival earlier, so no delay of a message lets the
    /// flush delete a later write. Further readings narrow the error down.
    async fn find_cutoff(&self, address: &Address, start: &Bytes) -> Result<Cutoff, Stop> {
        let arrived = self.scope.arrived;
        let own_ns = self.port.host.elapsed().as_nanos() as i64 - nanos(arrived.elapsed());
        let mut arrival = Arrival {
            process: self.port.process,
            earliest_ns: own_ns,
            latest_ns: own_ns,
            slowest_clock_ms: self.slowest_clock_ms,
        };
        let mut best = None;
        for _ in 0..CLOCK_READINGS {
            let age_at_request = arrived.elapsed();
            let report = self.send(address, start, Action::FindCutoff(arrival)).await?;
            let Report::Found(finding) = report else { return Err(Stop::Outdated) };
            let earliest_ns = finding.now_ns.saturating_sub(nanos(longest_age(arrived)));
            let latest_ns = finding.now_ns.saturating_sub(nanos(age_at_request));
            match finding.cutoff {
                Some(cutoff) if finding.is_final => return Ok(cutoff),
                Some(cutoff) => {
                    best = Some(cutoff);
                    arrival.earliest_ns = arrival.earliest_ns.max(earliest_ns);
                    arrival.latest_ns = arrival.latest_ns.min(latest_ns);
                }
                None => {
                    arrival =
                        Arrival { process: finding.process, earliest_ns, latest_ns, ..arrival };
                }
            }
        }
        let unstable = || Failure::Unavailable("the keyspace's leader keeps changing".into());
        best.ok_or_else(|| Stop::Failed(unstable()))
    }

    /// Returns the number of rows that stay because their time is unknown.
    async fn delete(&self, address: &Address, cutoffs: Vec<Cutoff>) -> Result<u64, Stop> {
        let mut doubtful_rows = 0;
        let mut start = Bytes::new();
        for cutoff in cutoffs {
            let end = cutoff.end.clone();
            let own_writes = self.scope.own_writes.clone();
            let deletion = Deletion { cutoff, own_writes, expiry_ms: self.expiry_ms };
            loop {
                let report = self.send(address, &start, Action::Delete(deletion.clone())).await?;
                let Report::Deleted(progress) = report else { return Err(Stop::Outdated) };
                doubtful_rows += progress.doubtful_rows;
                let Some(last) = progress.resume_after else { break };
                start = [&last[..], &[0]].concat().into();
                if end.as_ref().is_some_and(|end| start >= *end) {
                    break;
                }
            }
            start = end.unwrap_or_default();
        }
        Ok(doubtful_rows)
    }

    /// Repeating a step does no harm, however late it runs.
    async fn send(&self, address: &Address, start: &Bytes, action: Action) -> Result<Report, Stop> {
        let host = &*self.port.host;
        let is_write = matches!(action, Action::Delete(_));
        let step =
            Step { storage_id: self.plan.storage_id.0, start: start.clone(), action: Some(action) };
        let mut invocation = Invocation::new(FLUSH_INTERPRETER, step.encode_to_vec().into());
        invocation.needs_space = false;
        let key = match address {
            Address::Fixed(key) => key.clone(),
            Address::FirstKey => valid_key_near(start),
        };
        let mut retry = Retry::new(host, false);
        loop {
            let attempt = Attempt { id: random(), retried_after_ms: None, first_asked: None };
            let attempt = if is_write { Some(attempt) } else { None };
            let operation = ClientOperation::procedure(key.clone(), invocation.clone(), attempt);
            let response = host.call_internal(self.plan.keyspace, retry.timeout(), operation).await;
            let failure = match response.into_updated().map_err(Failure::from) {
                Ok(updated) => {
                    match StepOutput::decode(updated.output).unwrap_or_default().report {
                        Some(Report::Outdated(())) => return Err(Stop::Outdated),
                        Some(report) => return Ok(report),
                        // The listed rows have grown beyond the limit of a step.
                        None => Failure::Unavailable("a step of the flush was too large".into()),
                    }
                }
                Err(Failure::Indeterminate(why)) => Failure::Unavailable(why),
                Err(failure) => failure,
            };
            retry.after(failure).await.map_err(Stop::Failed)?;
        }
    }
}

/// A request needs a key that is neither empty nor too long, unlike the start of a page.
fn valid_key_near(start: &Bytes) -> Bytes {
    if start.is_empty() {
        return Bytes::from_static(&[0]);
    }
    start.slice(..start.len().min(RangeMap::MAX_KEY_BYTES))
}

fn nanos(duration: Duration) -> i64 {
    duration.as_nanos() as i64
}
