//! What the measured round trips and the disks of its replicas mean for a partition.

use core::time::Duration;

use kvorum_ring::PartitionId;

use super::Env;
use super::probe::responds;
use crate::shard::context::Context;
use crate::shard::replica::clocks::{is_clock_confirmed, unconfirmed_clock};
use crate::shard::store::registers::{group, places};
use crate::strong::StrongMutant;
use crate::{NodeId, Replica, RequestError};

/// What a timeout for a node's response needs on top of that for a LAN.
pub(super) fn allowance_for(cx: &Context, node: NodeId) -> Duration {
    if cx.omits(StrongMutant::FixedTimeouts) {
        return Duration::ZERO;
    }
    cx.view().conditions.round_trip(node) * 3 / 2
}

/// The same for the responses of all replicas.
pub(super) fn allowance(cx: &Context, partition: PartitionId) -> Duration {
    let up = cx.view().replicas(partition).filter(|replica| replica.up);
    up.map(|replica| allowance_for(cx, replica.id)).max().unwrap_or_default()
}

pub(super) fn is_stalled(cx: &Context, node: NodeId) -> bool {
    cx.view().conditions.stalled_disks.contains(&node) && !cx.omits(StrongMutant::StalledDiskLeads)
}

/// Whether a node's disk is stalled, and there is a quorum without such disks. If there is
/// none, a slow leader is better than no leader.
pub(super) fn is_bypassed(env: &Env<'_>, partition: PartitionId, node: NodeId) -> bool {
    let is_intact = |replica: &Replica| responds(env, replica) && !is_stalled(env.cx, replica.id);
    is_stalled(env.cx, node)
        && group(env.cx.view(), partition).is_quorum(places(env.cx.view(), partition, is_intact))
}

/// Why this replica must not depose a leader that responds, if its own clock is no better.
pub(super) fn obstacle_to_deposing(env: &Env<'_>, partition: PartitionId) -> Option<RequestError> {
    let leader = env.cx.node_at(partition, env.store.register(partition)?.presumed_leader()?)?;
    let defers = leader.id != env.cx.me().node
        && leader.is_complete()
        && !is_clock_confirmed(env.cx, env.store, partition)
        && responds(env, &leader)
        && !is_stalled(env.cx, leader.id);
    defers.then(|| unconfirmed_clock(env.cx, partition))
}
