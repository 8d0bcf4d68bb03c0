//! Partitions that have no complete copy.
//!
//! Recovering replicas resync from each other. If each of them is known to lack keys, because it
//! has lost its whole store or corrupt blocks, that would succeed, and the partition would claim
//! that those keys do not exist. So such replicas are marked as *blank*, and a partition with no
//! other replica is *lost*. Its replicas copy what is left, but it rejects requests, and completes
//! no resync or move, until one of the disks returns or an operator accepts the loss.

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

    /// Records that, as of version `now`, `node` lacks keys of these partitions.
    #[must_use]
    pub fn with_blank_partitions(
        &self,
        node: NodeId,
        partitions: &BTreeSet<PartitionId>,
        now: RowVersion,
    ) -> Self {
        let revised = self.revised(|parts| {
            for partition in partitions {
                if let Some(draft) = parts.drafts.get_mut(usize::from(partition.0)) {
                    draft.mark_blank(node, &parts.removed, now);
                }
            }
            Ok(())
        });
        revised.expect("marks leave every partition its replicas")
    }

    /// Lets the lost partitions finish their resync, and go on with the keys that are left.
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

    /// The partitions of which `node` is marked as a blank replica.
    pub fn blank(&self, node: NodeId) -> impl Iterator<Item = PartitionId> + '_ {
        self.rows_with(node, |row| row.blank).map(|(partition, _)| partition)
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
            "{} returned with an empty data directory or found corrupt blocks, and no other copy \
             exists. Restart an emptied node on its old directory, or run `kvctl cluster \
             accept-data-loss` to go on with the keys that are left",
            Vec::from_iter(names).join(", ")
        )
    }
}
