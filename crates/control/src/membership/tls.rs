//! The gossip entry by which a member offers TLS to its peers.

use kvorum_record::NodeId;

use super::Membership;

/// The key of the entry, which is absent on a node without credentials.
pub(super) const KEY: &str = "tls";

impl Membership {
    /// Announces that this process accepts and opens peer connections with mutual TLS.
    pub(crate) fn offer_tls(&mut self) {
        self.gossip.set(KEY, vec![1]).expect("the entry is within gossip's size limits");
    }

    /// Whether the latest known process of a member offers TLS.
    pub(crate) fn offers_tls(&self, id: NodeId) -> bool {
        self.gossip.member(&id).is_some_and(|member| member.record().get(KEY).is_some())
    }
}
