//! The first step of pulls, on both sides: the source names its last sequence number, the *target*,
//! and sums up each partition.

use core::time::Duration;

use kvorum_merkle::Tree;
use kvorum_record::{KeyspaceId, NodeId, StoreSeq};
use kvorum_ring::PartitionId;

use super::steps::{Subject, finish};
use super::{Env, Outcome, Steps};
use crate::message::repair::{Summary, Targets, TreeNeed};
use crate::shard::context::{Context, NoResponse, Requester};
use crate::shard::operation::InFlight;
use crate::shard::replica::{self, Serving};
use crate::shard::store::backlog;
use crate::shard::store::cursors::Freshness;
use crate::{Body, LogSeq, Op, RepairMutant, ShardEffect};

const TIMEOUT: Duration = Duration::from_secs(10);

/// The partitions in one message. Both sides look at all of their trees in one go.
pub(super) fn max_partitions(cx: &Context) -> usize {
    (8192 / cx.view().catalog.keyspaces().len().max(1)).clamp(1, 1024)
}

/// The part of a peer's cursor or target that holds for this store.
pub(super) fn cap(cx: &Context, StoreSeq { opening, sequence }: StoreSeq) -> u64 {
    match cx.openings().map_or(0, |openings| openings.cap(opening, sequence)) {
        0 if cx.omits_repair(RepairMutant::TrustUnknownOpening) => sequence,
        1.. if cx.omits_repair(RepairMutant::NoCap) => sequence,
        capped => capped,
    }
}

#[derive(Debug)]
pub(super) struct AskTargets {
    op: Op,
    subject: Subject,
    node: NodeId,
    /// At least one.
    partitions: Vec<PartitionId>,
    need: TreeNeed,
    deadline: Duration,
    has_new_layout: bool,
}

impl AskTargets {
    pub(super) fn new(
        cx: &Context,
        subject: Subject,
        node: NodeId,
        partitions: Vec<PartitionId>,
        need: TreeNeed,
    ) -> Self {
        let deadline = cx.now().elapsed.saturating_add(TIMEOUT);
        Self { op: Op::UNNAMED, subject, node, partitions, need, deadline, has_new_layout: false }
    }

    fn end(&self, env: &mut Env<'_>, targets: Option<Targets>) {
        finish(env, self.subject, Outcome::Targets(targets));
    }
}

impl InFlight<Steps> for AskTargets {
    fn partition(&self) -> Option<PartitionId> {
        if let Subject::Partition(partition) = self.subject { Some(partition) } else { None }
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.has_new_layout = false;
        env.cx.wake_at(self.deadline, op);
        env.cx.emit(ShardEffect::ReadSequence { op });
        let cursor = |id| env.store.cursors().cursor(id, self.node).map(|cursor| cursor.merged);
        let cursors = self.partitions.iter().map(|id| (*id, cursor(*id))).collect();
        let row = env.cx.view().row_version(self.partitions[0]);
        env.cx.ask(self.node, row, self.deadline, Body::Targets { op, cursors, need: self.need });
    }

    fn waits_for(&self, node: NodeId) -> bool {
        self.node == node
    }

    fn on_layout_change(&mut self, _: &mut Env<'_>) {
        self.has_new_layout = true;
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, response: Body) {
        match response {
            _ if from != self.node => {}
            // The cursors in the request may no longer hold.
            _ if self.has_new_layout => env.cx.restart(),
            Body::TargetsReply { targets, .. } => self.end(env, Some(targets)),
            _ => self.end(env, None),
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, _: NodeId, _: NoResponse) {
        self.end(env, None);
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if env.cx.now().elapsed < self.deadline {
            return env.cx.wake_at(self.deadline, self.op);
        }
        env.cx.report_failed(self.node);
        self.end(env, None);
    }
}

/// Answers [`AskTargets`]. It need not wait for the log: the sums and the changed keyspaces include
/// the pending appends, and a fetch waits for them.
#[derive(Debug)]
pub(crate) struct ReplicaTargets {
    requester: Requester,
    cursors: Vec<(PartitionId, Option<StoreSeq>)>,
    need: TreeNeed,
    /// The appends that the target is certain to include.
    durable: LogSeq,
}

impl ReplicaTargets {
    pub(crate) fn new(
        requester: Requester,
        cursors: Vec<(PartitionId, Option<StoreSeq>)>,
        need: TreeNeed,
    ) -> Self {
        Self { requester, cursors, need, durable: LogSeq(0) }
    }

    fn summary(
        &self,
        env: &mut replica::Env<'_>,
        partition: PartitionId,
        cursor: Option<StoreSeq>,
    ) -> Summary {
        env.store.trees_mut().want(partition, self.need);
        // A cursor is ahead of the store if the machine was restored together with its memory.
        let since = cursor.map(|cursor| cap(env.cx, cursor));
        let since = since.filter(|since| *since <= env.store.sequence()).unwrap_or(0);
        let peer = self.requester.shard.node;
        let has_backlog = backlog::on_cursor(env.store, env.cx, (partition, peer), since);
        let freshness = env.store.cursors().freshness(partition);
        let catalog = &env.cx.view().catalog;
        let mut changed = env.store.changes_mut().since(catalog, partition, since, self.durable);
        let start = env.cx.openings().map_or(0, |openings| openings.start().sequence);
        let trees = env.store.trees();
        if since == 0 {
            changed.clear();
        } else if since < start && !env.cx.omits_repair(RepairMutant::IdleAfterStart) {
            let has_data =
                |id: &KeyspaceId| !trees.tree((*id, partition)).is_some_and(Tree::is_empty);
            changed = catalog.storage_ids().filter(has_data).collect();
        }
        let sum = trees.sum(partition);
        Summary {
            partition,
            row: env.cx.view().row_version(partition),
            is_complete: env.cx.is_complete(partition, env.cx.me().node),
            awaits_trees: sum.is_none() && !env.store.has_trees(env.cx, partition),
            awaits_remote: env.cx.uses_cursors() && freshness == Freshness::AwaitsRemote,
            has_backlog,
            sum,
            since,
            changed,
        }
    }
}

impl InFlight<Serving> for ReplicaTargets {
    fn on_start(&mut self, env: &mut replica::Env<'_>, op: Op) {
        if !env.cx.uses_cursors() {
            return self.on_sequence(env);
        }
        env.store.cursors_mut().set_puller(self.requester.shard.node, true);
        self.durable = env.store.log().durable();
        env.cx.emit(ShardEffect::ReadSequence { op });
    }

    fn on_sequence(&mut self, env: &mut replica::Env<'_>) {
        self.cursors.retain(|(partition, _)| env.cx.owns(*partition) && env.cx.holds(*partition));
        self.cursors.truncate(max_partitions(env.cx));
        let summaries = self.cursors.iter().map(|(id, cursor)| self.summary(env, *id, *cursor));
        let partitions = summaries.collect();
        let sequence = env.store.sequence();
        let target = env.cx.openings().map(|openings| StoreSeq { sequence, ..openings.start() });
        let targets = Targets { target, schema: env.cx.view().catalog.version(), partitions };
        env.cx.send(self.requester.shard, Body::TargetsReply { op: self.requester.op, targets });
        env.cx.end();
    }
}
