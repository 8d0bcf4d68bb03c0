//! Queues bulk requests until the scheduler of background work has slots for them.

use core::time::Duration;
use std::collections::VecDeque;

use kvorum_background::Wait;

use crate::shard::context::Origin;
use crate::shard::context::background::{PAGE_SLOTS, slots_for};
use crate::strong::Update;
use crate::{
    ClientOperation, ClientRequest, ClientResponse, FailureKind, RequestError, Shard, Situation,
    Work,
};

/// The most bulk requests that wait. They may take one part in this many of the memory for
/// operations.
const MAX_WAITING: usize = 4096;
const MEMORY_DIVISOR: usize = 4;
/// The bulk requests of one kind that run are at most one part in this many of the limit on
/// operations. They do not count towards it here, but their writes do on the other replicas.
const OPERATIONS_DIVISOR: usize = 8;

#[derive(Debug, Default)]
pub(crate) struct BulkQueue {
    /// By [`Self::KINDS`], each in the order of arrival.
    queues: [VecDeque<Waiting>; 2],
    bytes: usize,
    started: u64,
    /// No waiting request needs attention before this time.
    next: Option<Duration>,
}

#[derive(Debug)]
struct Waiting {
    origin: Origin,
    request: ClientRequest,
    arrived_at: Duration,
}

impl Waiting {
    /// A request waits for half of its timeout. A write that started just before its deadline would
    /// use capacity, and still end as indeterminate.
    fn gives_up_at(&self) -> Duration {
        self.arrived_at.saturating_add(self.request.timeout / 2)
    }
}

impl BulkQueue {
    const KINDS: [Work; 2] = [Work::Bulk, Work::ForwardedBulk];

    pub(crate) fn len(&self) -> usize {
        self.queues.iter().map(VecDeque::len).sum()
    }

    pub(crate) fn started(&self) -> u64 {
        self.started
    }

    pub(crate) fn has_forwarded(&self) -> bool {
        !self.queues[1].is_empty()
    }

    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        self.next
    }

    fn wake_at(&mut self, time: Duration) {
        self.next = Some(self.next.map_or(time, |next| next.min(time)));
    }
}

impl Shard {
    /// Starts a bulk request as soon as there are slots for it.
    pub(super) fn queue_bulk(&mut self, origin: Origin, request: ClientRequest) {
        let cx = &mut self.parts.cx;
        let bytes = weight(&request);
        let fits = self.bulk.bytes + bytes <= cx.limits().operation_bytes / MEMORY_DIVISOR;
        if self.bulk.len() >= MAX_WAITING || self.bulk.len() > 0 && !fits {
            let why = "too many bulk requests wait on this node; send fewer at a time";
            let failure = RequestError::new(FailureKind::Overloaded, why);
            return cx.respond(origin, ClientResponse::Failed(failure));
        }
        let is_forwarded = matches!(origin, Origin::Peer(from) if from.shard.node != cx.me().node);
        let waiting = Waiting { origin, request, arrived_at: cx.now().elapsed };
        self.bulk.bytes += bytes;
        self.bulk.wake_at(waiting.gives_up_at());
        self.bulk.queues[usize::from(is_forwarded)].push_back(waiting);
        self.start_bulk();
    }

    /// Starts the waiting requests that there are slots for.
    pub(super) fn start_bulk(&mut self) {
        let most_requests = (self.parts.cx.limits().operations / OPERATIONS_DIVISOR).max(1);
        for (index, work) in BulkQueue::KINDS.into_iter().enumerate() {
            while !self.bulk.queues[index].is_empty() {
                let cx = &mut self.parts.cx;
                if cx.bulk_in_flight_of(work) >= most_requests {
                    break;
                }
                let room = match cx.room(work) {
                    Ok(room) => room,
                    Err(Wait::Full) => break,
                    Err(Wait::Until(time)) => {
                        self.bulk.wake_at(time);
                        break;
                    }
                };
                let Some(Waiting { origin, mut request, arrived_at }) =
                    self.bulk.queues[index].pop_front()
                else {
                    break;
                };
                let bytes = weight(&request);
                let wanted =
                    if request.operation.key().is_some() { slots_for(bytes) } else { PAGE_SLOTS };
                let step = cx.start_step(work, wanted.min(room));
                cx.hold_for_bulk(origin, step);
                let waited = cx.now().elapsed.saturating_sub(arrived_at);
                request.timeout = request.timeout.saturating_sub(waited);
                self.bulk.bytes -= bytes;
                self.bulk.started += 1;
                self.start_or_reject(origin, request);
            }
        }
    }

    /// Rejects the requests that have waited too long.
    pub(super) fn expire_bulk(&mut self) {
        let cx = &mut self.parts.cx;
        let now = cx.now().elapsed;
        let BulkQueue { queues, bytes, next, .. } = &mut self.bulk;
        for queue in &mut *queues {
            queue.retain(|waiting| {
                let stays = waiting.gives_up_at() > now;
                if !stays {
                    *bytes -= weight(&waiting.request);
                    if waiting.request.operation.is_write() {
                        cx.situations.insert(Situation::BulkWriteGaveUp);
                    }
                    let why = "this node had no spare capacity for the bulk request in time; retry";
                    let failure = RequestError::new(FailureKind::Overloaded, why);
                    cx.respond(waiting.origin, ClientResponse::Failed(failure));
                }
                stays
            });
        }
        *next = queues.iter().flatten().map(Waiting::gives_up_at).min();
        self.start_bulk();
    }
}

/// The size of the data that a request carries.
fn weight(request: &ClientRequest) -> usize {
    let update = match &request.operation {
        ClientOperation::Command(sent) => sent.update(),
        _ => None,
    };
    request.operation.entry_bytes().max(update.map_or(0, Update::bytes))
}
