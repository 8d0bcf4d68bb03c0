//! The order within the replica sets. A partition's first replica is its preferred leader, and
//! clients send it their requests.

use std::sync::Arc;

use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::balance_leaders;

use super::Layout;
use super::draft::placement_members;

impl Layout {
    /// The data centre whose replicas should lead, if an operator has named one.
    #[must_use]
    pub fn leading_centre(&self) -> Option<&str> {
        self.leading_centre.as_deref()
    }

    /// Sets [`Self::leading_centre`], without reordering anything.
    #[must_use]
    pub fn with_leading_centre(self, leading_centre: Option<Arc<str>>) -> Self {
        Self { leading_centre, ..self }
    }

    /// The number of partitions of which a node is the first replica.
    #[must_use]
    pub fn leads(&self, id: NodeId) -> usize {
        let index = self.index_of(id);
        self.table.rows().filter(|(_, replicas)| Some(replicas[0]) == index).count()
    }

    /// The target replica sets, in the order that they will get once they are reached.
    pub fn ordered_targets(&self, shards: impl Fn(&NodeId) -> u16) -> Vec<Vec<NodeId>> {
        let members = self.members.iter().map(|member| (member.id, member)).collect();
        let target = |partition| self.draft(partition).final_holders(&self.removed, &members);
        let mut targets: Vec<_> = self.all_partitions().map(target).collect();
        let members = placement_members(&self.members, &self.removed);
        for of_pool in targets.chunks_mut(self.hash_space.count() as usize) {
            balance_leaders(of_pool, &members, &shards, self.leading_centre());
        }
        targets
    }

    /// A layout with this epoch whose leaders are even. `None` if they are already, or if a replica
    /// is streaming, which would have to start again.
    pub fn with_even_leaders(
        &self,
        shards: impl Fn(&NodeId) -> u16,
        epoch: u64,
        now: RowVersion,
    ) -> Option<Self> {
        if self.is_moving() || self.rows.iter().any(|row| !row.silent.is_empty()) {
            return None;
        }
        let targets = self.ordered_targets(shards);
        let revised = self.revised(|parts| {
            for (draft, target) in parts.drafts.iter_mut().zip(targets) {
                if draft.holders != target {
                    assert!(target.iter().all(|node| draft.holders.contains(node)));
                    draft.holders.clone_from(&target);
                    draft.wanted = target;
                    // Terms and votes name a replica by its position. Under the old version, one
                    // node could be taken for another.
                    draft.renew(&parts.removed, now);
                }
            }
            Ok(())
        });
        let revised = revised.ok().filter(|revised| revised.epoch > self.epoch)?;
        Some(Self { epoch, ..revised })
    }
}
