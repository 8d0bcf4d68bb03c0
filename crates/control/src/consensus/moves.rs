//! Keeps this node's moves going while some of them wait for a member that is down. The layout
//! knows nothing about liveness, so the waiting moves would otherwise take all of a node's places.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{Cluster, ClusterVersion};
use kvorum_record::{NodeId, RowVersion};

use crate::topology::Topology;

/// Notices moves that could start. The verdict is kept, because it is asked for after every input.
#[derive(Debug, Default)]
pub(super) struct MoveCheck {
    /// What the verdict is based on.
    version: ClusterVersion,
    down: BTreeSet<NodeId>,
    is_due: bool,
}

impl MoveCheck {
    pub(super) fn is_due(&mut self, topo: Topology<'_>, current: &Cluster) -> bool {
        let down = topo.down_members();
        if self.version != current.version || self.down != down {
            let is_due = next_state(topo, current).is_some();
            *self = Self { version: current.version, down, is_due };
        }
        self.is_due
    }
}

/// The next version, which starts further moves of this node.
pub(super) fn next_state(topo: Topology<'_>, current: &Cluster) -> Option<Cluster> {
    let down = topo.down_members();
    let layout = current.layout.as_ref().filter(|layout| !down.is_empty() && layout.is_moving())?;
    let next = current.at(current.version.next());
    let layout = layout.with_moves_around(topo.me, &down, RowVersion(next.version.number))?;
    Some(Cluster { layout: Some(Arc::new(layout)), ..next })
}
