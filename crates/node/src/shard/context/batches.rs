//! Collects the requests for each peer, and the responses to each of its batches, until the I/O
//! layer flushes them. Operations do not notice: their messages only take a little longer.
//!
//! A request's id on the wire is its position in its batch. So a replica keeps nothing per batch,
//! and a key that is slow or rejected holds up no other.

use core::time::Duration;

use kvorum_record::{PeerShard, RowVersion};
use kvorum_ring::PartitionId;

use crate::message::batch::{Kind, Requests, Responses};
use crate::op::Slab;
use crate::{Body, Op};

/// The fewest unanswered batches that are worth searching for abandoned ones.
const MIN_SWEEP: usize = 64;

#[derive(Debug)]
pub(crate) struct Batches {
    open: Vec<Open>,
    responses: Vec<(PeerShard, Op, Responses)>,
    sent: Slab<Awaited>,
    /// The number of unanswered batches at which the abandoned ones are dropped.
    sweep_at: usize,
}

#[derive(Debug)]
struct Open {
    to: PeerShard,
    /// A message has one deadline or none.
    has_deadline: bool,
    requests: Requests,
    awaited: Awaited,
}

/// The unanswered requests of a batch.
#[derive(Debug)]
struct Awaited {
    kind: Kind,
    /// Positions, each with an operation that waits for it. Once sent, the last come first.
    ops: Vec<(u8, Op)>,
}

impl Batches {
    pub(super) fn new(seed: u64) -> Self {
        let sent = Slab::new((seed >> 32) as u32);
        Self { open: Vec::new(), responses: Vec::new(), sent, sweep_at: MIN_SWEEP }
    }

    pub(crate) fn needs_flush(&self) -> bool {
        !(self.open.is_empty() && self.responses.is_empty())
    }

    /// Adds a request, and returns false if it has to travel alone.
    pub(super) fn add_request(
        &mut self,
        to: PeerShard,
        (partition, row): (PartitionId, RowVersion),
        until: Duration,
        request: &Body,
    ) -> bool {
        let Some(kind) = Kind::of(request) else { return false };
        let has_deadline = until < Duration::MAX;
        let fits = |open: &Open| {
            (open.to, open.awaited.kind, open.has_deadline) == (to, kind, has_deadline)
                && !open.requests.is_full()
        };
        let at = self.open.iter().rposition(fits).unwrap_or_else(|| {
            let awaited = Awaited { kind, ops: Vec::with_capacity(16) };
            self.open.push(Open { to, has_deadline, requests: Requests::new(kind), awaited });
            self.open.len() - 1
        });
        let open = &mut self.open[at];
        let position = open.requests.push(partition, row, until, request);
        open.awaited.ops.push((position, request.op()));
        true
    }

    /// Adds a response, and returns false if it has to travel alone.
    pub(super) fn add_response(&mut self, to: PeerShard, response: &Body) -> bool {
        let Some((key, position)) = response.op().in_batch() else { return false };
        let found = self.responses.iter().rposition(|open| (open.0, open.1) == (to, key));
        let at = found.unwrap_or_else(|| {
            self.responses.push((to, key, Responses::default()));
            self.responses.len() - 1
        });
        self.responses[at].2.push(position, response)
    }

    /// Passes all collected messages to `send`, with their recipients and deadlines.
    pub(crate) fn flush(&mut self, mut send: impl FnMut(PeerShard, Duration, Body)) {
        for (to, key, responses) in self.responses.drain(..) {
            if let Some(reply) = responses.finish(key.to_batch()) {
                send(to, Duration::MAX, reply);
            }
        }
        for Open { to, requests, mut awaited, .. } in self.open.drain(..) {
            let (requests, until) = requests.finish();
            awaited.ops.reverse();
            send(to, until, Body::Batch { op: self.sent.insert(awaited).to_batch(), requests });
        }
    }

    /// The operation that waits for the response to a request in a batch.
    #[cfg(test)]
    pub(crate) fn waiter(&mut self, request: Op) -> Option<Op> {
        let (key, position) = request.in_batch()?;
        let waiter = self.sent.get_mut(key)?.ops.iter().find(|(at, _)| *at == position);
        waiter.map(|(_, op)| *op)
    }

    /// Removes and returns the next operation that waits for one of these positions of a batch.
    pub(crate) fn take_waiter(&mut self, key: Op, positions: u64) -> Option<(Kind, Op)> {
        let Awaited { kind, ops } = self.sent.get_mut(key)?;
        let at = ops.iter().rposition(|(position, _)| positions >> position & 1 == 1)?;
        let waiter = (*kind, ops.remove(at).1);
        if ops.is_empty() {
            self.sent.remove(key);
        }
        Some(waiter)
    }

    /// Forgets the batches whose operations have ended without a response, once there may be many.
    pub(crate) fn sweep(&mut self, mut is_running: impl FnMut(Op) -> bool) {
        if self.sent.len() < self.sweep_at {
            return;
        }
        let all = self.sent.iter_mut();
        let abandoned = all.filter(|(_, batch)| !batch.ops.iter().any(|(_, op)| is_running(*op)));
        for key in abandoned.map(|(key, _)| key).collect::<Vec<_>>() {
            self.sent.remove(key);
        }
        self.sweep_at = MIN_SWEEP.max(2 * self.sent.len());
    }
}
