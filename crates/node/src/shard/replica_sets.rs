//! A new view of the cluster, and partitions whose row it changes.
//!
//! A replica that has lost its disk may have answered for a write before that, and fetches what
//! others hold before they have that write: then nobody would hold it but the last to answer. So
//! the cluster agrees that the row has changed, and no answer counts that was given before beside
//! one that was given after:
//!
//! - A request names the version of the row that its sender goes by. Who goes by a newer one does
//!   nothing and says so; who goes by an older one waits until it has learned of the change.
//! - A write that waits for its stored record is looked at once more before it is stored.
//! - Whoever coordinates and learns of a change begins to count anew, with the same record.

use core::time::Duration;
use std::sync::Arc;

use super::common::Asker;
use super::store::overlay::Merged;
use super::{Common, NodeId, Report, Shard, View, partition_of_message};
use crate::{Failure, FailureKind, Message, PeerShard, RowVersion};
use kvorum_ring::PartitionId;

/// How many requests may wait until this node has learned of a change, of how many bytes, and for
/// how long.
const MOST_EARLY: usize = 1024;
const MOST_EARLY_BYTES: usize = 8 << 20;
const PATIENCE: Duration = Duration::from_secs(5);
/// How often the control part is told that there is one.
const TELL_EVERY: Duration = Duration::from_millis(50);

/// A request of a node that knows a newer row.
#[derive(Debug)]
pub(super) struct Early {
    from: PeerShard,
    /// Who waits for the answer.
    coordinator: PeerShard,
    row: RowVersion,
    until: Duration,
    message: Message,
}

impl Shard {
    /// A new view holds for what begins from now on; what waits for a node that it says is gone
    /// waits no longer, and what counts answers under a row that has changed begins anew.
    pub(super) fn adopt(&mut self, view: Arc<View>) {
        let before = core::mem::replace(&mut self.common.view, Arc::clone(&view));
        self.common.peers.retain_members(&view);
        let members = view.members.keys();
        for node in members.filter(|id| before.is_up(**id) && !view.is_up(**id)) {
            self.peer_lost(*node);
        }
        if !before.has_same_layout(&view) {
            let partitions = before.layout.iter().flat_map(|layout| layout.partitions().iter());
            let is_left = |it: &PartitionId| before.holds(*it) && !view.holds(*it);
            for partition in partitions.filter(is_left) {
                let actor = self.common.clock.draw();
                self.common.left.insert(partition, actor);
            }
            for op in self.ops.iter_mut().map(|(op, _)| op).collect::<Vec<_>>() {
                self.tell(op, |it, common| it.row_may_have_changed(common));
            }
            for Early { from, row, until, message, .. } in core::mem::take(&mut self.early) {
                if until > self.common.now.elapsed {
                    self.peer(from, row, until, message);
                }
            }
        }
        if self.is_started {
            self.adopt_in_background();
        }
    }

    /// What a view begins or ends besides requests, once the store is open.
    pub(super) fn adopt_in_background(&mut self) {
        self.hints.recover(&mut self.common);
        self.hints.adopt_view(&mut self.common);
        if self.repair.adopt(&mut self.common) {
            let is_step =
                |(op, pending): (_, &mut super::Pending)| pending.is_repair().then_some(op);
            // If there is none, it has just ended, and what came of it is about to be told.
            let step = self.ops.iter_mut().find_map(is_step);
            if let Some(op) = step {
                self.end(op);
                self.repair.step_is_ended();
            }
        }
        self.repair.go_on(&mut self.common);
    }

    /// Gives back a request if its sender goes by the row that this node knows. `coordinator` is
    /// who hears otherwise.
    pub(super) fn under_same_row(
        &mut self,
        (from, coordinator): (PeerShard, PeerShard),
        row: RowVersion,
        until: Duration,
        message: Message,
    ) -> Option<Message> {
        let common = &mut self.common;
        let partition = match &message {
            // Who carries it out goes by what it knows itself.
            Message::Forward { .. } => None,
            message => partition_of_message(message, &common.view),
        };
        let layout = common.view.layout.as_ref();
        let exists = |it: &PartitionId| layout.is_none_or(|all| all.partitions().contains(*it));
        let partition = partition.filter(exists);
        let mine = partition.map_or(row, |partition| common.view.row_version(partition));
        if row == mine {
            return Some(message);
        }
        if row < mine {
            common.send(coordinator, Message::RowChanged { op: message.op() });
            return None;
        }
        common.heard_of_newer_row(from.node);
        let bytes: usize = self.early.iter().map(|early| early.message.weight()).sum();
        if self.early.len() < MOST_EARLY && bytes + message.weight() <= MOST_EARLY_BYTES {
            let until = until.min(common.now.elapsed.saturating_add(PATIENCE));
            let message = message.detached();
            self.early.push(Early { from, coordinator, row, until, message });
        } else {
            common.refuse_early(coordinator, &message);
        }
        None
    }

    /// When this node should have learned of the change at the latest that others know.
    pub(super) fn early_until(&self) -> Option<Duration> {
        self.early.iter().map(|early| early.until).min()
    }

    /// Refuses what has waited too long for that.
    pub(super) fn refuse_late_early(&mut self) {
        let now = self.common.now.elapsed;
        for Early { coordinator, message, .. } in self.early.extract_if(.., |it| it.until <= now) {
            self.common.refuse_early(coordinator, &message);
        }
    }
}

impl Common {
    fn refuse_early(&mut self, coordinator: PeerShard, message: &Message) {
        let name = self.my_name();
        let why = format!("{name} has not heard yet what the cluster has agreed on; retry");
        let failure = Failure::new(FailureKind::Overloaded, why);
        self.send(coordinator, Message::Refused { op: message.op(), failure });
    }

    /// A node knows a newer row than this one.
    pub(super) fn heard_of_newer_row(&mut self, node: NodeId) {
        let now = self.now.elapsed;
        if now >= self.row_told.saturating_add(TELL_EVERY) {
            self.row_told = now;
            self.report(Report::RowChanged { known_by: node });
        }
    }

    /// Who waits for something to be stored and came under a row that has changed since: it is told
    /// so instead, and nothing is stored.
    pub(super) fn came_before_change(&mut self, then: &Merged, partition: PartitionId) -> bool {
        let Merged::Answer(Asker { shard, op, row: before }) = *then else { return false };
        let has_changed = self.view.row_version(partition) != before;
        if has_changed {
            self.send(shard, Message::RowChanged { op });
        }
        has_changed
    }
}
