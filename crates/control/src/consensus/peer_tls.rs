//! When the cluster starts to require TLS between its nodes. No change ever lifts the requirement.
//!
//! A state without the requirement is *open*, unless it is outdated: members with credentials still
//! accept peers that have none, so that a key can be added node by node. A cluster that has
//! credentials from the start must therefore never pass through such a state. Its first state has
//! the requirement, and so does the one that ends an outdated state.

use kvorum_cluster::Cluster;

use crate::topology::Topology;

/// Whether the cluster is open, although all its members offer TLS.
pub(super) fn is_due(topo: Topology<'_>, current: &Cluster) -> bool {
    let offers_tls = |id| topo.members.offers_tls(id);
    current.is_open_to_peers()
        && current.members().iter().all(|member| offers_tls(member.id))
        && topo.staying().all(|(member, _)| offers_tls(*member.id()))
}

/// Adds the requirement to a proposal that would otherwise open a cluster that has credentials.
///
/// Without a state, or with an outdated one, a node with credentials hears only from nodes that
/// have them too. So if this node has any, all members do.
pub(super) fn keep_closed(topo: Topology<'_>, next: Cluster) -> Cluster {
    let was_open = topo.current().is_some_and(|current| current.is_open_to_peers());
    if next.is_open_to_peers() && !was_open && topo.members.offers_tls(topo.me) {
        next.requiring_peer_tls()
    } else {
        next
    }
}
