//! The retry loop of a call: which failures are retried, on which node, and for how long. Only safe
//! retries are made.
//!
//! Reads are always safe to retry. A write is safe to retry if it was definitely not applied: the
//! node rejected it or never received it. The first indeterminate failure ends the call, unless the
//! write carries an id that lets the nodes deduplicate it.
//!
//! Retries after overload and timeouts are charged to the client's retry budget, and so is every
//! further round over the nodes. Moving a request that has not run to the next node is free: it has
//! caused next to no load, and otherwise a client could not get past a dead or starting node.
//!
//! A bulk request may wait at a healthy node. So it is never overdue, its time is no sample, and
//! its retries have a budget of their own. Only probes show that its node has stopped.

use core::time::Duration;
use std::sync::Arc;

use kvorum_wire::v1::error::{Denial, Kind};
use kvorum_wire::v1::request::Operation;
use kvorum_wire::v1::response::Result as Answer;
use kvorum_wire::{MAX_REQUEST_BYTES, Priority, v1};
use tokio::time::{Instant, sleep};

use crate::client::Client;
use crate::convert::{millis, timeout_ms};
use crate::error::without_outcome;
use crate::retry::anchor::Anchoring;
use crate::retry::backoff::Backoff;
use crate::retry::failures::{Failures, unreachable};
use crate::retry::opening::{Opened, Opening};
use crate::retry::rate_limit;
use crate::routing::node::Node;
use crate::routing::route::{Routes, Target};
use crate::routing::standing::SharedLatency;
use crate::transport::session::{Failure, Lost, OnStall, Session, Watch};
use crate::{Error, Outcome, Retry};

/// Extra time to wait beyond the request's own timeout, so that the node's report on its replicas
/// can arrive.
const GRACE: Duration = Duration::from_millis(250);
/// How long to wait for a node to accept a session before also trying another. The request is still
/// unsent, so it goes to the first node that accepts. A call thus neither spends its whole timeout
/// on a hung node, nor fails because all nodes are far away.
const SESSION_ACCEPT_TIMEOUT: Duration = Duration::from_millis(500);
/// Backoff bounds. A call backs off after an overloaded node, after each round over all nodes, and
/// before every retry from the second round on. This spreads the few retries that the budget allows
/// over seconds, during which a failure may be detected or fixed.
const INITIAL_BACKOFF: Duration = Duration::from_millis(25);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// A write to a `strong` keyspace ends after this many indeterminate retries. They all reach the
/// same leader, and once its receipts are gone, waiting does not bring them back.
const MAX_UNRESOLVED: u8 = 3;

/// Performs one operation, with retries, within `timeout`. The response type matches the operation.
pub(crate) async fn perform(
    client: &Client,
    target: Target<'_>,
    operation: Operation,
    timeout: Duration,
) -> Result<Answer, Error> {
    let core = client.core();
    let started = Instant::now();
    let deadline = started + timeout;
    let idempotency = Idempotency::of(&operation);
    let is_strong = matches!(target, Target::Leader(_)) || client.mode().is_strong();
    let mut delays = Delays::until(deadline);
    let mut failures = Failures::default();
    let mut candidates = core.routes.candidates_in(client.keyspace_name(), target, is_strong);
    let (mut is_first_round, mut overloaded) = (true, false);
    let mut next = candidates.next();
    let priority = client.priority();
    let (latency, budget) = match priority {
        Priority::Normal => (usual_latency(&core.routes, &operation), &core.budget),
        Priority::Bulk => (None, &core.bulk_budget),
    };
    let patience = latency.map(SharedLatency::patience);
    if let Some(late) = candidates.skipped() {
        late.probe(core.routes.reads.patience());
    }
    let mut is_first_attempt = true;
    let mut left = timeout;
    let (mut first_asked, mut unresolved) = (None, 0);
    let mut opening = Opening::default();
    let mut anchoring = Anchoring::new(&core.newest_version);
    let mut anchor = None;
    budget.earn();
    loop {
        let has_next = candidates.has_next();
        let accept_timeout = has_next.then(|| SESSION_ACCEPT_TIMEOUT.min(left / 4));
        let (node, session) = if opening.is_empty() {
            let node = next.expect("a client has an endpoint, so there is a first node");
            let session = node.session(priority);
            (node, session)
        } else {
            let until = Instant::now() + accept_timeout.unwrap_or(left);
            let first = Box::pin(opening.first(next, priority, until)).await;
            left = deadline.saturating_duration_since(Instant::now());
            let in_time = |(_, session): &Opened| session.is_err() || !left.is_zero();
            let Some(first) = first.filter(in_time) else { return Err(failures.into_error()) };
            first
        };
        let (node_timeout, wait) =
            split_timeout(left, idempotency != Idempotency::Write && has_next);
        let age_ms = failures.has_indeterminate().then(|| millis(started.elapsed()));
        let now = deadline - left;
        if let (Idempotency::WriteWithId, None, Ok(session)) = (idempotency, age_ms, &session) {
            anchor = anchoring.anchor(session, now, now + accept_timeout.unwrap_or(wait)).await;
        }
        let request = request(&operation, node_timeout, age_ms, first_asked, anchor);
        let on_stall = match idempotency {
            _ if !has_next || candidates.is_repeating() => OnStall::Wait,
            Idempotency::Read => OnStall::Leave,
            Idempotency::WriteWithId if is_strong => OnStall::Leave,
            // In other modes, another node usually cannot settle a write without the first one.
            Idempotency::Write | Idempotency::WriteWithId => OnStall::Avoid,
        };
        let may_leave_early = is_first_attempt && idempotency == Idempotency::Read;
        let has_alternative = || may_leave_early && candidates.has_prompt_alternative(&node);
        let watch = Watch { on_stall, patience, has_alternative: &has_alternative };
        let limits = Limits { started: now, accept_timeout, wait, watch, priority };
        let (answer, process) =
            attempt(&node, session, request, limits, idempotency, &mut opening).await;
        let was_first_attempt = core::mem::replace(&mut is_first_attempt, false);
        let Failed { error, again } = match answer {
            Ok(answer) => {
                if let Some(latency) = latency.filter(|_| was_first_attempt) {
                    latency.sample(started.elapsed());
                }
                client.mode().learn(&answer);
                anchoring.on_answer(&answer);
                return Ok(answer);
            }
            Err(failed) => failed,
        };
        left = deadline.saturating_duration_since(Instant::now());
        if let RetryAction::WithNewAnchor(version) = again
            && anchor.is_some()
            && age_ms.is_none()
            && !left.is_zero()
        {
            anchoring.on_stale(version);
            next = Some(node);
            opening = Opening::default();
            continue;
        }
        let is_rejected = matches!(error, Error::Rejected { .. });
        if is_rejected {
            node.avoid();
        }
        // In a strong keyspace, the other nodes replace a stalled leader.
        if again == RetryAction::Deferred && !is_strong {
            candidates.defer(Arc::clone(&node));
        }
        let is_unrun = matches!(again, RetryAction::Uncharged | RetryAction::Deferred);
        let is_unresolved = matches!(error, Error::Indeterminate { .. }) && age_ms.is_some();
        unresolved += u8::from(is_strong && is_unresolved && again == RetryAction::Elsewhere);
        if age_ms.is_none() {
            first_asked = process;
        }
        failures.add(error);
        let is_final = again == RetryAction::Never || unresolved == MAX_UNRESOLVED;
        if is_final || failures.is_denied() || left.is_zero() {
            return Err(failures.into_error());
        }
        if let RetryAction::AfterWait(wait) = again {
            let pause = rate_limit::pause(wait, delays.draw(), left, timeout);
            let Some(pause) = pause else { return Err(failures.into_error()) };
            sleep(pause).await;
            left = deadline.saturating_duration_since(Instant::now());
            (next, opening) = (Some(node), Opening::default());
            continue;
        }
        next = candidates.next();
        // If no other node is left, wait for those that are still connecting.
        let is_around = next.is_none() && (!is_unrun || opening.is_empty());
        overloaded |= again == RetryAction::AfterBackoff;
        // An indeterminate write gets further rounds, as after overload: the caller needs to know
        // its outcome.
        let goes_round =
            core.config.retry == Retry::UntilTimeout || overloaded || failures.has_indeterminate();
        // For a client that has never reached its cluster, a TLS failure is a wrong setting. Later
        // it may pass, as when a node restarts.
        let is_misconfigured =
            || core.routes.dialer.cluster.id().is_none() && failures.are_all_tls();
        if is_around && (!goes_round || is_misconfigured()) {
            return Err(failures.into_error());
        }
        let backs_off = match again {
            RetryAction::AfterBackoff => true,
            RetryAction::Elsewhere if !is_first_round => true,
            _ => is_around && !overloaded,
        };
        let pause = if backs_off { delays.next() } else { Some(Duration::ZERO) };
        let is_first_move = is_first_round && !is_around;
        let is_free = is_unrun || is_rejected && is_first_move && budget.allows_retries();
        let affordable = pause.filter(|_| is_free || budget.pay());
        let Some(pause) = affordable else { return Err(failures.into_error()) };
        if !pause.is_zero() {
            sleep(pause).await;
            left = deadline.saturating_duration_since(Instant::now());
        }
        if is_around {
            candidates = core.routes.candidates_in(client.keyspace_name(), target, is_strong);
            next = candidates.next();
            (is_first_round, overloaded) = (false, false);
            opening = Opening::default();
        }
    }
}

/// Whether an operation is safe to repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Idempotency {
    /// Safe: it changes nothing.
    Read,
    /// Unsafe: it might be applied twice, or after a later write.
    Write,
    /// Safe: the nodes deduplicate it by its id.
    WriteWithId,
}

impl Idempotency {
    fn of(operation: &Operation) -> Idempotency {
        let attempt = match operation {
            Operation::Get(_) | Operation::Scan(_) | Operation::Range(_) => {
                return Idempotency::Read;
            }
            Operation::Put(put) => put.attempt,
            Operation::Delete(delete) => delete.attempt,
            Operation::CompareAndSet(update) => update.attempt,
            Operation::Increment(update) => update.attempt,
            Operation::Transact(read) if read.attempt.is_none() => return Idempotency::Read,
            Operation::Transact(update) => update.attempt,
        };
        if attempt.is_some() { Idempotency::WriteWithId } else { Idempotency::Write }
    }
}

/// The response times that an operation is compared with. Scans and transactions have none, because
/// their work has no usual size.
fn usual_latency<'a>(routes: &'a Routes, operation: &Operation) -> Option<&'a SharedLatency> {
    match operation {
        Operation::Get(_) => Some(&routes.reads),
        Operation::Put(_)
        | Operation::Delete(_)
        | Operation::CompareAndSet(_)
        | Operation::Increment(_) => Some(&routes.writes),
        Operation::Scan(_) | Operation::Range(_) | Operation::Transact(_) => None,
    }
}

/// Returns the timeout to send to the node, and how long to wait for its response. If another node
/// can be tried, a hung attempt must leave time for that, and the node gets a slightly shorter
/// timeout so that its own error arrives first. Otherwise the attempt gets all the remaining time.
fn split_timeout(left: Duration, has_another: bool) -> (Duration, Duration) {
    if has_another {
        let wait = left / 2;
        (wait - (wait / 4).min(GRACE), wait)
    } else {
        (left, left + GRACE)
    }
}

/// Builds the request for one attempt. `age_ms` is the time since the first attempt. It is set only
/// once an earlier attempt may have been applied, since the nodes need not look for one that was
/// not. `first_asked` is the process that received that attempt.
fn request(
    operation: &Operation,
    timeout: Duration,
    age_ms: Option<u64>,
    first_asked: Option<u64>,
    anchor: Option<v1::Anchor>,
) -> Operation {
    let mut operation = operation.clone();
    let (attempt, node_timeout) = match &mut operation {
        Operation::Get(get) => (None, &mut get.timeout_ms),
        Operation::Scan(scan) => (None, &mut scan.timeout_ms),
        Operation::Range(range) => (None, &mut range.timeout_ms),
        Operation::Put(put) => (put.attempt.as_mut(), &mut put.timeout_ms),
        Operation::Delete(delete) => (delete.attempt.as_mut(), &mut delete.timeout_ms),
        Operation::CompareAndSet(update) => (update.attempt.as_mut(), &mut update.timeout_ms),
        Operation::Increment(update) => (update.attempt.as_mut(), &mut update.timeout_ms),
        Operation::Transact(update) => (update.attempt.as_mut(), &mut update.timeout_ms),
    };
    *node_timeout = timeout_ms(timeout);
    if let Some(attempt) = attempt {
        attempt.retried_after_ms = age_ms;
        attempt.anchor = anchor;
        attempt.first_asked = first_asked.filter(|_| age_ms.is_some());
    }
    operation
}

/// How long one attempt waits for its node.
#[derive(Clone, Copy)]
struct Limits<'a> {
    /// When the remaining time was computed. A later reading of the clock would extend the call's
    /// deadline by any pause in between.
    started: Instant,
    /// The time for the node to accept the session, if there is another node to try.
    accept_timeout: Option<Duration>,
    /// The time for the response.
    wait: Duration,
    watch: Watch<'a>,
    priority: Priority,
}

/// A failed attempt, and whether to retry it.
struct Failed {
    error: Error,
    again: RetryAction,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RetryAction {
    Never,
    /// On another node, without charging the budget: the request was never sent, or its connection
    /// broke.
    Uncharged,
    /// The same for a node that has fallen silent. If no other node succeeds, it gets another try.
    Deferred,
    Elsewhere,
    AfterBackoff,
    /// On the same node, once the user's rate limit allows it. The node sets the pace, so the
    /// budget is not charged.
    AfterWait(Duration),
    /// On the same node, at once, with an anchor of this version.
    WithNewAnchor(u64),
}

/// Sends one request to one node. For a write with an id, also returns the node's process id. A
/// node that does not accept the session in time is added to `opening`.
async fn attempt(
    node: &Arc<Node>,
    session: Result<Arc<Session>, Failure>,
    request: Operation,
    Limits { started, accept_timeout, wait, watch, priority }: Limits<'_>,
    idempotency: Idempotency,
    opening: &mut Opening,
) -> (Result<Answer, Failed>, Option<u64>) {
    let fits = response_matcher(&request);
    match session {
        Ok(session) => {
            let accepted_by = accept_timeout.map(|accept_timeout| started + accept_timeout);
            let answer = session.call(request, started, accepted_by, started + wait, watch).await;
            let process =
                if idempotency == Idempotency::WriteWithId { session.process() } else { None };
            let is_stalled = || session.is_stalled();
            if matches!(answer, Err(Lost::Unsent(Failure::Unaccepted))) {
                opening.add(Arc::clone(node), Arc::clone(&session));
            }
            // A read that leaves early shows only that the node is slow, which the session has
            // noted.
            if matches!(
                answer,
                Err(Lost::Broken(Failure::Stalled) | Lost::Unsent(Failure::Stalled))
            ) && is_stalled()
            {
                node.avoid();
            }
            if matches!(answer, Err(Lost::TimedOut)) && priority == Priority::Normal {
                node.avoid();
            }
            let is_broken = matches!(answer, Err(Lost::Broken(_)));
            let mut result = classify(node, answer, fits, wait, idempotency);
            // Free like those of reads, so that all writes in flight survive the loss of a leader.
            if let Err(failed) = &mut result
                && is_broken
                && watch.on_stall == OnStall::Leave
                && failed.again != RetryAction::Deferred
            {
                failed.again = RetryAction::Uncharged;
            }
            (result, process)
        }
        Err(failure) => (classify(node, Err(Lost::Unsent(failure)), fits, wait, idempotency), None),
    }
}

/// Advice for an indeterminate write.
const READ_FIRST: &str = "Read the key before you write it again";
/// Advice for an unresponsive node.
pub(crate) const TRY_ANOTHER: &str = "Try again, or use another node";

/// Describes a node that did not respond within `wait`.
pub(crate) fn silence(node: &Node, wait: Duration) -> String {
    format!("{} did not respond within {:.1} s", node.address(), wait.as_secs_f64())
}

/// Classifies the result of an attempt.
fn classify(
    node: &Node,
    answer: Result<Answer, Lost>,
    fits: fn(&Answer) -> bool,
    wait: Duration,
    idempotency: Idempotency,
) -> Result<Answer, Failed> {
    match answer {
        Ok(Answer::Error(refusal)) => Err(refused(node, refusal, idempotency)),
        Ok(answer) if fits(&answer) => Ok(answer),
        Ok(_) => {
            let message = "the response does not match the request".into();
            let kind = Kind::Unspecified.into();
            Err(refused(node, v1::Error { kind, message, ..Default::default() }, idempotency))
        }
        Err(Lost::TooLong(bytes)) => {
            let message = format!(
                "the request has {bytes} bytes, but the limit is {MAX_REQUEST_BYTES}; send fewer \
                 or smaller values in one request"
            );
            Err(Failed {
                error: Error::Invalid { endpoint: endpoint(node), message },
                again: RetryAction::Never,
            })
        }
        Err(Lost::TimedOut) => {
            let advice = if idempotency == Idempotency::Read { TRY_ANOTHER } else { READ_FIRST };
            Err(hung(node, format!("{}. {advice}", silence(node, wait)), idempotency))
        }
        Err(lost @ (Lost::Unsent(Failure::Stalled) | Lost::Broken(Failure::Stalled)))
            if idempotency == Idempotency::Read || matches!(lost, Lost::Unsent(_)) =>
        {
            let error = unreachable(node.address(), Failure::Stalled);
            Err(Failed { error, again: RetryAction::Deferred })
        }
        Err(Lost::Broken(failure)) if idempotency == Idempotency::Read => {
            // Free, because these retries are bounded by the number of reads that were in flight.
            Err(Failed {
                error: unreachable(node.address(), failure),
                again: RetryAction::Uncharged,
            })
        }
        Err(Lost::Broken(failure)) => Err(hung(
            node,
            format!("the connection to {} broke ({failure}). {READ_FIRST}", node.address()),
            idempotency,
        )),
        Err(Lost::Unsent(failure @ Failure::OutboxFull)) => {
            let error =
                Error::Overloaded { endpoint: endpoint(node), message: failure.to_string() };
            Err(Failed { error, again: RetryAction::AfterBackoff })
        }
        Err(Lost::Unsent(failure)) => {
            node.avoid();
            Err(Failed {
                error: unreachable(node.address(), failure),
                again: RetryAction::Uncharged,
            })
        }
    }
}

/// Returns a predicate for responses that match the request.
fn response_matcher(request: &Operation) -> fn(&Answer) -> bool {
    match request {
        Operation::Get(_) => |answer| matches!(answer, Answer::Get(_)),
        Operation::Put(_) => |answer| matches!(answer, Answer::Put(_)),
        Operation::Delete(_) => |answer| matches!(answer, Answer::Delete(_)),
        Operation::Scan(_) => |answer| matches!(answer, Answer::Scan(_)),
        Operation::Range(_) => |answer| matches!(answer, Answer::Range(_)),
        Operation::CompareAndSet(_) => |answer| matches!(answer, Answer::CompareAndSet(_)),
        Operation::Increment(_) => |answer| matches!(answer, Answer::Increment(_)),
        Operation::Transact(_) => |answer| matches!(answer, Answer::Transact(_)),
    }
}

/// Converts a node's error for a request that is not retried.
pub(crate) fn refusal(node: &Node, refusal: v1::Error, is_read: bool) -> Error {
    refused(node, refusal, if is_read { Idempotency::Read } else { Idempotency::Write }).error
}

/// Converts a node's error, and decides whether to retry.
fn refused(node: &Node, refusal: v1::Error, idempotency: Idempotency) -> Failed {
    let is_read = idempotency == Idempotency::Read;
    let (kind, denial) = (refusal.kind(), refusal.denial());
    let needs_context = refusal.cause() == v1::Cause::NeedsContext;
    let retry_after = Duration::from_millis(refusal.retry_after_ms.into());
    let (message, endpoint) = (without_outcome(refusal.message), endpoint(node));
    let (error, again) = match kind {
        Kind::Invalid if denial == Denial::Unauthenticated => {
            (Error::Unauthenticated { endpoint, message }, RetryAction::Never)
        }
        Kind::Invalid if denial == Denial::PermissionDenied => {
            (Error::PermissionDenied { endpoint, message }, RetryAction::Never)
        }
        Kind::Overloaded if !retry_after.is_zero() => (
            Error::RateLimited { endpoint, message, retry_after },
            RetryAction::AfterWait(retry_after),
        ),
        Kind::Invalid => (Error::Invalid { endpoint, message }, RetryAction::Never),
        Kind::Precondition => {
            (Error::Precondition { endpoint, message, needs_context }, RetryAction::Never)
        }
        Kind::Rejected => (
            Error::Rejected { endpoint, message },
            refusal.anchor_version.map_or(RetryAction::Elsewhere, RetryAction::WithNewAnchor),
        ),
        Kind::Overloaded => (Error::Overloaded { endpoint, message }, RetryAction::AfterBackoff),
        Kind::DataLoss if is_read => (
            Error::DataLoss { endpoint, message, outcome: Outcome::NotApplied },
            RetryAction::Elsewhere,
        ),
        Kind::DataLoss => {
            (Error::DataLoss { endpoint, message, outcome: Outcome::Unknown }, RetryAction::Never)
        }
        Kind::TimedOut | Kind::Indeterminate => return hung(node, message, idempotency),
        // An unknown kind, from a later version, does not reveal whether the write was applied.
        Kind::Unspecified if is_read => {
            (Error::Protocol { endpoint, message }, RetryAction::Elsewhere)
        }
        Kind::Unspecified => (Error::Indeterminate { endpoint, message }, RetryAction::Never),
    };
    Failed { error, again }
}

/// Returns the failure for a request that a node received but did not complete.
fn hung(node: &Node, message: String, idempotency: Idempotency) -> Failed {
    let endpoint = endpoint(node);
    match idempotency {
        Idempotency::Read => {
            Failed { error: Error::TimedOut { endpoint, message }, again: RetryAction::Elsewhere }
        }
        Idempotency::Write => {
            Failed { error: Error::Indeterminate { endpoint, message }, again: RetryAction::Never }
        }
        Idempotency::WriteWithId => Failed {
            error: Error::Indeterminate { endpoint, message },
            again: RetryAction::Elsewhere,
        },
    }
}

fn endpoint(node: &Node) -> String {
    node.address().to_owned()
}

/// The backoff of one call. Initialised lazily, because most calls never retry.
struct Delays {
    deadline: Instant,
    backoff: Option<Backoff>,
}

impl Delays {
    fn until(deadline: Instant) -> Delays {
        Delays { deadline, backoff: None }
    }

    fn draw(&mut self) -> Duration {
        self.backoff.get_or_insert_with(|| Backoff::new(INITIAL_BACKOFF, MAX_BACKOFF)).pause()
    }

    /// Returns the next delay, or `None` if it would end after the deadline.
    fn next(&mut self) -> Option<Duration> {
        let pause = self.draw();
        (Instant::now() + pause < self.deadline).then_some(pause)
    }
}
