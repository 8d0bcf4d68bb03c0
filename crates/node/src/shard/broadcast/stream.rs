//! The items that one process has yet to acknowledge. One frame is in flight, and those that
//! arrive meanwhile share the next.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message;

use super::format::{FRAME_BYTES, Frame};
use crate::broadcast::BroadcastMutant;
use crate::shard::context::Context;
use crate::{ActorId, Body, NodeId, RowVersion};

const RESEND_AFTER: Duration = Duration::from_millis(200);
/// A large frame gets more time, at this rate.
const BYTES_PER_MS: usize = 32 << 10;
/// After this many consecutive timeouts, publishers stop waiting for the peer. Unlike a time, their
/// number does not grow while this node is paused.
const LATE_AFTER: u32 = 5;
/// Beyond either of these, a late peer's items are dropped.
const DROP_AFTER: u32 = 50;
const MAX_BYTES: usize = 16 << 20;

#[derive(Clone, Debug)]
pub(super) struct Queued {
    pub(super) item: Bytes,
    /// `None` if no subscriber would miss it.
    pub(super) published_at: Option<Duration>,
    pub(super) is_question: bool,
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
    /// Set while a frame is in flight.
    pub(super) resend_at: Option<Duration>,
    timeouts: u32,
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
            resend_at: None,
            timeouts: 0,
        }
    }

    /// Whether publishers wait for this peer.
    pub(super) fn is_awaited(&self) -> bool {
        self.is_up && self.timeouts < LATE_AFTER
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes > MAX_BYTES
    }

    pub(super) fn push(&mut self, queued: Queued) {
        self.bytes += queued.weight();
        self.queue.push_back(queued);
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
        } else if self.resend_at.is_none()
            && (is_overdue || !self.queue.is_empty() || self.dropped.is_some())
        {
            // Copies would fill the connection to a paused peer.
            self.send(cx, if is_overdue && !self.is_awaited() { 0 } else { FRAME_BYTES });
        }
    }

    pub(super) fn acknowledge(&mut self, next: u64) {
        let Some(count) = next.checked_sub(self.first) else { return };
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

    fn send(&mut self, cx: &mut Context, mut room: usize) {
        let now = cx.now().elapsed;
        let fitting = self.queue.iter().take_while(|queued| {
            // An answer may be large.
            let left = if queued.is_question { 0 } else { room.saturating_sub(queued.weight()) };
            core::mem::replace(&mut room, left) > 0
        });
        let frame = Frame {
            sender: cx.options().config.actor.0,
            receiver: self.actor.0,
            first: self.first,
            items: fitting.map(|queued| queued.item.clone()).collect(),
            dropped_ago_us: self.dropped.map(|at| now.saturating_sub(at).as_micros() as u64),
        };
        let packed = Bytes::from(frame.encode_to_vec());
        let transfer = Duration::from_millis((packed.len() / BYTES_PER_MS) as u64);
        self.resend_at = Some(now + RESEND_AFTER + cx.view().round_trip(self.node) + transfer);
        cx.ask(self.node, RowVersion::default(), Duration::MAX, Body::Broadcast { packed });
    }
}
