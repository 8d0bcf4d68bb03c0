//! Pools: the blocks of partitions of which a layout consists.
//!
//! Every pool has one partition for each part of the hash space. With Q such parts, pool `n` has
//! the ids from `n * Q`. Pool 0 has the cluster's replication, and is shared by all keyspaces that
//! name none. Each further pool belongs to one keyspace, or is free.

use core::fmt;

use kvorum_ring::{PartitionId, Partitions, Placement};

/// The most keyspaces with their own replication. Each pool adds to every node's idle work.
pub(crate) const MAX_POOLS: usize = 15;

/// The number of a pool.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PoolId(pub u8);

impl PoolId {
    /// The pool with the cluster's replication.
    pub const SHARED: Self = Self(0);

    /// The pool that has a partition.
    #[must_use]
    #[inline]
    pub fn of(partition: PartitionId, hash_space: Partitions) -> Self {
        let number = u32::from(partition.0) >> hash_space.count().trailing_zeros();
        Self(u8::try_from(number).unwrap_or(u8::MAX))
    }

    /// The partition of this pool that covers the same part of the hash space as `partition`.
    #[must_use]
    #[inline]
    pub fn counterpart(self, partition: PartitionId, hash_space: Partitions) -> PartitionId {
        let count = hash_space.count();
        PartitionId((u32::from(self.0) * count + (u32::from(partition.0) & (count - 1))) as u16)
    }

    /// The same placement, with the [counterpart](Self::counterpart) of the partition it names.
    #[must_use]
    pub fn placement(self, placement: Placement, hash_space: Partitions) -> Placement {
        match placement {
            Placement::Single(only) => Placement::Single(self.counterpart(only, hash_space)),
            Placement::Range(first) => Placement::Range(self.counterpart(first, hash_space)),
            hashed => hashed,
        }
    }

    /// The pool's partitions, in ascending order.
    pub fn partitions(
        self,
        hash_space: Partitions,
    ) -> impl DoubleEndedIterator<Item = PartitionId> + Clone {
        hash_space.iter().map(move |partition| self.counterpart(partition, hash_space))
    }
}

impl fmt::Display for PoolId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The number of pools that a cluster can have besides the shared one. Stored keys have two bytes
/// for their partition.
pub(crate) fn max_pools(hash_space: Partitions) -> usize {
    MAX_POOLS.min((1 << u16::BITS) / hash_space.count() as usize - 1)
}
