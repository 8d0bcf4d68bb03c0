//! The layout: which nodes hold which partition, as agreed by the whole cluster and known to every
//! node. How one follows on another, when nodes come and go, is in `layout/change.rs` and
//! `layout/draft.rs`; `layout/safety.rs` decides whether a change is safe.

mod change;
mod draft;
mod exclusion;
mod safety;
#[cfg(test)]
mod tests;

use core::num::NonZeroU64;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_quorum::ReplicaSet;
use kvorum_ring::{PartitionId, PartitionTable, Partitions, Replication, balance};

use crate::{NodeId, RowVersion};

pub use change::{LayoutChange, Move};
use draft::Draft;
pub use exclusion::{Exclusion, ExclusionReason, MAX_EXCLUSIONS};

/// A node's place in [`Layout::members`].
pub type MemberIndex = u16;

/// Who holds which partition, and how these replicas stand. Immutable: a change is a new one.
#[derive(Clone, Debug, PartialEq)]
pub struct Layout {
    epoch: u64,
    replication: Replication,
    members: Vec<LayoutMember>,
    /// Those among them that are lost for good.
    removed: BTreeSet<NodeId>,
    table: Arc<PartitionTable<MemberIndex>>,
    rows: Vec<Row>,
    /// Who is to hold each partition in the end.
    wanted: Arc<Vec<Vec<MemberIndex>>>,
    pair_bytes: u32,
    exclusions: Arc<[Exclusion]>,
    transfer_rate: Option<TransferRate>,
}

/// The limit on rebalancing traffic that an operator has set for the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferRate {
    /// Bytes that each node fetches per second; `None` uses the capacity that requests leave.
    pub bytes_per_second: Option<NonZeroU64>,
    /// The cluster version that set it. It tells two commands with the same rate apart.
    pub version: u64,
}

impl TransferRate {
    /// A rate from its stored or received parts; 0 bytes per second means automatic.
    #[must_use]
    pub fn new(bytes_per_second: u64, version: u64) -> Self {
        Self { bytes_per_second: NonZeroU64::new(bytes_per_second), version }
    }
}

/// How the replicas of one partition stand, as the cluster has agreed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// Since when it stands so, as far as answers are concerned: what a replica answered before
    /// does not count beside what another answers after.
    pub since: RowVersion,
    /// The replicas, by their place in the row, that may lack acknowledged writes. They take writes
    /// and answer no reads until they have fetched what the others hold.
    pub silent: ReplicaSet,
    /// The last replica, if it is a newcomer: it takes writes, and gets a place for good when it
    /// has fetched what the others hold.
    pub joining: ReplicaSet,
    /// The one that goes then.
    pub leaving: ReplicaSet,
    /// Who has yet to fetch that.
    pub fetching: ReplicaSet,
}

/// The largest key and value together that a cluster takes unless its founder decides otherwise, in
/// bytes.
pub const DEFAULT_PAIR_BYTES: u32 = 10 << 10;
/// What its founder may decide on, in bytes.
pub const PAIR_BYTES_RANGE: core::ops::RangeInclusive<u32> = 1 << 10..=1 << 20;

/// A node as the layout was computed from it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LayoutMember {
    /// The node.
    pub id: NodeId,
    /// Its name: unique in the cluster.
    pub name: Arc<str>,
    /// Its data centre.
    pub dc: Arc<str>,
    /// Its rack.
    pub rack: Arc<str>,
    /// Its share relative to the others'.
    pub weight: u32,
}

/// Why there is no such layout.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LayoutError {
    /// The partition table does not fit together, or cannot be computed.
    #[error(transparent)]
    Ring(#[from] kvorum_ring::Error),
    /// The members are not sorted by id, or one appears twice.
    #[error("the members are not in strictly ascending order of their ids")]
    Unsorted,
    /// A row names a member that does not exist.
    #[error("a row names member {index} of {count}")]
    UnknownMember {
        /// The index it names.
        index: MemberIndex,
        /// How many there are.
        count: usize,
    },
    /// A partition that nobody would hold.
    #[error(
        "no member holds partition {partition}: do the replication factors name the members' data \
         centres?"
    )]
    NoReplica {
        /// The partition.
        partition: PartitionId,
    },
    /// The limit of pairs lies outside [`PAIR_BYTES_RANGE`].
    #[error(
        "the limit of a pair is {} to {} bytes, not {pair_bytes}",
        PAIR_BYTES_RANGE.start(),
        PAIR_BYTES_RANGE.end()
    )]
    PairBytes {
        /// What it was.
        pair_bytes: u32,
    },
    /// A member's weight is too large.
    #[error("{name} cannot have weight {weight}; the largest is {}", kvorum_ring::MAX_WEIGHT)]
    Weight {
        /// Its name.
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
    #[error("{node} is no member that holds data")]
    NoMember {
        /// The node.
        node: NodeId,
    },
    /// What a member holds would be lost with it.
    #[error(
        "nobody but {name} has all of {partitions} partitions: start it, wait if others still \
         fetch what they lack, or go on with what there is by `kvctl node remove --lost {name} \
         --force`"
    )]
    LastReplica {
        /// Its name.
        name: String,
        /// How many partitions nobody else holds.
        partitions: usize,
    },
    /// A keyspace asks for more replicas.
    #[error("keyspace `{name}` does not allow it: {why}; change its settings first")]
    Keyspace {
        /// Its name.
        name: String,
        /// What it asks for.
        why: String,
    },
    /// The change would reduce the number or the spread of replicas, and was not forced.
    #[error("{why}; pass --force if this is intended")]
    Unsafe {
        /// Which replicas would be lost.
        why: String,
    },
    /// More members than a row can name.
    #[error("a layout has at most 65535 members, not {count}")]
    TooManyMembers {
        /// How many there were.
        count: usize,
    },
}

impl Layout {
    /// Computes the first layout from the members that found the cluster.
    ///
    /// # Errors
    /// When no member takes a share.
    pub fn found(
        partitions: Partitions,
        replication: &Replication,
        mut members: Vec<LayoutMember>,
    ) -> Result<Self, LayoutError> {
        members.sort_by_key(|member| member.id);
        let willing = draft::willing(&members, &BTreeSet::new());
        let rows = balance(partitions, replication, &willing, &[], &[])?;
        let drafts = rows.into_iter().map(Draft::of).collect();
        let removed = BTreeSet::new();
        let replication = replication.clone();
        let parts = draft::Parts { replication, members, removed, drafts, exclusions: Vec::new() };
        parts.layout(1, partitions, DEFAULT_PAIR_BYTES)
    }

    /// Puts a layout together from its stored or received parts.
    ///
    /// # Errors
    /// When they do not fit together.
    pub fn from_parts(
        epoch: u64,
        replication: Replication,
        members: Vec<LayoutMember>,
        partitions: Partitions,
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
        let table = PartitionTable::from_rows(partitions, rows, fallbacks)?;
        if let Some((partition, _)) = table.rows().find(|(_, row)| row.is_empty()) {
            return Err(LayoutError::NoReplica { partition });
        }
        let wanted = Arc::new(table.rows().map(|(_, row)| row.to_vec()).collect());
        let (table, rows) = (Arc::new(table), vec![Row::default(); partitions.count() as usize]);
        Ok(Self {
            epoch,
            replication,
            members,
            removed: BTreeSet::new(),
            table,
            rows,
            wanted,
            pair_bytes: DEFAULT_PAIR_BYTES,
            exclusions: Arc::default(),
            transfer_rate: None,
        })
    }

    /// Who is to hold each partition in the end, in the order of the partitions; and which members
    /// are lost for good.
    ///
    /// # Errors
    /// When a row names a member that does not exist.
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

    /// How the replicas of each partition stand, in the order of the partitions.
    #[must_use]
    pub fn with_rows(mut self, rows: impl IntoIterator<Item = Row>) -> Self {
        self.rows.iter_mut().zip(rows).for_each(|(row, new)| *row = new);
        self
    }

    /// Sets another limit of pairs for the cluster: it travels with the layout, so that every
    /// node has the same.
    ///
    /// # Errors
    /// When the limit lies outside [`PAIR_BYTES_RANGE`].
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
    pub fn transfer_rate(&self) -> Option<TransferRate> {
        self.transfer_rate
    }

    /// The largest key and value together, in bytes.
    #[must_use]
    pub fn pair_bytes(&self) -> u32 {
        self.pair_bytes
    }

    /// The largest record that a write to a `causal` keyspace may leave, all siblings together, in
    /// bytes: two pairs, but at least 128 KiB. Merging replicas may exceed it; a message has room
    /// for that.
    #[must_use]
    pub fn sibling_bytes(&self) -> usize {
        (2 * self.pair_bytes as usize).max(128 << 10)
    }

    /// Its version: 1 for the founding one.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// How the replicas of a partition stand.
    #[must_use]
    pub fn row(&self, partition: PartitionId) -> Row {
        self.rows.get(usize::from(partition.0)).copied().unwrap_or_default()
    }

    /// The partitions of a node that it may lack acknowledged writes of, with the versions of their
    /// rows.
    pub fn silent(&self, node: NodeId) -> impl Iterator<Item = (PartitionId, RowVersion)> + '_ {
        self.rows_with(node, |row| row.silent)
    }

    /// The partitions in which a node has a place, and lacks nothing.
    pub fn whole(&self, node: NodeId) -> impl Iterator<Item = PartitionId> + '_ {
        let index = self.index_of(node);
        self.table.rows().zip(&self.rows).filter_map(move |((partition, replicas), row)| {
            let place = replicas.iter().position(|replica| Some(*replica) == index)?;
            (!row.silent.union(row.joining).contains(place)).then_some(partition)
        })
    }

    /// The partitions of which a node must fetch all that others hold, with the versions of their
    /// rows: it may lack writes of them, gets a place, or stays where another one goes.
    pub fn to_fill(&self, node: NodeId) -> impl Iterator<Item = (PartitionId, RowVersion)> + '_ {
        self.rows_with(node, |row| row.silent.union(row.fetching))
    }

    fn rows_with(
        &self,
        node: NodeId,
        places: fn(&Row) -> ReplicaSet,
    ) -> impl Iterator<Item = (PartitionId, RowVersion)> + '_ {
        let index = self.index_of(node);
        self.table.rows().zip(&self.rows).filter_map(move |((partition, replicas), row)| {
            let places = places(row);
            let is_one = |place: usize| replicas.get(place).copied() == index;
            let is_named = index.is_some() && places.iter().any(is_one);
            is_named.then_some((partition, row.since))
        })
    }

    /// Who has a place in a partition. A newcomer takes writes, too, and has none yet.
    #[must_use]
    pub fn holders(&self, partition: PartitionId) -> Vec<MemberIndex> {
        let joining = self.row(partition).joining;
        let replicas = self.table.replicas(partition).iter().enumerate();
        replicas.filter(|(place, _)| !joining.contains(*place)).map(|(_, index)| *index).collect()
    }

    /// Who is to hold a partition in the end.
    #[must_use]
    pub fn wanted(&self, partition: PartitionId) -> &[MemberIndex] {
        self.wanted.get(usize::from(partition.0)).map_or(&[], Vec::as_slice)
    }

    /// Whether partitions are on their way from one node to another.
    #[must_use]
    pub fn is_moving(&self) -> bool {
        self.table.rows().any(|(partition, replicas)| {
            let wanted = self.wanted(partition);
            !self.row(partition).joining.is_empty()
                || replicas.len() != wanted.len()
                || wanted.iter().any(|node| !replicas.contains(node))
        })
    }

    /// Whether an operator has said that a member is lost for good. It may still have places:
    /// nobody waits for it there.
    #[must_use]
    pub fn is_removed(&self, node: NodeId) -> bool {
        self.removed.contains(&node)
    }

    /// The members that are lost for good.
    #[must_use]
    pub fn removed(&self) -> &BTreeSet<NodeId> {
        &self.removed
    }

    /// How many replicas each data centre keeps.
    #[must_use]
    pub fn replication(&self) -> &Replication {
        &self.replication
    }

    /// The members, in ascending order of their ids.
    #[must_use]
    pub fn members(&self) -> &[LayoutMember] {
        &self.members
    }

    /// The rows of replicas and fallbacks.
    #[must_use]
    pub fn table(&self) -> &PartitionTable<MemberIndex> {
        &self.table
    }

    /// The number of partitions.
    #[must_use]
    pub fn partitions(&self) -> Partitions {
        self.table.partitions()
    }

    /// The place of a node among the members.
    #[must_use]
    pub fn index_of(&self, id: NodeId) -> Option<MemberIndex> {
        let found = self.members.binary_search_by_key(&id, |member| member.id).ok()?;
        MemberIndex::try_from(found).ok()
    }

    /// In how many partitions a node has a place.
    #[must_use]
    pub fn share(&self, id: NodeId) -> usize {
        let Some(index) = self.index_of(id) else { return 0 };
        let has_place = |((_, replicas), row): &((PartitionId, &[MemberIndex]), &Row)| {
            let place = replicas.iter().position(|replica| *replica == index);
            place.is_some_and(|place| !row.joining.contains(place))
        };
        self.table.rows().zip(&self.rows).filter(has_place).count()
    }

    /// How many places a node is to have in the end.
    #[must_use]
    pub fn wanted_share(&self, id: NodeId) -> usize {
        let index = self.index_of(id);
        let is_wanted = |row: &&Vec<MemberIndex>| index.is_some_and(|index| row.contains(&index));
        self.wanted.iter().filter(is_wanted).count()
    }
}
