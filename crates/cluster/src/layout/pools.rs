//! The layout's pools: their replication, and how they are assigned, changed and freed.

use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_record::RowVersion;
use kvorum_ring::{PartitionId, Replication, balance_copysets};

use super::draft::{Draft, Parts, placement_members};
use super::{Layout, LayoutError};
use crate::pool::{PoolId, max_pools};

/// The keyspace that a pool belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PoolOwner {
    /// The keyspace's name.
    pub keyspace: Arc<str>,
    /// Its replication factor in each data centre.
    pub replication: Replication,
}

/// The replication of the cluster, and of each keyspace that has its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pools {
    /// The replication of pool 0, and of the free pools.
    pub shared: Replication,
    /// The owner of each pool from 1 on; `None` if the pool is free. A pool is never removed.
    pub owners: Vec<Option<PoolOwner>>,
}

impl From<Replication> for Pools {
    fn from(shared: Replication) -> Self {
        Self { shared, owners: Vec::new() }
    }
}

impl Pools {
    /// All pools, the shared and the free ones included.
    pub fn ids(&self) -> impl Iterator<Item = PoolId> + Clone + use<> {
        (0..=u8::MAX).map(PoolId).take(1 + self.owners.len())
    }

    /// The shared pool, and those that belong to a keyspace.
    pub fn in_use(&self) -> impl Iterator<Item = PoolId> {
        self.ids().filter(|pool| *pool == PoolId::SHARED || self.owner(*pool).is_some())
    }

    /// The keyspace that a pool belongs to.
    #[must_use]
    #[inline]
    pub fn owner(&self, pool: PoolId) -> Option<&PoolOwner> {
        self.owners.get(usize::from(pool.0).checked_sub(1)?)?.as_ref()
    }

    /// A pool's replication factor in each data centre.
    #[must_use]
    #[inline]
    pub fn replication(&self, pool: PoolId) -> &Replication {
        self.owner(pool).map_or(&self.shared, |owner| &owner.replication)
    }

    /// Whether nodes in a data centre may store a pool's records, as replicas or as hints. Any
    /// node may be a fallback for the shared pool.
    #[must_use]
    #[inline]
    pub fn may_store(&self, pool: PoolId, dc: &str) -> bool {
        self.owner(pool).is_none_or(|owner| owner.replication.factor(dc) > 0)
    }
}

impl Layout {
    /// The replication of every pool.
    #[must_use]
    #[inline]
    pub fn pools(&self) -> &Pools {
        &self.pools
    }

    /// The pool that has a partition.
    #[must_use]
    #[inline]
    pub fn pool_of(&self, partition: PartitionId) -> PoolId {
        PoolId::of(partition, self.hash_space)
    }

    /// The partitions of one pool, in ascending order.
    pub fn partitions_of(
        &self,
        pool: PoolId,
    ) -> impl DoubleEndedIterator<Item = PartitionId> + Clone + use<> {
        pool.partitions(self.hash_space)
    }

    /// The number of members that take data, and are in one of a pool's data centres.
    #[must_use]
    pub(crate) fn nodes_for(&self, pool: PoolId) -> usize {
        let members = self.members.iter();
        members.filter(|member| member.weight > 0 && self.pools.may_store(pool, &member.dc)).count()
    }

    /// One message for each data centre with too few nodes for a keyspace's own replication.
    #[must_use]
    pub fn keyspace_shortfalls(&self) -> Vec<String> {
        let mut messages = Vec::new();
        for PoolOwner { keyspace, replication } in self.pools.owners.iter().flatten() {
            let mut centres = self.centres();
            if let Replication::Centres(factors) = replication {
                centres.extend(factors.keys().map(String::as_str));
            }
            for dc in centres {
                let factor = usize::from(replication.factor(dc));
                let nodes = self.active_in(dc).count();
                if nodes < factor {
                    messages.push(format!(
                        "keyspace `{keyspace}` has nodes for only {nodes} of its {factor} replicas \
                         in {dc}: add nodes there, or see `kvctl keyspace alter {keyspace} \
                         --replication`"
                    ));
                }
            }
        }
        messages
    }

    /// Whether any keyspace has replicas in a data centre, if it has nodes.
    #[must_use]
    pub fn uses_centre(&self, dc: &str) -> bool {
        self.pools.in_use().any(|pool| self.pools.replication(pool).factor(dc) > 0)
    }

    /// Whether replicas of a pool have yet to move.
    #[must_use]
    pub fn is_pool_moving(&self, pool: PoolId) -> bool {
        self.partitions_of(pool).any(|partition| self.is_partition_moving(partition))
    }

    /// The pool for the next keyspace: a free one, or else a new one. `None` at the limit.
    pub(crate) fn vacant_pool(&self) -> Option<PoolId> {
        let owners = &self.pools.owners;
        let index = owners.iter().position(Option::is_none).unwrap_or(owners.len());
        if index < max_pools(self.hash_space) { Some(PoolId(index as u8 + 1)) } else { None }
    }

    /// Gives a [vacant](Self::vacant_pool) pool to a keyspace, or with `None` frees a pool.
    ///
    /// The pool must hold no live data, because its replica sets are replaced at once. Moves would
    /// let the old replicas store the new owner's writes, in data centres that it has excluded. And
    /// the moves of a freed pool could wait for ever for a dead node with its only copy.
    pub(crate) fn with_pool_owner(
        &self,
        pool: PoolId,
        owner: Option<PoolOwner>,
        now: RowVersion,
    ) -> Result<Self, LayoutError> {
        assert!(owner.is_none() || self.pools.owner(pool).is_none(), "a pool has one owner");
        let partitions: BTreeSet<PartitionId> = self.partitions_of(pool).collect();
        self.revised(|parts| {
            parts.set_owner(pool, owner);
            let members = placement_members(&parts.members, &parts.removed);
            let replication = parts.pools.replication(pool);
            let targets = balance_copysets(self.hash_space, replication, &members, &[], &[])?;
            let count = parts.pools.ids().count() * partitions.len();
            parts.drafts.resize_with(count, Draft::default);
            for (partition, target) in partitions.iter().zip(targets) {
                let draft = &mut parts.drafts[usize::from(partition.0)];
                *draft = Draft::of(target);
                // The new version ends the terms, checkpoints and streams of the old replicas.
                draft.renew(&parts.removed, now);
            }
            for exclusion in &mut parts.exclusions {
                exclusion.partitions.retain(|partition| !partitions.contains(partition));
            }
            Ok(())
        })
    }
}

impl Parts {
    pub(super) fn set_owner(&mut self, pool: PoolId, owner: Option<PoolOwner>) {
        let index = usize::from(pool.0).checked_sub(1).expect("the shared pool has no owner");
        if index == self.pools.owners.len() {
            self.pools.owners.push(None);
        }
        self.pools.owners[index] = owner;
    }
}
