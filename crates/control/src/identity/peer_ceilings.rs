//! The [clock high-water marks](super::ceiling) of the other members, which a node saves with its
//! own. Gossip forgets them when all nodes stop, which is just when operators replace directories.

use std::collections::BTreeMap;

use kvorum_record::{ActorId, NodeId};
use kvorum_vclock::Timestamp;

/// The marks that the processes of each other node have announced.
pub type PeerCeilings = BTreeMap<NodeId, PeerCeiling>;

/// The marks that the processes of one node have announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerCeiling {
    /// The last process that was heard of.
    pub actor: ActorId,
    /// Its highest mark.
    pub latest: Timestamp,
    /// The highest mark of the processes before it.
    pub earlier: Option<Timestamp>,
}

impl PeerCeiling {
    pub(super) fn new(actor: ActorId, ceiling: Timestamp) -> Self {
        Self { actor, latest: ceiling, earlier: None }
    }

    pub(super) fn observe(&mut self, actor: ActorId, ceiling: Timestamp) {
        if actor == self.actor {
            self.latest = self.latest.max(ceiling);
        } else {
            *self = Self { actor, latest: ceiling, earlier: self.before(actor) };
        }
    }

    /// The highest mark of the processes before `actor`. Its own marks prove nothing about the
    /// directory that it has started with.
    pub(super) fn before(&self, actor: ActorId) -> Option<Timestamp> {
        if actor == self.actor { self.earlier } else { self.earlier.max(Some(self.latest)) }
    }
}
