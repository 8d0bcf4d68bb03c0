//! A session: one client's requests, batched into messages on one stream.
//!
//! Polling the response stream drives both directions: it passes received requests to the shard and
//! yields the replies that are ready. A session therefore needs no task or channel. If a client
//! does not read its replies, the transport stops polling and its requests are not read either,
//! which bounds memory use.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures_core::Stream;
use kvorum_frontend::coverage::Coverage;
use kvorum_frontend::memory::{Charge, Upload};
use kvorum_frontend::{Reply, ReplySink, RequestKind};
use kvorum_node::strong::ClientAnchor;
use kvorum_node::{FailureKind, RequestError};
use kvorum_record::ActorId;
use kvorum_wire::{Priority, v1};
use tonic::{Code, Response, Status};

use super::status::of_refusal;
use super::{convert, journal};
use crate::api::Principal;
use crate::api::data::{self, Counted, Session, Ticket};
use crate::net::arrivals::Arrivals;
use crate::net::outbox::Outbox;
use crate::net::transit::Transit;
use crate::runtime::usage::Port;

/// Number of requests from a session or batch that are started before yielding, so that ready
/// responses do not wait for all of a large message.
pub(crate) const PART: usize = 128;
/// The maximum number of consecutive polls for which admitted requests wait for responses to be
/// sent.
const MAX_DEFERRALS: u8 = 2;
/// The places that the queues of an idle session keep.
const IDLE_CAPACITY: usize = 4;

/// The errors for a message that is too large, has no memory, or is too slow.
const UNRECEIVED: [Code; 3] = [Code::OutOfRange, Code::ResourceExhausted, Code::DeadlineExceeded];

/// Decides when to start the next part of the admitted requests. Responses go first, and sending
/// them requires yielding to other tasks. The wait is bounded, because there may always be more
/// responses.
#[derive(Debug, Default)]
struct Turns {
    /// The last poll yielded responses.
    has_responded: bool,
    /// Number of consecutive polls for which admitted requests have been deferred.
    deferrals: u8,
}

impl Turns {
    /// Whether to start the next part in this poll. `waits` is whether there is one. Call on every
    /// poll.
    fn should_start(&mut self, waits: bool, has_responses: bool) -> bool {
        let has_responded = std::mem::take(&mut self.has_responded);
        let is_deferred =
            waits && (has_responded || has_responses) && self.deferrals < MAX_DEFERRALS;
        self.deferrals = if is_deferred { self.deferrals + 1 } else { 0 };
        waits && !is_deferred
    }
}

/// The header that identifies the node's process to the client, in decimal; see `Attempt` in
/// `kv.proto`.
const PROCESS_HEADER: &str = "kvorum-process";
/// The header with the session's first anchor; see `Anchor` in `kv.proto`.
const ANCHOR_HEADER: &str = "kvorum-anchor";
/// An anchor is offered again once the clock has moved this far, in versions: a second.
const ANCHOR_INTERVAL: u64 = 1000 << 16;

/// A request without an operation is a client's probe. Its answer says whether requests are
/// welcome.
fn answer_to_probe(is_ready: bool) -> RequestError {
    if is_ready {
        RequestError::new(FailureKind::Invalid, "the request has no operation")
    } else {
        RequestError::new(FailureKind::Rejected, "this node is not ready; try another node")
    }
}

fn operations_in(request: &v1::Request) -> usize {
    match &request.operation {
        Some(v1::request::Operation::Transact(transaction)) => {
            1 + transaction.conditions.len() + transaction.then.len() + transaction.otherwise.len()
        }
        _ => 1,
    }
}

/// Encodes replies into the session's outbox.
struct OutboxSink(Arc<Outbox<v1::Response>>);

impl ReplySink for OutboxSink {
    fn send(&mut self, reply: Reply) {
        self.0.push(reply.weight, convert::reply_to_wire(reply));
    }

    fn wake(&self) {
        self.0.wake();
    }
}

/// A request that was admitted and has not started.
struct Admitted {
    id: u64,
    ticket: Ticket,
    operation: v1::request::Operation,
    timeout_start: Duration,
}

/// The response stream of a session over gRPC or raw TCP.
pub(crate) struct SessionStream {
    session: Session,
    priority: Priority,
    transit: Transit,
    admitted: VecDeque<Admitted>,
    /// By id, for the requests in flight that cross journals.
    coverages: BTreeMap<u64, Coverage>,
    incoming: Arrivals<v1::SessionRequest>,
    /// The numbers of requests and of responses so far.
    received: usize,
    answered: usize,
    /// The memory of each message, until `answered` reaches that number.
    charges: VecDeque<(usize, Charge)>,
    outbox: Arc<Outbox<v1::Response>>,
    /// The weight of the last message given to the transport. The next poll means that it has been
    /// sent.
    sending: usize,
    turns: Turns,
    /// The last anchor that the client was offered.
    anchor: Option<ClientAnchor>,
    /// The client will send no more.
    ended: bool,
    /// The error for a message that was not received, or for credentials that are no longer valid.
    /// It ends the stream once all earlier requests have been answered.
    error: Option<Status>,
}

impl SessionStream {
    pub(crate) fn open(
        principal: Principal,
        incoming: Arrivals<v1::SessionRequest>,
        process: ActorId,
        priority: Priority,
    ) -> Response<Self> {
        // Bounded by the requests in flight rather than by bytes, so a reply is never dropped.
        let outbox = Outbox::new(usize::MAX);
        let anchor = data::anchor();
        let mut response = Response::new(Self {
            session: Session::open(
                principal,
                Port::CLIENT,
                Box::new(OutboxSink(Arc::clone(&outbox))),
            ),
            priority,
            transit: Transit::accepted(data::now(), incoming.is_delayed()),
            admitted: VecDeque::new(),
            coverages: BTreeMap::new(),
            incoming,
            received: 0,
            answered: 0,
            charges: VecDeque::new(),
            outbox,
            sending: 0,
            turns: Turns::default(),
            anchor,
            ended: false,
            error: None,
        });
        response.metadata_mut().insert(PROCESS_HEADER, process.0.into());
        if let Some(ClientAnchor { epoch, version }) = anchor {
            let value = format!("{epoch}.{version}").parse().expect("digits are a valid header");
            response.metadata_mut().insert(ANCHOR_HEADER, value);
        }
        response
    }

    /// The current anchor, if the client's is out of date.
    fn anchor_to_offer(&mut self) -> Option<v1::Anchor> {
        let current @ ClientAnchor { epoch, version } = data::anchor()?;
        if let Some(last) = self.anchor
            && last.epoch == epoch
            && last.version.abs_diff(version) < ANCHOR_INTERVAL
        {
            return None;
        }
        self.anchor = Some(current);
        Some(v1::Anchor { epoch, version })
    }

    /// Admits received requests one message at a time, so that rejections are sent before more is
    /// read.
    ///
    /// # Errors
    /// The stream broke. The client then no longer waits for responses, so no more requests are
    /// started.
    fn admit_incoming(&mut self, cx: &mut Context<'_>) -> Result<(), Status> {
        self.ended |= self.transit.is_always_late();
        // Backpressure: stop reading from a client that does not read its responses.
        while !self.ended && self.outbox.bytes() == 0 {
            match Pin::new(&mut self.incoming).poll_next(cx) {
                Poll::Ready(Some(Ok((message, arrived)))) => self.admit(message.requests, arrived),
                Poll::Ready(Some(Err(status))) if UNRECEIVED.contains(&status.code()) => {
                    (self.ended, self.error) = (true, Some(status));
                }
                Poll::Ready(Some(Err(status))) => return Err(status),
                Poll::Ready(None) => self.ended = true,
                Poll::Pending => break,
            }
        }
        Ok(())
    }

    /// Reserves the requests of one message, which arrived at `arrived` or later.
    fn admit(&mut self, requests: Vec<v1::Request>, arrived: Instant) {
        self.received += requests.len();
        if let Some(mut charge) = self.incoming.take_charge().filter(|_| !requests.is_empty()) {
            let operations: usize = requests.iter().map(operations_in).sum();
            charge.set(charge.bytes() + operations * Upload::OPERATION_BYTES);
            self.charges.push_back((self.received, charge));
        }
        self.admitted.reserve(requests.len().min(PART));
        self.session.turn(|turn| {
            let arrived_at = turn.time_of(arrived);
            for v1::Request { id, operation } in requests {
                let kind = operation.as_ref().map_or(RequestKind::Get, convert::kind_of);
                let bytes = operation.as_ref().map_or(0, |it| convert::reserved_bytes(it, turn));
                let keyspace = operation.as_ref().map(convert::keyspace_of);
                let counted = keyspace.map_or(Counted::No, |name| turn.counted_in(name, arrived));
                let Some(ticket) = turn.reserve(id, kind, bytes, counted) else { continue };
                let Some(operation) = operation else {
                    let failure = answer_to_probe(turn.is_ready());
                    turn.fail(ticket, failure);
                    continue;
                };
                let timeout_start =
                    convert::timeout_start(&operation, &mut self.transit, arrived_at, turn.now());
                self.admitted.push_back(Admitted { id, ticket, operation, timeout_start });
            }
        });
    }

    /// Decodes and submits the next [`PART`] of the admitted requests.
    fn submit_part(&mut self) {
        let part = self.admitted.drain(..PART.min(self.admitted.len()));
        self.session.turn(|turn| {
            for Admitted { id, ticket, operation, timeout_start } in part {
                let is_timed_by_client = convert::asked_ms(&operation).is_some();
                match convert::request_from_wire(operation) {
                    Ok(mut request) => {
                        request.is_bulk = self.priority == Priority::Bulk;
                        if let Some(coverage) = turn.attach_coverage(&mut request) {
                            self.coverages.insert(id, coverage);
                        }
                        let deadline = timeout_start.saturating_add(request.timeout);
                        if is_timed_by_client {
                            self.transit.note(deadline, turn.now());
                        }
                        turn.submit(ticket, request, deadline);
                    }
                    Err(failure) => turn.fail(ticket, failure),
                }
            }
        });
    }

    /// Frees the memory of the oldest messages. Responses come in any order, but that only changes
    /// which of the messages is counted.
    fn on_responses(&mut self, count: usize) {
        self.answered += count;
        while self.charges.pop_front_if(|(received, _)| *received <= self.answered).is_some() {}
        if self.answered == self.received {
            self.admitted.shrink_to(IDLE_CAPACITY);
            self.charges.shrink_to(IDLE_CAPACITY);
            self.outbox.shrink();
        }
    }

    fn is_finished(&self) -> bool {
        (self.ended || data::is_draining()) && self.session.is_idle()
    }
}

impl Drop for SessionStream {
    fn drop(&mut self) {
        self.session.abandon(self.admitted.drain(..).map(|admitted| admitted.ticket));
    }
}

impl Stream for SessionStream {
    type Item = Result<v1::SessionResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let left = std::mem::take(&mut self.sending);
        if left > 0 {
            self.session.mark_sent(left);
        }
        if let Err(status) = self.admit_incoming(cx) {
            return Poll::Ready(Some(Err(status)));
        }
        if let Some(refusal) = self.session.refusal().filter(|_| self.error.is_none()).cloned() {
            self.ended = true;
            self.error = Some(of_refusal(refusal));
        }
        let has_responses = self.outbox.bytes() > 0;
        // After a stall, the client's cancellation may be right behind its requests.
        let is_ready = !self.admitted.is_empty() && !self.incoming.is_catching_up();
        if self.turns.should_start(is_ready, has_responses) {
            self.submit_part();
        }
        if !self.admitted.is_empty() {
            // Let other tasks run before starting the rest.
            cx.waker().wake_by_ref();
        }
        let waiting = self.outbox.bytes();
        match self.outbox.poll_take(cx) {
            Poll::Ready(mut responses) => {
                for response in &mut responses {
                    if let Some(coverage) = self.coverages.remove(&response.id) {
                        journal::widen_snapshot(response, &coverage);
                    }
                }
                self.sending = waiting - self.outbox.bytes();
                self.on_responses(responses.len());
                self.turns.has_responded = true;
                let anchor = self.anchor_to_offer();
                Poll::Ready(Some(Ok(v1::SessionResponse { responses, anchor })))
            }
            Poll::Pending if self.is_finished() => Poll::Ready(self.error.take().map(Err)),
            Poll::Pending => Poll::Pending,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_start_immediately_without_pending_responses() {
        let mut turns = Turns::default();
        assert!((0..10).all(|_| turns.should_start(true, false)));
        turns.has_responded = true;
        assert!(!turns.should_start(false, false), "there is nothing to start");
        assert!(turns.should_start(true, false), "the earlier responses have been sent");
    }

    #[test]
    fn responses_are_sent_before_more_requests_start() {
        let mut turns = Turns::default();
        assert!(!turns.should_start(true, true), "the responses go to the transport");
        turns.has_responded = true;
        assert!(!turns.should_start(true, false), "the transport sends them");
        assert!(turns.should_start(true, false));
    }

    #[test]
    fn continuous_responses_do_not_starve_requests() {
        let mut turns = Turns::default();
        let started = (0..30).filter(|_| {
            turns.has_responded = true;
            turns.should_start(true, true)
        });
        assert_eq!(started.count(), 10);
    }
}
