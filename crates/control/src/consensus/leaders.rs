//! Keeps the first replicas even. That is usually part of the decision which makes them uneven, so
//! that a finished rebalancing has its final leaders.

use std::sync::Arc;

use kvorum_cluster::{Cluster, Layout};
use kvorum_record::{NodeId, RowVersion};

use crate::topology::Topology;

/// Notices uneven leaders that no decision has evened out, such as after a change of `--shards`.
#[derive(Debug, Default)]
pub(super) struct LeaderCheck {
    /// What the verdict is based on.
    layout: Option<Arc<Layout>>,
    shards: Vec<u16>,
    is_uneven: bool,
}

impl LeaderCheck {
    pub(super) fn is_due(&mut self, topo: Topology<'_>, current: &Cluster) -> bool {
        // Nodes that guessed a member's shards would undo each other's changes.
        let shards = current.members().iter().map(|member| topo.members.shards(member.id));
        let Some(shards) = shards.collect::<Option<Vec<_>>>() else { return false };
        if !may_reorder(current) {
            return false;
        }
        let address = |layout: &Option<Arc<Layout>>| layout.as_ref().map(Arc::as_ptr);
        if address(&self.layout) != address(&current.layout) || self.shards != shards {
            let is_uneven = next_state(topo, current).is_some();
            *self = Self { layout: current.layout.clone(), shards, is_uneven };
        }
        self.is_uneven
    }
}

/// The next version, if its only change would be even leaders.
pub(super) fn next_state(topo: Topology<'_>, current: &Cluster) -> Option<Cluster> {
    evened(topo, &current.at(current.version.next()))
}

/// Evens out the leaders of a proposal that may have upset them.
pub(super) fn keep_even(topo: Topology<'_>, next: Cluster) -> Cluster {
    let Some(layout) = &next.layout else { return next };
    let is_unaffected = topo.layout().is_some_and(|before| {
        before.epoch() == layout.epoch() && before.leading_centre() == layout.leading_centre()
    });
    if is_unaffected && topo.current().is_some_and(|current| current.protocol == next.protocol) {
        return next;
    }
    evened(topo, &next).unwrap_or(next)
}

fn may_reorder(state: &Cluster) -> bool {
    !state.is_outdated() && state.catalog.conversion().is_none()
}

fn evened(topo: Topology<'_>, next: &Cluster) -> Option<Cluster> {
    let layout = next.layout.as_ref()?;
    let shards = |id: &NodeId| topo.members.presumed_shards(*id);
    let layout = match topo.layout() {
        None => layout.with_even_leaders(shards, layout.epoch(), RowVersion::default())?,
        Some(before) if may_reorder(next) => {
            layout.with_even_leaders(shards, before.epoch() + 1, RowVersion(next.version.number))?
        }
        Some(_) => return None,
    };
    Some(Cluster { layout: Some(Arc::new(layout)), ..next.clone() })
}
