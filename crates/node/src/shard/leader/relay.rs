//! Sends a large proposal to each other data centre once, where one replica passes it on. Every
//! replica checks and answers it as if it had come directly, so a relay can only delay or lose it.

use core::time::Duration;
use std::collections::BTreeMap;

use kvorum_record::{NodeId, PeerShard, RowVersion};
use kvorum_register::Places;
use kvorum_ring::PartitionId;

use super::Env;
use super::probe::responds;
use crate::Body;
use crate::shard::context::Context;

/// A smaller proposal is not relayed: it is cheaper to send it in a batch with other messages.
const MIN_BYTES: usize = 512;

/// Sends a proposal through a relay in each other data centre that has several replicas. Returns
/// the replicas that it should reach that way; the caller sends to the rest directly. Use this only
/// for the first attempt, so that a repeat bypasses a relay that has failed.
pub(super) fn send(env: &mut Env<'_>, partition: PartitionId, proposal: &Body) -> Places {
    let view = env.cx.view();
    let mut reached = Places::EMPTY;
    if proposal.weight() < MIN_BYTES || !env.cx.is_batching() {
        return reached;
    }
    let mut centres: BTreeMap<u8, Vec<_>> = BTreeMap::new();
    for (place, replica) in (0..).zip(view.replicas(partition)) {
        if replica.centre != view.local_centre() && responds(env, &replica) {
            centres.entry(replica.centre).or_default().push((place, replica.id));
        }
    }
    let row = view.row_version(partition);
    for replicas in centres.into_values().filter(|replicas| replicas.len() > 1) {
        let (places, mut to): (Vec<_>, Vec<_>) = replicas.into_iter().unzip();
        let relay = to.remove(0);
        let request = Box::new(proposal.clone());
        let message = Body::StrongRelay { leader: env.cx.me(), to, request };
        env.cx.ask(relay, row, Duration::MAX, message);
        reached = reached | Places::from_iter(places);
    }
    reached
}

/// On the relay: forwards a proposal to the other replicas of its data centre. It is sent with
/// `row`, the leader's version of the replica set, even if this node has another version.
pub(crate) fn pass_on(
    cx: &mut Context,
    leader: PeerShard,
    row: RowVersion,
    to: &[NodeId],
    request: &Body,
) {
    for &node in to {
        if node != cx.me().node && cx.view().is_up(node) {
            let request = Box::new(request.clone());
            cx.ask(node, row, Duration::MAX, Body::StrongRelay { leader, to: Vec::new(), request });
        }
    }
}
