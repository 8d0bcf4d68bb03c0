//! The replicas and fallback nodes of the partitions of all pools.

use kvorum_ring::{PartitionId, PartitionTable, Partitions};

use super::{LayoutError, MemberIndex};

/// The preference list of each partition, as indices into the layout's members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaTable {
    replicas: Vec<Vec<MemberIndex>>,
    fallbacks: Vec<Vec<MemberIndex>>,
}

impl ReplicaTable {
    /// Checks that there is one valid table for each of `pools` pools.
    pub(super) fn new(
        hash_space: Partitions,
        pools: usize,
        replicas: Vec<Vec<MemberIndex>>,
        fallbacks: Vec<Vec<MemberIndex>>,
    ) -> Result<Self, LayoutError> {
        let size = hash_space.count() as usize;
        if replicas.len() != pools * size || fallbacks.len() != pools * size {
            return Err(LayoutError::Ring(kvorum_ring::Error::RowCount {
                expected: (pools * size) as u32,
                rows: replicas.len(),
                fallbacks: fallbacks.len(),
            }));
        }
        for (replicas, fallbacks) in replicas.chunks(size).zip(fallbacks.chunks(size)) {
            PartitionTable::from_rows(hash_space, replicas.to_vec(), fallbacks.to_vec())?;
        }
        Ok(Self { replicas, fallbacks })
    }

    /// A partition's replicas, including a pending one. Empty if the partition does not exist.
    #[must_use]
    #[inline]
    pub fn replicas(&self, partition: PartitionId) -> &[MemberIndex] {
        self.replicas.get(usize::from(partition.0)).map_or(&[], Vec::as_slice)
    }

    /// A partition's fallback nodes for sloppy quorums, in the order of preference.
    #[must_use]
    #[inline]
    pub fn fallbacks(&self, partition: PartitionId) -> &[MemberIndex] {
        self.fallbacks.get(usize::from(partition.0)).map_or(&[], Vec::as_slice)
    }

    /// All partitions in order, with their replicas.
    pub fn rows(&self) -> impl Iterator<Item = (PartitionId, &[MemberIndex])> {
        (0..=u16::MAX).map(PartitionId).zip(self.replicas.iter().map(Vec::as_slice))
    }
}
