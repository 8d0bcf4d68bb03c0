//! Adapts timeouts to slow links, and keeps replicas that are stopping or slow from leading.

use core::time::Duration;

use kvorum_cluster::Replica;
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::Env;
use super::probe::responds;
use crate::RequestError;
use crate::shard::context::Context;
use crate::shard::replica::clocks::{is_clock_confirmed, unconfirmed_clock};
use crate::shard::store::registers::{group, places};
use crate::strong::StrongMutant;

/// The time to add to a timeout that suits a LAN: one and a half measured round trips to `node`.
pub(super) fn allowance_for(cx: &Context, node: NodeId) -> Duration {
    if cx.omits(StrongMutant::FixedTimeouts) {
        return Duration::ZERO;
    }
    cx.view().conditions.round_trip(node) * 3 / 2
}

/// The largest [`allowance_for`] among a partition's replicas that are up.
pub(super) fn allowance(cx: &Context, partition: PartitionId) -> Duration {
    let up = cx.view().replicas(partition).filter(|replica| replica.up);
    up.map(|replica| allowance_for(cx, replica.id)).max().unwrap_or_default()
}

/// Whether a node is stopping, or its disk is stalled.
pub(super) fn is_impaired(cx: &Context, node: NodeId) -> bool {
    cx.view().is_impaired(node) && !cx.omits(StrongMutant::StalledDiskLeads)
}

/// Whether a node should not lead: it is impaired, or has long been much slower than the others,
/// and better replicas have a quorum. If they have none, a slow leader is better than no leader.
pub(super) fn is_bypassed(env: &Env<'_>, partition: PartitionId, node: NodeId) -> bool {
    let view = env.cx.view();
    let is_node_impaired = is_impaired(env.cx, node);
    if !is_node_impaired && !view.conditions.delays.contains_key(&node) {
        return false;
    }
    let is_better = |replica: &Replica| {
        responds(env, replica)
            && !is_impaired(env.cx, replica.id)
            && (is_node_impaired || view.conditions.is_much_slower(node, replica.id))
    };
    !env.cx.omits(StrongMutant::StalledDiskLeads)
        && group(view, partition).is_quorum(places(view, partition, is_better))
}

/// Returns an error if this replica must not replace the current leader: the leader responds, and
/// no quorum confirms this replica's clock, so it could not run commands with an expiry either.
pub(super) fn obstacle_to_deposing(env: &Env<'_>, partition: PartitionId) -> Option<RequestError> {
    let leader = env.cx.node_at(partition, env.store.register(partition)?.presumed_leader()?)?;
    let defers = leader.id != env.cx.me().node
        && leader.is_complete()
        && !is_clock_confirmed(env.cx, env.store, partition)
        && responds(env, &leader)
        && !is_impaired(env.cx, leader.id);
    defers.then(|| unconfirmed_clock(env.cx, partition))
}
