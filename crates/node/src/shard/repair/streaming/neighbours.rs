//! Lets a partition cross to this data centre once, although several replicas here stream it. The
//! first of them in the replica set goes ahead, and the others wait until it is complete.
//!
//! This only delays streams. Each still reads every replica, and takes its floors from those that
//! are complete when it begins.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_cluster::Replica;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use crate::shard::context::Context;

/// How long a neighbour may finish no partition before this node stops waiting for it.
const PATIENCE: Duration = Duration::from_secs(30);

/// The progress of the other recovering nodes in this data centre.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    progress: BTreeMap<NodeId, Progress>,
}

#[derive(Clone, Copy, Debug)]
struct Progress {
    /// The partitions that the node is still recovering.
    left: usize,
    changed_at: Duration,
}

impl Neighbours {
    /// Follows the view.
    pub(super) fn observe(&mut self, cx: &Context) {
        let view = cx.view();
        let mut left: BTreeMap<NodeId, usize> = BTreeMap::new();
        for partition in view.layout.iter().flat_map(|layout| layout.all_partitions()) {
            for replica in view.replicas(partition) {
                if replica.silent && replica.centre == view.local_centre() {
                    *left.entry(replica.id).or_default() += 1;
                }
            }
        }
        let progress = |(node, left): (NodeId, usize)| {
            let unchanged = self.progress.get(&node).filter(|before| before.left == left);
            (node, unchanged.copied().unwrap_or(Progress { left, changed_at: cx.now().elapsed }))
        };
        self.progress = left.into_iter().map(progress).collect();
    }

    /// Whether a neighbour should fetch the partition from another data centre before this node.
    pub(super) fn go_first(&self, cx: &Context, partition: PartitionId) -> bool {
        let view = cx.view();
        let is_near = |replica: &Replica| replica.centre == view.local_centre();
        let mut complete = view.replicas(partition).filter(Replica::is_complete);
        if complete.clone().next().is_none() || complete.any(|replica| is_near(&replica)) {
            return false;
        }
        // A replica waits only for earlier ones, so there is no cycle.
        let earlier = view.replicas(partition).take_while(|replica| replica.id != cx.me().node);
        earlier.filter(|replica| replica.up && is_near(replica)).any(|neighbour| {
            let progress = self.progress.get(&neighbour.id);
            progress.is_some_and(|progress| cx.now().elapsed < progress.changed_at + PATIENCE)
        })
    }
}
