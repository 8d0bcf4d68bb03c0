//! Adopts new cluster views and handles replica set changes.
//!
//! A replica may acknowledge a write, lose its disk, and resync before the other replicas have that
//! write. Only the last replica to acknowledge would then hold it. The cluster therefore agrees on
//! a new replica set version, and acknowledgements from different versions are never counted
//! together:
//!
//! - A request carries its sender's version. A receiver with a newer version ignores the request
//!   and responds with `RowChanged`. A receiver with an older one parks it until it learns of the
//!   change.
//! - A write that has waited for its base record is checked again before it is stored.
//! - A coordinator that learns of a change restarts the count with the same record.

use core::time::Duration;
use std::sync::Arc;

use super::common::Requester;
use super::store::overlay::Merged;
use super::{Common, NodeId, Report, Shard, View, partition_of_message};
use crate::strong::StrongMutant;
use crate::{Failure, FailureKind, Message, PeerShard, RowVersion};
use kvorum_ring::PartitionId;

/// Limits on parked requests: their number, total size and waiting time.
const MAX_PARKED: usize = 1024;
const MAX_PARKED_BYTES: usize = 8 << 20;
const PARK_TIMEOUT: Duration = Duration::from_secs(5);
/// Minimum interval between reports of a newer version to the control plane.
const REPORT_INTERVAL: Duration = Duration::from_millis(50);

/// A request parked because its sender has a newer replica set version.
#[derive(Debug)]
pub(super) struct Parked {
    from: PeerShard,
    /// The recipient of the response.
    coordinator: PeerShard,
    row: RowVersion,
    until: Duration,
    message: Message,
}

impl Shard {
    /// Adopts a view for all new operations. Requests to nodes that are now down fail, and
    /// operations whose replica set has changed restart.
    pub(super) fn adopt(&mut self, view: Arc<View>) {
        let before = core::mem::replace(&mut self.common.view, Arc::clone(&view));
        self.common.peers.retain_members(&view);
        self.common.adopt_gc_view();
        self.common.adopt_strong_view();
        if !before.has_same_layout(&view) {
            self.common.adopt_strong_layout();
        }
        let has_new_ids = !before.catalog.storage_ids().eq(view.catalog.storage_ids());
        if has_new_ids {
            self.leave_retired_ids(&before.catalog);
        }
        let members = view.members.keys();
        for node in members.filter(|id| before.is_up(**id) && !view.is_up(**id)) {
            self.peer_lost(*node);
        }
        if !before.has_same_layout(&view) {
            let partitions = before.layout.iter().flat_map(|layout| layout.partitions().iter());
            let was_dropped = |it: &PartitionId| before.holds(*it) && !view.holds(*it);
            for partition in partitions.filter(was_dropped) {
                let actor = self.common.clock.draw();
                self.common.left.insert(partition, actor);
            }
            for op in self.ops.iter_mut().map(|(op, _)| op).collect::<Vec<_>>() {
                self.dispatch(op, |it, common| it.on_layout_change(common));
            }
        }
        if has_new_ids || !before.has_same_layout(&view) {
            for Parked { from, row, until, message, .. } in core::mem::take(&mut self.parked) {
                if until > self.common.now.elapsed {
                    self.peer(from, row, until, message);
                }
            }
        }
        if self.is_started {
            self.adopt_in_background();
        }
    }

    /// Applies the view to background work. Requires the store to be open.
    pub(super) fn adopt_in_background(&mut self) {
        self.hints.recover(&mut self.common);
        self.hints.adopt_view(&mut self.common);
        self.collector.wake(&self.common);
        if self.common.view.catalog.has_strong() {
            self.common.load_all_marks();
        }
        if self.repair.adopt(&mut self.common) {
            let is_step =
                |(op, pending): (_, &mut super::Pending)| pending.is_repair().then_some(op);
            // If there is none, the step has just ended and its outcome is queued.
            let step = self.ops.iter_mut().find_map(is_step);
            if let Some(op) = step {
                self.end(op);
                self.repair.on_step_aborted();
            }
        }
        self.repair.advance(&mut self.common);
    }

    /// Returns the request if its replica set version and storage id match this node's. Otherwise
    /// parks it or notifies `coordinator`.
    pub(super) fn check_replica_set_version(
        &mut self,
        (from, coordinator): (PeerShard, PeerShard),
        row: RowVersion,
        until: Duration,
        message: Message,
    ) -> Option<Message> {
        let common = &mut self.common;
        let partition = match &message {
            // The coordinator of a forwarded request uses its own view.
            Message::Forward { .. } => None,
            message => partition_of_message(message, &common.view),
        };
        let layout = common.view.layout.as_ref();
        let exists = |it: &PartitionId| layout.is_none_or(|all| all.partitions().contains(*it));
        let partition =
            partition.filter(|it| exists(it) && !common.strong.omits(StrongMutant::AnyRow));
        let mine = partition.map_or(row, |partition| common.view.row_version(partition));
        let order = row.cmp(&mine).then_with(|| common.compare_storage_id(&message));
        if order.is_eq() {
            return Some(message);
        }
        if order.is_lt() {
            common.send(coordinator, Message::RowChanged { op: message.op() });
            return None;
        }
        common.report_newer_replica_set(from.node);
        let bytes: usize = self.parked.iter().map(|parked| parked.message.weight()).sum();
        if self.parked.len() < MAX_PARKED && bytes + message.weight() <= MAX_PARKED_BYTES {
            let until = until.min(common.now.elapsed.saturating_add(PARK_TIMEOUT));
            let message = message.detached();
            self.parked.push(Parked { from, coordinator, row, until, message });
        } else {
            common.reject_parked(coordinator, &message);
        }
        None
    }

    /// The earliest deadline of a parked request.
    pub(super) fn next_parked_deadline(&self) -> Option<Duration> {
        self.parked.iter().map(|parked| parked.until).min()
    }

    /// Rejects the parked requests whose deadline has passed.
    pub(super) fn expire_parked_requests(&mut self) {
        let now = self.common.now.elapsed;
        for Parked { coordinator, message, .. } in self.parked.extract_if(.., |it| it.until <= now)
        {
            self.common.reject_parked(coordinator, &message);
        }
    }
}

impl Common {
    fn reject_parked(&mut self, coordinator: PeerShard, message: &Message) {
        let name = self.my_name();
        let why = format!("{name} has not received the latest cluster state yet; retry");
        let failure = Failure::new(FailureKind::Overloaded, why);
        self.send(coordinator, Message::Refused { op: message.op(), failure });
    }

    /// Reports that `node` has a newer replica set version. Rate-limited.
    pub(super) fn report_newer_replica_set(&mut self, node: NodeId) {
        let now = self.now.elapsed;
        if now >= self.newer_set_reported_at.saturating_add(REPORT_INTERVAL) {
            self.newer_set_reported_at = now;
            self.report(Report::RowChanged { known_by: node });
        }
    }

    /// Returns whether the replica set has changed since a waiting write arrived. If so, notifies
    /// its coordinator, and the write must not be stored.
    pub(super) fn reject_if_outdated(&mut self, then: &Merged, partition: PartitionId) -> bool {
        let Merged::Reply(Requester { shard, op, row: before }) = *then else { return false };
        let has_changed = self.view.row_version(partition) != before;
        if has_changed {
            self.send(shard, Message::RowChanged { op });
        }
        has_changed
    }
}
