//! What the operator and the control plane do: restarts, disks, views and moves.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{GcTimes, KeyspaceChange, Layout, LayoutChange, View};
use kvorum_record::{NodeId, Record, RowVersion, StoredKey};

use super::{A, Cluster, NODES, Node, ViewSpec, ms};
use crate::shard::ShardInput;

/// The grace period of garbage collection. Checkpoints are half of it apart.
pub(in super::super) const GRACE: Duration = Duration::from_secs(10);

impl Cluster {
    /// Gives one node the current view. It keeps its times for garbage collection.
    pub(in super::super) fn publish_to(&mut self, me: u64) {
        self.publish_with(me, self.at(me).shard.view().gc());
    }

    fn publish_with(&mut self, me: u64, gc: Option<GcTimes>) {
        let view = View::clone(&ViewSpec { me, ..self.spec.clone() }.view());
        let mut view = view.with_fitness(self.at(me).fitness).with_gc(gc);
        view.conditions = self.conditions.clone();
        self.handle(me, ShardInput::View(Arc::new(view)));
    }

    /// Gives all nodes the current view.
    pub(in super::super) fn publish(&mut self) {
        NODES.into_iter().for_each(|node| self.publish_to(node));
    }

    /// Switches garbage collection and checkpoints on, and runs while the horizon follows the time.
    pub(in super::super) fn collect_for(&mut self, span: Duration) {
        for _ in 0..span.as_secs() {
            let slowest_ms = NODES.map(|node| self.now(node).unix_ms).into_iter().min().unwrap();
            let horizon_ms = slowest_ms - kvorum_cluster::millis(GRACE);
            for node in NODES {
                self.publish_with(node, Some(GcTimes::new(GRACE, horizon_ms, horizon_ms)));
            }
            self.wait(ms(1000));
        }
    }

    /// Ends a process. Its connections break, but gossip still has it as up.
    pub(in super::super) fn kill(&mut self, node: u64) {
        self.node(node).is_dead = true;
        NODES.into_iter().for_each(|other| self.handle(other, ShardInput::PeerLost(NodeId(node))));
    }

    /// Starts a new process on the node's durable records, with garbage collection off.
    pub(in super::super) fn restart(&mut self, me: u64) {
        if !self.at(me).is_dead {
            self.kill(me);
        }
        let fresh = Node::new(self.process(me));
        let Node { disk, skew_ms, .. } = core::mem::replace(self.node(me), fresh);
        (self.node(me).disk, self.node(me).skew_ms) = (disk, skew_ms);
        self.handle(me, ShardInput::Started);
    }

    /// Restarts a node on another disk. It is recovering until [`Self::finish_streaming`].
    pub(in super::super) fn swap_disk(&mut self, node: u64, disk: BTreeMap<StoredKey, Record>) {
        self.kill(node);
        self.node(node).disk = disk;
        self.change_layout(|layout, row| layout.with_lost(NodeId(node), row));
        self.restart(node);
    }

    /// Starts to move the replica of `old` to `new`, until [`Self::finish_streaming`].
    pub(in super::super) fn start_move(&mut self, old: u64, new: u64) {
        self.change_layout(|layout, row| {
            let mut new = layout.members()[(new - A) as usize].clone();
            new.weight = 1;
            let change = LayoutChange::Replace { old: NodeId(old), is_lost: false, new };
            layout.changed(&change, row).unwrap()
        });
    }

    /// Whether a recovering or pending replica has streamed the partition.
    pub(in super::super) fn has_streamed(&self, node: u64) -> bool {
        self.at(node).filled == Some(self.spec.row)
    }

    /// Waits until a node has streamed the partition, and makes it a complete replica.
    pub(in super::super) fn finish_streaming(&mut self, node: u64) {
        assert!(self.run_until(ms(60_000), |it| it.has_streamed(node)), "streaming is stuck");
        self.change_layout(|layout, row| {
            layout.with_filled(NodeId(node), &layout.to_fill(NodeId(node)).collect(), row)
        });
    }

    /// Publishes a layout under the next replica set version.
    pub(in super::super) fn change_layout(
        &mut self,
        change: impl FnOnce(&Layout, RowVersion) -> Layout,
    ) {
        let layout = self.spec.view().layout.clone().unwrap();
        self.spec.row.0 += 1;
        self.spec.layout = Some(Arc::new(change(&layout, self.spec.row)));
        self.publish();
    }

    /// Truncates `locks`.
    pub(in super::super) fn truncate(&mut self) {
        let change = KeyspaceChange::Truncate { names: vec!["locks".into()] };
        self.spec.catalog = Arc::new(self.spec.catalog.apply(&change).unwrap().0);
        self.publish();
    }

    /// Starts anti-entropy on a node, which pulls from the other replicas.
    pub(in super::super) fn repair(&mut self, node: u64) {
        self.processes += 1;
        self.handle(node, ShardInput::Repair { run: self.processes });
    }
}
