//! Partitions that have lost every copy.
//!
//! Recovering replicas resync from each other. If each of them has lost its whole store, that would
//! succeed at once, and the partition would claim that its keys do not exist. So such replicas are
//! marked as *blank*, and a partition with no other replica is *lost*. It does not resync, and
//! rejects requests, until one of the disks returns or an operator accepts the loss.

use std::collections::BTreeSet;

use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::PartitionId;

use super::Layout;

impl Layout {
    /// Records that, as of version `now`, `node` has none of its data.
    #[must_use]
    pub fn with_blank(&self, node: NodeId, now: RowVersion) -> Self {
        self.with_drafts(|draft, removed| draft.mark_blank(node, removed, now))
    }

    /// Lets the lost partitions resync from each other, so that they start again empty.
    #[must_use]
    pub fn with_loss_accepted(&self, now: RowVersion) -> Self {
        self.with_drafts(|draft, removed| draft.accept_loss(removed, now))
    }

    /// Whether every replica of a partition is blank, or has been removed.
    #[must_use]
    #[inline]
    pub fn is_lost(&self, partition: PartitionId) -> bool {
        // Every request asks this, so the usual case must not build a draft.
        !self.row(partition).blank.is_empty() && self.draft(partition).is_lost(&self.removed)
    }

    /// Whether `node` is marked as a blank replica of any partition.
    pub fn is_blank(&self, node: NodeId) -> bool {
        self.rows_with(node, |row| row.blank).next().is_some()
    }

    /// What has happened to these lost partitions, and the remedies.
    pub fn describe_loss(&self, partitions: &[PartitionId]) -> String {
        let holders = partitions.iter().flat_map(|partition| self.holders(*partition));
        let names: BTreeSet<&str> = holders
            .map(|index| &self.members[usize::from(index)])
            .filter(|member| !self.is_removed(member.id))
            .map(|member| &*member.name)
            .collect();
        format!(
            "{} returned with an empty data directory, and no other copy exists. Restart a node on \
             its old directory, or run `kvctl cluster accept-data-loss` to go on without the data",
            Vec::from_iter(names).join(", ")
        )
    }
}
