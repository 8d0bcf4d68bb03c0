//! Layout changes requested by operators and joining nodes. `kvorum_ring` computes the
//! target placement, and `layout/draft.rs` moves the replica sets towards it.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::{MAX_WEIGHT, PartitionId, Replication, balance_copysets};

use super::draft::{Parts, placement_members};
use super::{Layout, LayoutError, LayoutMember, PoolOwner};
use crate::PoolId;

/// A change to the placement of data. Several can be in progress concurrently. To cancel one, apply
/// its inverse.
#[derive(Clone, Debug, PartialEq)]
pub enum LayoutChange {
    /// Adds nodes, which take over their share of the partitions.
    Add(Vec<LayoutMember>),
    /// Decommissions members: they hand off all their replicas.
    Leave(Vec<NodeId>),
    /// Removes a permanently lost member. Its replicas are rebuilt elsewhere without waiting for
    /// it.
    Remove {
        /// The member.
        node: NodeId,
        /// Removes the member even if it has the only complete replica of some partitions, which
        /// then start empty.
        is_forced: bool,
    },
    /// Removes several permanently lost members at once, so that no replica is rebuilt on one.
    RemoveMany {
        /// The members.
        nodes: Vec<NodeId>,
        /// As in [`LayoutChange::Remove`].
        is_forced: bool,
    },
    /// Moves all replicas of one node to another.
    Replace {
        /// The node to replace.
        old: NodeId,
        /// Whether `old` is permanently lost.
        is_lost: bool,
        /// The replacement.
        new: LayoutMember,
    },
    /// Changes a member's weight or location.
    Set {
        /// The member.
        node: NodeId,
        /// The new weight.
        weight: Option<u32>,
        /// The new data centre.
        dc: Option<Arc<str>>,
        /// The new rack.
        rack: Option<Arc<str>>,
    },
    /// Changes the cluster's replication factors.
    Replicate(Replication),
    /// Changes the replication factors of a pool that belongs to a keyspace.
    ReplicatePool(PoolId, PoolOwner),
}

/// A planned move of one replica between nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The partition.
    pub partition: PartitionId,
    /// The source; `None` if the partition gains a replica.
    pub from: Option<NodeId>,
    /// The destination; `None` if the partition loses a replica.
    pub to: Option<NodeId>,
    /// Whether the move is in progress.
    pub has_begun: bool,
}

impl Layout {
    /// Applies a change: computes the new target placement and starts the first moves towards it.
    ///
    /// # Errors
    /// Fails if the change is invalid.
    pub fn changed(&self, change: &LayoutChange, now: RowVersion) -> Result<Self, LayoutError> {
        self.revised(|parts| {
            let mut planned: Vec<Vec<NodeId>> =
                parts.drafts.iter().map(|draft| draft.wanted.clone()).collect();
            if let LayoutChange::Replace { old, new, .. } = change {
                let slots = planned.iter_mut().flatten().filter(|node| *node == old);
                slots.for_each(|node| *node = new.id);
            }
            parts.apply_change(change)?;
            let mut held: Vec<Vec<NodeId>> =
                parts.drafts.iter().map(|draft| draft.holders.clone()).collect();
            let members = placement_members(&parts.members, &parts.removed);
            // Balancing keeps most of a readmitted node's old partitions; it must get all of them.
            parts.restore_readmitted(&mut held);
            // Each pool is balanced by itself, so that every keyspace is spread evenly.
            let size = self.hash_space.count() as usize;
            let mut wanted = Vec::new();
            for (pool, (held, planned)) in
                parts.pools.ids().zip(held.chunks(size).zip(planned.chunks(size)))
            {
                let factors = parts.pools.replication(pool);
                wanted.extend(balance_copysets(self.hash_space, factors, &members, held, planned)?);
            }
            parts.restore_readmitted(&mut wanted);
            let mut rows = self.all_partitions().zip(&wanted);
            if let Some((partition, _)) = rows.find(|(_, row)| row.is_empty()) {
                return Err(match parts.pools.owner(self.pool_of(partition)) {
                    Some(owner) => LayoutError::NoNodeForKeyspace {
                        name: owner.keyspace.to_string(),
                        replication: owner.replication.clone(),
                    },
                    None => LayoutError::NoReplica { partition },
                });
            }
            let is_lost_or_back =
                |node: &NodeId| parts.removed.contains(node) != self.removed.contains(node);
            for (draft, wanted) in parts.drafts.iter_mut().zip(wanted) {
                draft.wanted = wanted;
                if draft.holders.iter().any(is_lost_or_back) {
                    // Invalidate the node's earlier responses, and any streaming that skipped it.
                    draft.renew(&parts.removed, now);
                    // Only a forced removal can leave no copy, so its operator has accepted that.
                    if matches!(
                        change,
                        LayoutChange::Remove { is_forced: true, .. }
                            | LayoutChange::RemoveMany { is_forced: true, .. }
                    ) {
                        draft.accept_loss(&parts.removed, now);
                    }
                }
            }
            parts.start_steps(now);
            Ok(())
        })
    }

    /// The moves that remain until the target placement is reached.
    pub fn moves(&self) -> impl Iterator<Item = Move> + '_ {
        let members = self.members.iter().map(|member| (member.id, member)).collect();
        self.all_partitions().flat_map(move |partition| {
            let mut draft = self.draft(partition);
            let has_begun = draft.busy().is_some();
            let steps = draft.take_steps(&self.removed, &members).into_iter().enumerate();
            steps.map(move |(step, (to, from))| Move {
                partition,
                from,
                to,
                has_begun: has_begun && step == 0,
            })
        })
    }
}

impl Parts {
    /// Applies a change to the member list and the replication factors.
    fn apply_change(&mut self, change: &LayoutChange) -> Result<(), LayoutError> {
        match change {
            LayoutChange::Add(members) => members.iter().try_for_each(|it| self.add(it)),
            LayoutChange::Leave(nodes) => {
                nodes.iter().try_for_each(|node| self.set(*node, |member| member.weight = 0))
            }
            LayoutChange::Remove { node, is_forced } => self.remove(&[*node], *is_forced),
            LayoutChange::RemoveMany { nodes, is_forced } => self.remove(nodes, *is_forced),
            LayoutChange::Replace { old, is_lost, new } => {
                self.add(new)?;
                if *is_lost {
                    self.remove(&[*old], false)
                } else {
                    self.set(*old, |it| it.weight = 0)
                }
            }
            LayoutChange::Set { node, weight, dc, rack } => self.set(*node, |member| {
                member.weight = weight.unwrap_or(member.weight);
                dc.iter().for_each(|dc| member.dc = Arc::clone(dc));
                rack.iter().for_each(|rack| member.rack = Arc::clone(rack));
            }),
            LayoutChange::Replicate(replication) => {
                self.pools.shared = replication.clone();
                Ok(())
            }
            LayoutChange::ReplicatePool(pool, owner) => {
                self.set_owner(*pool, Some(owner.clone()));
                Ok(())
            }
        }
    }

    fn add(&mut self, new: &LayoutMember) -> Result<(), LayoutError> {
        if new.weight > MAX_WEIGHT {
            return Err(LayoutError::Weight { name: new.name.to_string(), weight: new.weight });
        }
        let is_other = |member: &&LayoutMember| member.name == new.name && member.id != new.id;
        let mut same_name = self.members.iter().filter(is_other);
        if same_name.any(|member| !self.removed.contains(&member.id)) {
            return Err(LayoutError::NameTaken { name: new.name.to_string() });
        }
        // A removed node that returns has no data loss that the cluster is unaware of.
        self.removed.remove(&new.id);
        self.members.retain(|member| member.id != new.id);
        self.members.push(new.clone());
        self.members.sort_by_key(|member| member.id);
        Ok(())
    }

    fn set(
        &mut self,
        node: NodeId,
        change: impl FnOnce(&mut LayoutMember),
    ) -> Result<(), LayoutError> {
        let found = self.members.iter_mut().find(|member| member.id == node);
        let member = found.ok_or(LayoutError::NoMember { node })?;
        change(member);
        if member.weight > MAX_WEIGHT {
            let (name, weight) = (member.name.to_string(), member.weight);
            return Err(LayoutError::Weight { name, weight });
        }
        Ok(())
    }

    fn remove(&mut self, nodes: &[NodeId], is_forced: bool) -> Result<(), LayoutError> {
        for node in nodes {
            self.set(*node, |member| member.weight = 0)?;
            self.removed.insert(*node);
        }
        let mut partitions = 0;
        let mut last_holders = BTreeSet::<NodeId>::new();
        for draft in &self.drafts {
            let holders = draft.holders.iter().filter(|node| nodes.contains(node));
            if holders.clone().next().is_some() && draft.is_lost_without(&self.removed) {
                partitions += 1;
                last_holders.extend(holders);
            }
        }
        if partitions == 0 || is_forced {
            return Ok(());
        }
        let members = self.members.iter().filter(|member| last_holders.contains(&member.id));
        let mut names: Vec<String> = members.map(|member| member.name.to_string()).collect();
        names.sort();
        match nodes {
            [_] => Err(LayoutError::LastReplica { name: names.concat(), partitions }),
            _ => Err(LayoutError::LastReplicas { names, partitions }),
        }
    }
}
