//! The layout: the agreed assignment of partitions to nodes, known to every node.
//! `layout/change.rs` and `layout/draft.rs` compute the next layout when nodes join or leave, and
//! `layout/safety.rs` decides whether a change is safe.

mod change;
mod draft;
mod exclusion;
mod leaders;
mod loss;
mod pools;
mod safety;
mod table;
#[cfg(test)]
mod tests;

use core::num::NonZeroU64;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_quorum::ReplicaSet;
use kvorum_record::{NodeId, RowVersion};
use kvorum_ring::{PartitionId, Partitions, Replication, balance_copysets};

pub use change::{LayoutChange, Move};
use draft::Draft;
pub use exclusion::{Exclusion, ExclusionReason};
pub use pools::{PoolOwner, Pools};
pub use table::ReplicaTable;

use crate::pool::max_pools;

/// An index into [`Layout::members`].
pub type MemberIndex = u16;

/// The replica set of each partition and the state of its replicas. Immutable: a change produces a
/// new layout.
#[derive(Clone, Debug, PartialEq)]
pub struct Layout {
    epoch: u64,
    hash_space: Partitions,
    pools: Pools,
    members: Vec<LayoutMember>,
    /// Members that were removed as permanently lost.
    removed: BTreeSet<NodeId>,
    table: Arc<ReplicaTable>,
    rows: Vec<Row>,
    /// The target replica set of each partition.
    wanted: Arc<Vec<Vec<MemberIndex>>>,
    pair_bytes: u32,
    exclusions: Arc<[Exclusion]>,
    transfer_rate: Option<TransferRate>,
    leading_centre: Option<Arc<str>>,
}

/// The limit on rebalancing traffic that an operator has set for the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TransferRate {
    /// Bytes per second that each node may fetch; `None` uses the capacity left over by requests.
    pub bytes_per_second: Option<NonZeroU64>,
    /// The cluster version that set the rate. Distinguishes two commands with the same rate.
    pub version: u64,
}

impl TransferRate {
    /// A rate from its stored or received parts; 0 bytes per second means automatic.
    #[must_use]
    pub fn new(bytes_per_second: u64, version: u64) -> Self {
        Self { bytes_per_second: NonZeroU64::new(bytes_per_second), version }
    }
}

/// The agreed state of one partition's replica set. Each set holds positions in the replica list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// The version of the replica set. Responses given under different versions do not count
    /// towards the same quorum.
    pub since: RowVersion,
    /// Recovering replicas, which may be missing acknowledged writes. They accept writes, but serve
    /// no reads until they have resynced from the other replicas.
    pub silent: ReplicaSet,
    /// Those of the recovering replicas that are known to lack keys: they have lost their whole
    /// copy, or corrupt blocks of it.
    pub blank: ReplicaSet,
    /// The pending replica, if any, always last in the list. It accepts writes, and becomes a full
    /// replica once it has streamed the partition from the others.
    pub joining: ReplicaSet,
    /// The replica that leaves when the current move completes.
    pub leaving: ReplicaSet,
    /// The replicas that must still stream the partition before the move completes.
    pub fetching: ReplicaSet,
}

/// Default maximum entry size (key plus value) in bytes. It can be overridden at bootstrap.
pub const DEFAULT_PAIR_BYTES: u32 = 10 << 10;
/// Valid range of the maximum entry size, in bytes.
pub const PAIR_BYTES_RANGE: core::ops::RangeInclusive<u32> = 1 << 10..=1 << 20;

/// The attributes of a node that determine its share of the layout.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LayoutMember {
    /// The node's id.
    pub id: NodeId,
    /// The node's name, unique in the cluster.
    pub name: Arc<str>,
    /// The node's data centre.
    pub dc: Arc<str>,
    /// The node's rack.
    pub rack: Arc<str>,
    /// The node's share of the data, relative to other members.
    pub weight: u32,
}

/// Why a layout is invalid or a change was rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LayoutError {
    /// The partition table is inconsistent or cannot be computed.
    #[error(transparent)]
    Ring(#[from] kvorum_ring::Error),
    /// The members are not sorted by id, or one appears twice.
    #[error("the members are not in strictly ascending order of their ids")]
    Unsorted,
    /// A replica set refers to a member that does not exist.
    #[error("a replica set refers to member {index}, but there are only {count} members")]
    UnknownMember {
        /// The invalid index.
        index: MemberIndex,
        /// The number of members.
        count: usize,
    },
    /// A partition would have no replica.
    #[error(
        "partition {partition} would have no replica; check that the replication factors name the \
         members' data centres"
    )]
    NoReplica {
        /// The partition.
        partition: PartitionId,
    },
    /// A keyspace with its own replication would have no replica.
    #[error(
        "keyspace `{name}` would have no replica, because no node would be left for its \
         replication {replication}; add a node there, or first alter or drop the keyspace"
    )]
    NoNodeForKeyspace {
        /// The keyspace's name.
        name: String,
        /// Its replication factors.
        replication: Replication,
    },
    /// There are more pools than partition ids allow.
    #[error("a layout with this many partitions cannot have {count} further pools")]
    TooManyPools {
        /// The number of pools besides the shared one.
        count: usize,
    },
    /// The maximum entry size is outside [`PAIR_BYTES_RANGE`].
    #[error(
        "the maximum entry size must be {} to {} bytes, not {pair_bytes}",
        PAIR_BYTES_RANGE.start(),
        PAIR_BYTES_RANGE.end()
    )]
    PairBytes {
        /// The rejected size.
        pair_bytes: u32,
    },
    /// A member's weight is too large.
    #[error("{name} cannot have weight {weight}; the maximum is {}", kvorum_ring::MAX_WEIGHT)]
    Weight {
        /// The member's name.
        name: String,
        /// The weight.
        weight: u32,
    },
    /// Another member has the name.
    #[error("another member is called {name}")]
    NameTaken {
        /// The name.
        name: String,
    },
    /// There is no such member.
    #[error("node {node} is not a member of the layout")]
    NoMember {
        /// The node.
        node: NodeId,
    },
    /// Removing the member would lose data.
    #[error(
        "{name} has the only complete replica of {partitions} partitions: start it, wait for any \
         recovering replicas to resync, or accept the data loss with `kvctl node remove --lost \
         {name} --force`"
    )]
    LastReplica {
        /// The member's name.
        name: String,
        /// The number of partitions with no other complete replica.
        partitions: usize,
    },
    /// Removing the members together would lose data.
    #[error(
        "{partitions} partitions have no complete replica except on {}: start a node, wait for any \
         recovering replicas to resync, or accept the data loss with --force",
        names.join(", ")
    )]
    LastReplicas {
        /// The names of the members that hold those partitions.
        names: Vec<String>,
        /// The number of partitions with no other complete replica.
        partitions: usize,
    },
    /// A keyspace's settings require more replicas than the change would leave.
    #[error("the change conflicts with keyspace `{name}`: {why}; change its settings first")]
    Keyspace {
        /// The keyspace's name.
        name: String,
        /// The requirement that would not be met.
        why: String,
    },
    /// The change would reduce the number or the spread of replicas, and was not forced.
    #[error("{why}; pass --force if this is intended")]
    Unsafe {
        /// Which replicas would be lost.
        why: String,
    },
    /// There are more members than a [`MemberIndex`] can address.
    #[error("a layout has at most 65535 members, not {count}")]
    TooManyMembers {
        /// The number of members.
        count: usize,
    },
}

impl Layout {
    /// Computes the first layout from the initial members.
    ///
    /// # Errors
    /// Fails if no member can hold data.
    pub fn found(
        partitions: Partitions,
        replication: &Replication,
        mut members: Vec<LayoutMember>,
    ) -> Result<Self, LayoutError> {
        members.sort_by_key(|member| member.id);
        let candidates = draft::placement_members(&members, &BTreeSet::new());
        let rows = balance_copysets(partitions, replication, &candidates, &[], &[])?;
        let drafts = rows.into_iter().map(Draft::of).collect();
        let removed = BTreeSet::new();
        let pools = replication.clone().into();
        let parts = draft::Parts { pools, members, removed, drafts, exclusions: Vec::new() };
        parts.layout(1, partitions, DEFAULT_PAIR_BYTES)
    }

    /// Builds a layout from its stored or received parts. `rows` and `fallbacks` cover all pools.
    ///
    /// # Errors
    /// Fails if the parts are inconsistent.
    pub fn from_parts(
        epoch: u64,
        pools: impl Into<Pools>,
        members: Vec<LayoutMember>,
        hash_space: Partitions,
        rows: Vec<Vec<MemberIndex>>,
        fallbacks: Vec<Vec<MemberIndex>>,
    ) -> Result<Self, LayoutError> {
        if members.len() > usize::from(MemberIndex::MAX) {
            return Err(LayoutError::TooManyMembers { count: members.len() });
        }
        if !members.is_sorted_by(|a, b| a.id < b.id) {
            return Err(LayoutError::Unsorted);
        }
        let count = members.len();
        if let Some(index) =
            rows.iter().chain(&fallbacks).flatten().find(|index| usize::from(**index) >= count)
        {
            return Err(LayoutError::UnknownMember { index: *index, count });
        }
        let pools = pools.into();
        if pools.owners.len() > max_pools(hash_space) {
            return Err(LayoutError::TooManyPools { count: pools.owners.len() });
        }
        let table = ReplicaTable::new(hash_space, pools.ids().count(), rows, fallbacks)?;
        if let Some((partition, _)) = table.rows().find(|(_, row)| row.is_empty()) {
            return Err(LayoutError::NoReplica { partition });
        }
        let wanted = Arc::new(table.rows().map(|(_, row)| row.to_vec()).collect());
        let rows = vec![Row::default(); table.rows().count()];
        Ok(Self {
            epoch,
            hash_space,
            pools,
            members,
            removed: BTreeSet::new(),
            table: Arc::new(table),
            rows,
            wanted,
            pair_bytes: DEFAULT_PAIR_BYTES,
            exclusions: Arc::default(),
            transfer_rate: None,
            leading_centre: None,
        })
    }

    /// Sets the target replica sets, in partition order, and the members removed as lost.
    ///
    /// # Errors
    /// Fails if a replica set refers to a member that does not exist.
    pub fn with_plan(
        self,
        wanted: Vec<Vec<MemberIndex>>,
        removed: BTreeSet<NodeId>,
    ) -> Result<Self, LayoutError> {
        let count = self.members.len();
        if let Some(index) = wanted.iter().flatten().find(|index| usize::from(**index) >= count) {
            return Err(LayoutError::UnknownMember { index: *index, count });
        }
        Ok(Self { wanted: Arc::new(wanted), removed, ..self })
    }

    /// Sets the state of each replica set, in partition order.
    #[must_use]
    pub fn with_rows(mut self, rows: impl IntoIterator<Item = Row>) -> Self {
        self.rows.iter_mut().zip(rows).for_each(|(row, new)| *row = new);
        self
    }

    /// Sets the maximum entry size. It is part of the layout so that all nodes use the same limit.
    ///
    /// # Errors
    /// Fails if the limit is outside [`PAIR_BYTES_RANGE`].
    pub fn with_pair_bytes(self, pair_bytes: u32) -> Result<Self, LayoutError> {
        if PAIR_BYTES_RANGE.contains(&pair_bytes) {
            Ok(Self { pair_bytes, ..self })
        } else {
            Err(LayoutError::PairBytes { pair_bytes })
        }
    }

    /// Sets the cluster's limit on rebalancing traffic.
    #[must_use]
    pub fn with_transfer_rate(self, transfer_rate: Option<TransferRate>) -> Self {
        Self { transfer_rate, ..self }
    }

    /// The cluster's limit on rebalancing traffic; `None` if no operator has set one.
    #[must_use]
    #[inline]
    pub fn transfer_rate(&self) -> Option<TransferRate> {
        self.transfer_rate
    }

    /// The maximum entry size (key plus value), in bytes.
    #[must_use]
    #[inline]
    pub fn pair_bytes(&self) -> u32 {
        self.pair_bytes
    }

    /// The maximum record size after a write to a `causal` keyspace, including all siblings, in
    /// bytes: twice the maximum entry size, but at least 128 KiB. Merging replicas can exceed it,
    /// and the message size limit allows for that.
    #[must_use]
    #[inline]
    pub fn sibling_bytes(&self) -> usize {
        (2 * self.pair_bytes as usize).max(128 << 10)
    }

    /// The layout's epoch, which starts at 1.
    #[must_use]
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// The state of a partition's replica set.
    #[must_use]
    #[inline]
    pub fn row(&self, partition: PartitionId) -> Row {
        self.rows.get(usize::from(partition.0)).copied().unwrap_or_default()
    }

    /// The partitions for which `node` is recovering, with their replica set versions.
    #[inline]
    pub fn silent(&self, node: NodeId) -> impl Iterator<Item = (PartitionId, RowVersion)> + '_ {
        self.rows_with(node, |row| row.silent)
    }

    /// The partitions of which `node` is a full replica: neither pending nor recovering.
    pub fn whole(&self, node: NodeId) -> impl Iterator<Item = PartitionId> + '_ {
        let index = self.index_of(node);
        self.table.rows().zip(&self.rows).filter_map(move |((partition, replicas), row)| {
            let slot = replicas.iter().position(|replica| Some(*replica) == index)?;
            (!row.silent.union(row.joining).contains(slot)).then_some(partition)
        })
    }

    /// The partitions that `node` must stream from the other replicas, with their replica set
    /// versions. The node is recovering, is pending, or remains while another replica leaves. A
    /// [lost](Self::is_lost) partition is streamed too, to copy its intact keys, but stays here.
    #[inline]
    pub fn to_fill(&self, node: NodeId) -> impl Iterator<Item = (PartitionId, RowVersion)> + '_ {
        self.rows_with(node, |row| row.silent.union(row.fetching))
    }

    fn rows_with(
        &self,
        node: NodeId,
        slots: fn(&Row) -> ReplicaSet,
    ) -> impl Iterator<Item = (PartitionId, RowVersion)> + '_ {
        let index = self.index_of(node);
        self.table.rows().zip(&self.rows).filter_map(move |((partition, replicas), row)| {
            let slots = slots(row);
            let is_one = |slot: usize| replicas.get(slot).copied() == index;
            let is_named = index.is_some() && slots.iter().any(is_one);
            is_named.then_some((partition, row.since))
        })
    }

    /// The current replicas of a partition. Excludes a pending replica, although it accepts writes.
    #[must_use]
    pub fn holders(&self, partition: PartitionId) -> Vec<MemberIndex> {
        let joining = self.row(partition).joining;
        let replicas = self.table.replicas(partition).iter().enumerate();
        replicas.filter(|(slot, _)| !joining.contains(*slot)).map(|(_, index)| *index).collect()
    }

    /// The target replica set of a partition.
    #[must_use]
    #[inline]
    pub fn wanted(&self, partition: PartitionId) -> &[MemberIndex] {
        self.wanted.get(usize::from(partition.0)).map_or(&[], Vec::as_slice)
    }

    /// Whether rebalancing is in progress.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        self.all_partitions().any(|partition| self.is_partition_moving(partition))
    }

    fn is_partition_moving(&self, partition: PartitionId) -> bool {
        let replicas = self.table.replicas(partition);
        let wanted = self.wanted(partition);
        !self.row(partition).joining.is_empty()
            || replicas.len() != wanted.len()
            || wanted.iter().any(|node| !replicas.contains(node))
    }

    /// Whether an operator has removed `node` as permanently lost. It may still appear in replica
    /// sets, but no replica waits for it.
    #[must_use]
    #[inline]
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.contains(&node)
    }

    /// The members that were removed as permanently lost.
    #[must_use]
    #[inline]
    pub fn removed(&self) -> &BTreeSet<NodeId> {
        &self.removed
    }

    /// The cluster's replication factor in each data centre. [Pools](Self::pools) have their own.
    #[must_use]
    #[inline]
    pub fn replication(&self) -> &Replication {
        &self.pools.shared
    }

    /// The members, in ascending order of their ids.
    #[must_use]
    #[inline]
    pub fn members(&self) -> &[LayoutMember] {
        &self.members
    }

    /// The replicas and fallback nodes of each partition.
    #[must_use]
    #[inline]
    pub fn table(&self) -> &ReplicaTable {
        &self.table
    }

    /// The division of the hash space, which gives each pool its number of partitions.
    #[must_use]
    #[inline]
    pub fn hash_space(&self) -> Partitions {
        self.hash_space
    }

    /// The partitions of all pools, in ascending order.
    #[inline]
    pub fn all_partitions(&self) -> impl DoubleEndedIterator<Item = PartitionId> + Clone + use<> {
        (0..self.partition_count()).map(|number| PartitionId(number as u16))
    }

    /// The number of partitions in all pools.
    #[must_use]
    #[inline]
    pub fn partition_count(&self) -> u32 {
        self.rows.len() as u32
    }

    /// Whether any pool has a partition.
    #[must_use]
    #[inline]
    pub fn has_partition(&self, partition: PartitionId) -> bool {
        usize::from(partition.0) < self.rows.len()
    }

    /// The index of a node in [`Self::members`].
    #[must_use]
    #[inline]
    pub fn index_of(&self, id: NodeId) -> Option<MemberIndex> {
        let found = self.members.binary_search_by_key(&id, |member| member.id).ok()?;
        MemberIndex::try_from(found).ok()
    }

    /// The number of replicas that a node holds, excluding pending ones.
    #[must_use]
    pub fn share(&self, id: NodeId) -> usize {
        let Some(index) = self.index_of(id) else { return 0 };
        let is_replica = |((_, replicas), row): &((PartitionId, &[MemberIndex]), &Row)| {
            let slot = replicas.iter().position(|replica| *replica == index);
            slot.is_some_and(|slot| !row.joining.contains(slot))
        };
        self.table.rows().zip(&self.rows).filter(is_replica).count()
    }

    /// The number of replicas that a node will hold after rebalancing.
    #[must_use]
    #[inline]
    pub fn wanted_share(&self, id: NodeId) -> usize {
        let index = self.index_of(id);
        let is_wanted = |row: &&Vec<MemberIndex>| index.is_some_and(|index| row.contains(&index));
        self.wanted.iter().filter(is_wanted).count()
    }
}
