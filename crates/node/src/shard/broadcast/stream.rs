//! The items that one process has yet to acknowledge. One frame is in flight, and those that
//! arrive meanwhile share the next.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use kvorum_record::{ActorId, NodeId, RowVersion};
use prost::Message;

use super::filter::Filter;
use super::format::{FRAME_BYTES, Frame};
use crate::Body;
use crate::broadcast::BroadcastMutant;
use crate::shard::context::Context;

pub(super) const RESEND_AFTER: Duration = Duration::from_millis(200);
/// A large frame gets more time, at this rate.
const BYTES_PER_MS: usize = 32 << 10;
/// After this many consecutive timeouts, publishers stop waiting for the peer. Unlike a time, their
/// number does not grow while this node is paused.
pub(super) const LATE_AFTER: u32 = 5;
/// Beyond either of these, a late peer's items are dropped.
const DROP_AFTER: u32 = 50;
const MAX_BYTES: usize = 16 << 20;

#[derive(Clone, Debug)]
pub(super) struct Queued {
    /// Its number among all items of the shard. A stream numbers only those that it carries.
    pub(super) id: u64,
    pub(super) item: Bytes,
    /// The positions of its messages among those published; `None` if it has them all.
    pub(super) positions: Option<Vec<usize>>,
    /// `None` if no subscriber would miss it.
    pub(super) published_at: Option<Duration>,
    pub(super) is_question: bool,
    /// Whether it has messages of a journal whose keyspace has placement `range`.
    pub(super) is_of_range: bool,
}

impl Queued {
    fn weight(&self) -> usize {
        size_of::<Self>() + self.item.len()
    }
}

#[derive(Debug)]
pub(super) struct Stream {
    node: NodeId,
    pub(super) actor: ActorId,
    pub(super) is_up: bool,
    /// When it went down, unless this node has been without a majority since.
    pub(super) down_at: Option<Duration>,
    /// The number of the first queued item.
    pub(super) first: u64,
    queue: VecDeque<Queued>,
    bytes: usize,
    /// When the newest dropped message was published, until the peer knows of the gap.
    dropped: Option<Duration>,
    /// The first number of the last frame that reported a gap, until the peer responds to that.
    reported_gap: Option<u64>,
    /// The number of the last item with messages of a range.
    last_of_range: Option<u64>,
    /// Set while a frame is in flight.
    pub(super) resend_at: Option<Duration>,
    timeouts: u32,
    pub(super) filter: Filter,
}

impl Stream {
    pub(super) fn new(node: NodeId, actor: ActorId, first: u64, dropped: Option<Duration>) -> Self {
        Self {
            node,
            actor,
            is_up: false,
            down_at: None,
            first,
            queue: VecDeque::new(),
            bytes: 0,
            dropped,
            reported_gap: None,
            last_of_range: None,
            resend_at: None,
            timeouts: 0,
            filter: Filter::default(),
        }
    }

    /// Whether publishers wait for this peer.
    pub(super) fn is_awaited(&self) -> bool {
        self.is_up && self.timeouts < LATE_AFTER
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes > MAX_BYTES
    }

    /// The item with this number, until it is acknowledged or dropped.
    pub(super) fn get(&self, number: u64) -> Option<&Queued> {
        self.queue.get(number.checked_sub(self.first)?.try_into().ok()?)
    }

    pub(super) fn push(&mut self, queued: Queued) {
        if queued.is_of_range {
            self.last_of_range = Some(self.first + self.queue.len() as u64);
        }
        self.bytes += queued.weight();
        self.queue.push_back(queued);
    }

    /// Whether a journal has gone on without this peer. The next message about the same keys may
    /// come from another journal's leader, and arrive first.
    pub(super) fn may_be_overtaken(&self) -> bool {
        !self.is_awaited() && self.last_of_range.is_some_and(|number| number >= self.first)
    }

    /// Drops all items, and skips a number. So the peer sees a gap even if it gets those in flight.
    pub(super) fn force_gap(&mut self) {
        self.dropped = self.remove(self.queue.len()).max(self.dropped);
        self.first += 1;
    }

    /// Drops the items that cannot be kept, and sends a frame if one is due.
    pub(super) fn advance(&mut self, cx: &mut Context) {
        let is_overdue = self.resend_at.take_if(|at| *at <= cx.now().elapsed).is_some();
        self.timeouts = self.timeouts.saturating_add(is_overdue.into());
        if is_overdue && cx.mutants().broadcast == Some(BroadcastMutant::NoResend) {
            self.remove(self.queue.len());
        }
        if !self.is_up || self.timeouts >= DROP_AFTER || !self.is_awaited() && self.is_full() {
            self.dropped = self.remove(self.queue.len()).max(self.dropped);
        }
        if !self.is_up {
            self.resend_at = None;
            self.timeouts = 0;
            // The peer may forget this process, and then no longer update the filter.
            self.filter.discard();
        } else if self.resend_at.is_none()
            && (is_overdue || !self.queue.is_empty() || self.dropped.is_some())
        {
            // Copies would fill the connection to a paused peer.
            let room = if is_overdue && !self.is_awaited() { 0 } else { FRAME_BYTES };
            self.resend_at = Some(self.send(cx, room));
        } else if self.filter.is_report_due {
            // No item waits for this frame. If it is lost, the peer asks again.
            self.send(cx, 0);
        }
    }

    pub(super) fn acknowledge(&mut self, next: u64) {
        let has_seen_gap = self.reported_gap.take_if(|first| next >= *first).is_some();
        let Some(count) = next.checked_sub(self.first) else {
            // More was dropped while that frame travelled. Unless publishers wait for the peer
            // again, all its responses to a busy stream would be outdated like this one.
            if has_seen_gap {
                self.timeouts = 0;
                self.resend_at = None;
            }
            return;
        };
        let has_progress = count > 0 || self.queue.is_empty();
        if has_progress {
            self.timeouts = 0;
        }
        // A duplicate must not start a second frame.
        if self.dropped.take().is_some() || has_progress || !self.is_awaited() {
            self.remove(self.queue.len().min(count as usize));
            self.resend_at = None;
        }
    }

    /// Returns when the newest of the removed messages was published.
    fn remove(&mut self, count: usize) -> Option<Duration> {
        self.first += count as u64;
        let removed = self.queue.drain(..count).inspect(|queued| self.bytes -= queued.weight());
        removed.filter_map(|queued| queued.published_at).max()
    }

    /// Returns when the response is overdue.
    fn send(&mut self, cx: &mut Context, mut room: usize) -> Duration {
        let now = cx.now().elapsed;
        let fitting = self.queue.iter().take_while(|queued| {
            // An answer may be large.
            let left = if queued.is_question { 0 } else { room.saturating_sub(queued.weight()) };
            core::mem::replace(&mut room, left) > 0
        });
        let frame = Frame {
            sender: cx.config().actor.0,
            receiver: self.actor.0,
            first: self.first,
            items: fitting.map(|queued| queued.item.clone()).collect(),
            dropped_ago_us: self.dropped.map(|at| now.saturating_sub(at).as_micros() as u64),
            filter: self.filter.report(now),
        };
        self.reported_gap = self.dropped.map(|_| self.first);
        let packed = Bytes::from(frame.encode_to_vec());
        let transfer = Duration::from_millis((packed.len() / BYTES_PER_MS) as u64);
        cx.ask(self.node, RowVersion::default(), Duration::MAX, Body::Broadcast { packed });
        now + RESEND_AFTER + cx.view().round_trip(self.node) + transfer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_peer_is_awaited_again_although_more_was_dropped_since_its_frame() {
        let mut stream = Stream::new(NodeId(1), ActorId(1), 10, Some(Duration::ZERO));
        stream.is_up = true;
        stream.timeouts = DROP_AFTER;
        stream.reported_gap = Some(stream.first);
        stream.force_gap();

        stream.acknowledge(9);
        assert!(!stream.is_awaited(), "that response is older than the gap");
        stream.acknowledge(10);
        assert!(stream.is_awaited());
        assert!(stream.dropped.is_some(), "the peer has yet to learn of the second gap");
    }
}
