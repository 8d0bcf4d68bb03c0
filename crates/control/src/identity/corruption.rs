//! The partitions in which this node's store has dropped corrupt blocks. Unlike other losses, this
//! one has known bounds, so the node's other partitions do not recover.

use std::collections::BTreeSet;

use kvorum_cluster::Layout;
use kvorum_record::{KeyspaceId, NodeId};
use kvorum_ring::PartitionId;

/// The name of the label that lists a member's [`Corruption::storage_ids`].
pub(crate) const LABEL: &str = "corrupt";
/// The number of storage ids that fit into that label.
const MAX_ANNOUNCED: usize = 40;

/// What corrupt blocks have cost a node. The I/O layer stores it with the node's identity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Corruption {
    /// The partitions whose loss the cluster has yet to record. Until then the node is fenced.
    pub unrecorded: BTreeSet<PartitionId>,
    /// The partitions that have lost keys of clients, and not only the node's own records about
    /// them. Each stays here until it is resynced, or an operator accepts the loss.
    pub incomplete: BTreeSet<PartitionId>,
    /// The storage ids of those keys.
    pub storage_ids: BTreeSet<KeyspaceId>,
}

impl Corruption {
    /// The recovery reason.
    pub const REASON: &'static str = "a table of its store was corrupt";

    /// Forgets the partitions that are resynced or given up. Returns whether there were any.
    pub(super) fn forget_resolved(&mut self, layout: &Layout, me: NodeId) -> bool {
        // Before the loss is recorded, the layout has no marks that could have been removed.
        if self.incomplete.is_empty() || !self.unrecorded.is_empty() {
            return false;
        }
        let blank: BTreeSet<PartitionId> = layout.blank(me).collect();
        let before = self.incomplete.len();
        self.incomplete.retain(|partition| blank.contains(partition));
        if self.incomplete.is_empty() {
            self.storage_ids.clear();
        }
        self.incomplete.len() < before
    }

    /// The text of the label; `None` if no keys of clients are lost.
    pub(crate) fn label(&self) -> Option<String> {
        if self.storage_ids.is_empty() {
            return None;
        }
        let mut words: Vec<String> =
            self.storage_ids.iter().take(MAX_ANNOUNCED).map(|id| id.0.to_string()).collect();
        if self.storage_ids.len() > MAX_ANNOUNCED {
            words.push("more".to_owned());
        }
        Some(words.join(" "))
    }
}
