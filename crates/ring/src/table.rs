//! The table of each partition's replicas and fallbacks, and its validation. `topology` and
//! `virtual_node` choose the nodes. A table can also be loaded instead of computed.

use core::fmt::Debug;
use std::collections::BTreeSet;

use crate::member::weighted_members;
use crate::topology::Topology;
use crate::{Error, Member, NodeKey, PartitionId, Partitions, Replication, VirtualNodeRing};

/// The ordered replicas and fallback nodes of each partition: Dynamo's preference list (2007,
/// section 4.3), precomputed for Q fixed partitions.
///
/// ```
/// # use kvorum_ring::{Member, PartitionTable, Partitions, Token};
/// # let member = |id| Member { id, weight: 1, dc: "dc1".into(), rack: "r1".into() };
/// # let members = [1u64, 2, 3, 4].map(member);
/// let table = PartitionTable::compute(Partitions::new(64)?, &"3".parse()?, &members)?;
/// let partition = table.partitions().of(Token::of(b"some key"));
/// assert_eq!(table.replicas(partition).len(), 3);
/// assert_eq!(table.fallbacks(partition).len(), 1);
/// # Ok::<(), kvorum_ring::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionTable<I> {
    partitions: Partitions,
    /// The replicas of each partition.
    rows: Vec<Vec<I>>,
    /// The fallbacks of each partition.
    fallbacks: Vec<Vec<I>>,
}

impl<I: NodeKey + Ord + Clone + Debug> PartitionTable<I> {
    /// Computes the table for these members. Their order does not matter.
    ///
    /// For each partition, the [`VirtualNodeRing`] is walked clockwise from the partition's first
    /// token (Dynamo, 2007, section 6.2, strategy 2). In each data centre, the first members
    /// encountered become replicas, up to its replication factor. A rack gets a second replica only
    /// if there are fewer racks than replicas (Cassandra's `NetworkTopologyStrategy`).
    ///
    /// A data centre with fewer members than its factor makes replica sets smaller, and even empty
    /// if `replication` names only data centres without members. Replicas are listed in walk order,
    /// with data centres interleaved. Skipped members from any data centre become fallbacks, up to
    /// [`MAX_FALLBACKS`](crate::MAX_FALLBACKS).
    ///
    /// Placement depends only on the ring, so shares are only statistically even: see
    /// [`VNODES_PER_WEIGHT`](crate::VNODES_PER_WEIGHT).
    ///
    /// # Errors
    /// [`Error::NoReplica`] if every replication factor is 0; [`Error::Weight`] or
    /// [`Error::DuplicateMember`] for an invalid member; [`Error::NoHolder`] if every weight is 0.
    pub fn compute(
        partitions: Partitions,
        replication: &Replication,
        members: &[Member<I>],
    ) -> Result<Self, Error> {
        replication.check()?;
        let weighted_members = weighted_members(members)?;
        let ring = VirtualNodeRing::from_validated(&weighted_members);
        let topology = Topology::new(&weighted_members, replication);

        let ids = |chosen: Vec<usize>| {
            chosen.into_iter().map(|member| weighted_members[member].id.clone()).collect()
        };
        let (rows, fallbacks) = partitions
            .iter()
            .map(|partition| topology.place(ring.walk_indexes(partitions.start(partition))))
            .map(|placed| (ids(placed.replicas), ids(placed.fallbacks)))
            .unzip();
        let table = PartitionTable { partitions, rows, fallbacks };
        debug_assert_eq!(table.check(), Ok(()), "a computed table is valid");
        Ok(table)
    }
}

impl<I: Ord + Debug> PartitionTable<I> {
    /// Builds a table from the replica set (`rows`) and the fallbacks of each partition, in
    /// partition order. Replica sets may have any size.
    ///
    /// # Errors
    /// [`Error::RowCount`] unless there is one replica set and one fallback list per partition;
    /// [`Error::DuplicateNode`] if a node appears twice among a partition's replicas and fallbacks.
    pub fn from_rows(
        partitions: Partitions,
        rows: Vec<Vec<I>>,
        fallbacks: Vec<Vec<I>>,
    ) -> Result<Self, Error> {
        let table = PartitionTable { partitions, rows, fallbacks };
        table.check()?;
        Ok(table)
    }

    fn check(&self) -> Result<(), Error> {
        let expected = self.partitions.count();
        let (rows, fallbacks) = (self.rows.len(), self.fallbacks.len());
        if [rows, fallbacks] != [expected as usize; 2] {
            return Err(Error::RowCount { expected, rows, fallbacks });
        }
        for partition in self.partitions.iter() {
            let mut nodes = BTreeSet::new();
            for id in self.replicas(partition).iter().chain(self.fallbacks(partition)) {
                if !nodes.insert(id) {
                    return Err(Error::DuplicateNode { partition, id: format!("{id:?}") });
                }
            }
        }
        Ok(())
    }
}

impl<I> PartitionTable<I> {
    /// The table's partitions.
    #[must_use]
    pub fn partitions(&self) -> Partitions {
        self.partitions
    }

    /// A partition's N replicas, starting with the first clockwise from its start token. Empty if
    /// the partition does not exist. Takes constant time.
    #[must_use]
    pub fn replicas(&self, partition: PartitionId) -> &[I] {
        self.rows.get(usize::from(partition.0)).map_or(&[], Vec::as_slice)
    }

    /// A partition's fallback nodes for sloppy quorums (Dynamo, 2007, section 4.6), in preference
    /// order. None of them is a replica of the partition. Takes constant time.
    #[must_use]
    pub fn fallbacks(&self, partition: PartitionId) -> &[I] {
        self.fallbacks.get(usize::from(partition.0)).map_or(&[], Vec::as_slice)
    }

    /// Iterates over all partitions in order, with their replica sets.
    pub fn rows(&self) -> impl Iterator<Item = (PartitionId, &[I])> {
        self.partitions.iter().zip(self.rows.iter().map(Vec::as_slice))
    }

    /// The number of partitions of which a node is a replica. Scans the whole table.
    #[must_use]
    pub fn share(&self, id: &I) -> usize
    where
        I: PartialEq,
    {
        self.rows.iter().filter(|replica_set| replica_set.contains(id)).count()
    }
}

#[cfg(test)]
mod tests;
