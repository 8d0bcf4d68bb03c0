//! Confirms a truncation without waiting for gossip rounds, because its client waits until every
//! live member has applied it. The node that proposed it sends the new state to all members, and
//! each of them responds with a gossip exchange, which carries its version.

use std::sync::Arc;

use kvorum_cluster::{Address, Cluster};
use kvorum_gossip::State;

use crate::ControlBody;
use crate::context::Context;
use crate::membership::Membership;

/// Handles a state that has replaced `before`. Returns the address to gossip with, if any.
pub(super) fn on_adopted(
    before: &Cluster,
    cluster: &Arc<Cluster>,
    members: &Membership,
    cx: &mut Context,
) -> Option<Address> {
    let has_truncated = before.catalog.storage_counter() != cluster.catalog.storage_counter();
    let proposer = cluster.changes.last().filter(|_| has_truncated)?.node;
    if proposer != members.me() {
        return members.address_of(proposer);
    }
    for (member, _) in members.iter() {
        // The voters have already received the decision.
        let is_voter = before.voters.iter().any(|voter| voter.node == *member.id());
        if member.state() == State::Up && !is_voter && *member.id() != proposer {
            cx.send(Address::clone(member.address()), ControlBody::Cluster(Arc::clone(cluster)));
        }
    }
    None
}
