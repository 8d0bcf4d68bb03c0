//! Former members that must not rejoin automatically, and the data that they may still hold.
//!
//! A node that was removed as lost can come back with its disk intact, and that disk may hold the
//! last copy of some writes. The layout therefore remembers its partitions. The node does not erase
//! them, and becomes their replica again if an operator adds it, so that no such write is lost.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::draft::Parts;
use super::{Layout, LayoutMember};

/// Maximum number of exclusions in a layout. Beyond that, the oldest is dropped.
const MAX_EXCLUSIONS: usize = 256;

/// A node that joins only when an operator adds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exclusion {
    /// The node.
    pub node: NodeId,
    /// The node's name when it was excluded.
    pub name: Arc<str>,
    /// The reason for the exclusion.
    pub reason: ExclusionReason,
    /// The partitions that the node held when it was removed, and has not taken back since.
    pub partitions: BTreeSet<PartitionId>,
}

/// Why a node is excluded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExclusionReason {
    /// The node was removed or replaced while it was down. A new node may reuse its name.
    Lost,
    /// The node was decommissioned with `--keep-out`. The exclusion also covers its name.
    KeptOut,
}

impl Exclusion {
    /// An exclusion from its stored or received parts.
    #[must_use]
    pub fn new(
        node: NodeId,
        name: Arc<str>,
        reason: ExclusionReason,
        partitions: BTreeSet<PartitionId>,
    ) -> Self {
        Self { node, name, reason, partitions }
    }

    fn covers(&self, node: NodeId, name: &str) -> bool {
        self.node == node || self.reason == ExclusionReason::KeptOut && *self.name == *name
    }
}

impl Layout {
    /// The nodes that do not rejoin automatically, oldest first.
    #[must_use]
    pub fn exclusions(&self) -> &[Exclusion] {
        &self.exclusions
    }

    /// Sets the exclusions of a stored or received layout. The newest `MAX_EXCLUSIONS` are kept.
    #[must_use]
    pub fn with_exclusions(self, mut exclusions: Vec<Exclusion>) -> Self {
        exclusions.drain(..exclusions.len().saturating_sub(MAX_EXCLUSIONS));
        Self { exclusions: exclusions.into(), ..self }
    }

    /// The exclusion that applies to a node with this id and name.
    pub fn exclusion(&self, node: NodeId, name: &str) -> Option<&Exclusion> {
        self.exclusions.iter().find(|exclusion| exclusion.covers(node, name))
    }

    /// Whether a node must keep its copy of a partition although it is not a replica.
    pub fn must_keep(&self, node: NodeId, partition: PartitionId) -> bool {
        let mut own = self.exclusions.iter().filter(|exclusion| exclusion.node == node);
        own.any(|exclusion| exclusion.partitions.contains(&partition))
    }

    /// Excludes a member of `before`, the layout that this one follows.
    pub fn excluding(self, before: &Self, node: NodeId, reason: ExclusionReason) -> Self {
        let Some(index) = before.index_of(node) else { return self };
        let name = Arc::clone(&before.members[usize::from(index)].name);
        let was_lost_with = |partition: &PartitionId| {
            before.must_keep(node, *partition)
                || reason == ExclusionReason::Lost && before.holders(*partition).contains(&index)
        };
        let partitions = before.all_partitions().filter(was_lost_with).collect();
        let others = self.exclusions.iter().filter(|exclusion| exclusion.node != node).cloned();
        let exclusions = others.chain([Exclusion { node, name, reason, partitions }]).collect();
        self.with_exclusions(exclusions)
    }
}

impl Parts {
    /// Puts each readmitted node into the replica sets that it held when it was removed. It
    /// displaces a replica in its data centre, in its own rack if possible.
    pub(super) fn restore_readmitted(&self, replica_sets: &mut [Vec<NodeId>]) {
        let member = |node: NodeId| self.members.iter().find(|member| member.id == node);
        let excluded_with = |node: NodeId, partition: &PartitionId| {
            self.exclusions.iter().any(|it| it.node == node && it.partitions.contains(partition))
        };
        for exclusion in &self.exclusions {
            let Some(back) = member(exclusion.node).filter(|it| self.takes_data(it)) else {
                continue;
            };
            for partition in &exclusion.partitions {
                let Some(set) = replica_sets.get_mut(usize::from(partition.0)) else { continue };
                if set.contains(&back.id) {
                    continue;
                }
                let displaced = set
                    .iter_mut()
                    .filter(|node| !excluded_with(**node, partition))
                    .filter_map(|node| Some((member(*node)?, node)))
                    .filter(|(other, _)| other.dc == back.dc)
                    .min_by_key(|(other, _)| other.rack != back.rack);
                if let Some((_, node)) = displaced {
                    *node = back.id;
                }
            }
        }
    }

    /// Drops the partitions that readmitted nodes hold again, and the exclusions that this ends.
    pub(super) fn end_exclusions(&mut self) {
        let mut exclusions = core::mem::take(&mut self.exclusions);
        exclusions.retain_mut(|exclusion| {
            let mut active = self.members.iter().filter(|member| self.takes_data(member));
            if !active.any(|member| exclusion.covers(member.id, &member.name)) {
                return true;
            }
            exclusion.partitions.retain(|partition| {
                let draft = self.drafts.get(usize::from(partition.0));
                draft.is_some_and(|draft| !draft.holders.contains(&exclusion.node))
            });
            !exclusion.partitions.is_empty()
        });
        self.exclusions = exclusions;
    }

    fn takes_data(&self, member: &LayoutMember) -> bool {
        member.weight > 0 && !self.removed.contains(&member.id)
    }
}
