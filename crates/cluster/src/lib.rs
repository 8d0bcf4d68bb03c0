//! The cluster state: everything that the nodes have agreed on, as one immutable, versioned value.
//! A change produces a new version, which `kvorum-control` gets decided.
//!
//! [`Cluster`] holds the [`Layout`] and the [`Catalog`]. A [`View`] adds what one node knows of the
//! members, and is what its shards work with. They answer with a [`Report`].

#![forbid(unsafe_code)]

mod availability;
mod backup;
mod catalog;
mod conditions;
mod consistency;
mod fitness;
mod gc;
mod layout;
mod now;
mod pool;
mod quorums;
mod replication;
mod report;
mod security;
#[cfg(test)]
mod tests;
mod view;
mod voters;

use core::fmt;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_record::{ClusterId, DirectoryId, NodeId, RowVersion, Secret};
use kvorum_ring::{PartitionId, Partitions, Replication};

pub use backup::{BackupRecord, BadBackupRecord};
pub use catalog::{
    CacheSettings, Catalog, CatalogError, Conversion, ConversionPhase, DEFAULT_KEYSPACE,
    DEFAULT_KEYSPACE_NAME, Keyspace, KeyspaceChange, KeyspaceOptions, MAX_RANGE_JOURNALS,
    MAX_RANGES, Mode, OwnReplication, Relocation, Settings, UNSPLIT_LABEL, check_version_floor,
    range_remedy,
};
pub use conditions::{Conditions, MAX_ROUND_TRIP, clocks_agree};
pub use consistency::Consistency;
pub use fitness::{Bar, ClockFault, Fitness, MAX_DRIFT};
pub use gc::{
    AbsenceRules, GcCounts, GcHoldup, GcMutant, GcReport, GcStatus, GcTimes, HoldupReason,
    PurgeWait, millis, purge_waits,
};
pub use layout::{
    DEFAULT_PAIR_BYTES, Exclusion, ExclusionReason, Layout, LayoutChange, LayoutError,
    LayoutMember, MemberIndex, Move, PAIR_BYTES_RANGE, PoolOwner, Pools, ReplicaTable, Row,
    TransferRate,
};
pub use now::Now;
pub use pool::PoolId;
pub use quorums::LostQuorums;
pub use report::{
    Agreement, BacklogReport, CatchUpProgress, ClearedPools, ConversionReport, CopyState, DISK_LOW,
    Divergence, HighestVersion, HintQueue, HistoryReport, JournalCopy, PeerBacklog, Progress,
    PullProgress, RepairProgress, Report, StoreError, VerifyReport,
};
pub use view::{Address, MEMORY_LABEL, Replica, View, ViewMember};
pub use voters::{Candidate, Voter};

/// The oldest peer protocol that this version speaks, which is the newest of release 0.3.0.
pub const OLDEST_PROTOCOL: u32 = 15;
/// The first peer protocol in which every default is the safe choice. Until a cluster switches to
/// it, old and new nodes must agree on the meaning of a setting that was never named.
pub const SAFE_DEFAULTS_PROTOCOL: u32 = 16;

/// Number of recent change ids kept for deduplication.
pub const RECENT_CHANGES: usize = 256;
/// Minimum jump of the version number on recovery, to skip any versions that were decided but are
/// unknown to the surviving nodes.
const VERSION_JUMP: u64 = 1_000_000;
/// Minimum jump of keyspace ids on recovery. The actual jump is random, up to twice this, so that
/// two independent recoveries do not assign the same ids.
const KEYSPACE_ID_JUMP: u32 = 1 << 13;

/// Identifies one cluster state. Versions are ordered, and the higher one wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterVersion {
    /// Number of times the cluster was recovered after losing a majority of its voters.
    pub recoveries: u32,
    /// The recovery epoch: a random number drawn by the last recovery, to distinguish concurrent
    /// recoveries. It is 1 before any recovery, and 0 for states that the initial member decided
    /// alone, in builds that predate voters.
    pub line: u64,
    /// Increases by one with every decision.
    pub number: u64,
}

impl ClusterVersion {
    /// The version of a newly bootstrapped cluster.
    pub const FIRST: Self = Self { recoveries: 0, line: 1, number: 1 };

    /// The version that is decided next.
    #[must_use]
    pub fn next(self) -> Self {
        Self { number: self.number + 1, ..self }
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.number)
    }
}

/// Identifies a requested change by its proposing node and a number local to that node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChangeId {
    /// The proposing node.
    pub node: NodeId,
    /// Unique among that node's changes.
    pub ticket: u64,
}

/// Parameters of the first layout, from the configuration of the initial members.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// Number of nodes that must be present before the first layout is computed.
    pub nodes: u32,
    /// Number of partitions.
    pub partitions: Partitions,
    /// The replication factor of each data centre.
    pub replication: Replication,
    /// Maximum entry size (key plus value), in bytes.
    pub pair_bytes: u32,
}

/// One version of the cluster state.
#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    /// The cluster's id.
    pub id: ClusterId,
    /// The version of this state.
    pub version: ClusterVersion,
    /// The peer protocol version in use. Every member supports it.
    pub protocol: u32,
    /// The nodes that vote on the next version, in ascending order.
    pub voters: Vec<Voter>,
    /// Parameters of the first layout.
    pub plan: Plan,
    /// The placement of replicas; `None` until enough nodes have been present.
    pub layout: Option<Arc<Layout>>,
    /// The keyspaces, and the secret that the members share.
    pub catalog: Arc<Catalog>,
    /// Ids of the most recent changes requested by operators or nodes, oldest first.
    pub changes: Vec<ChangeId>,
}

impl Cluster {
    /// Creates the first state of a cluster. It has a layout if there are enough initial members.
    ///
    /// # Errors
    /// Fails if the planned layout cannot be built from these members.
    pub fn found(
        id: ClusterId,
        secret: Secret,
        protocol: u32,
        plan: Plan,
        members: &[Candidate],
    ) -> Result<Self, LayoutError> {
        let cluster = Self {
            id,
            version: ClusterVersion::FIRST,
            protocol,
            voters: voters::chosen(&[], members, members.len()),
            catalog: Arc::new(Catalog::found(secret)),
            layout: None,
            changes: Vec::new(),
            plan,
        };
        let mut names = BTreeSet::new();
        let weighted = members.iter().filter(|member| member.member.weight > 0);
        let weighted: Vec<Candidate> =
            weighted.filter(|member| names.insert(&member.member.name)).cloned().collect();
        if weighted.len() < cluster.plan.nodes as usize {
            return Ok(cluster);
        }
        let layout = Some(cluster.first_layout(&weighted)?);
        Ok(Self { layout, ..cluster })
    }

    fn first_layout(&self, present: &[Candidate]) -> Result<Arc<Layout>, LayoutError> {
        let Plan { partitions, replication, pair_bytes, .. } = &self.plan;
        let members = present.iter().map(|candidate| candidate.member.clone()).collect();
        let layout = Layout::found(*partitions, replication, members)?;
        Ok(Arc::new(layout.with_pair_bytes(*pair_bytes)?))
    }

    /// An unchanged copy at the next version.
    fn next(&self) -> Self {
        self.at(self.version.next())
    }

    /// A copy of this state with another version.
    pub fn at(&self, version: ClusterVersion) -> Self {
        let catalog = Arc::new(self.catalog.at(version.number));
        Self { version, catalog, ..self.clone() }
    }

    /// The next version, with the first layout computed over the `present` nodes.
    ///
    /// # Errors
    /// Fails if the planned layout cannot be built from these nodes.
    pub fn laid_out(&self, present: &[Candidate]) -> Result<Self, LayoutError> {
        let layout = Some(self.first_layout(present)?);
        Ok(Self { layout, voters: self.next_voters(present, present.len()), ..self.next() })
    }

    /// The next version, with missing voters replaced and more added if there are too few; `None`
    /// if no change is needed. `present` lists the nodes that can vote.
    #[must_use]
    pub fn with_present_voters(&self, present: &[Candidate]) -> Option<Self> {
        let members = self.members().iter().filter(|member| member.weight > 0).count().max(1);
        let voters = self.next_voters(present, members);
        (voters != self.voters).then(|| Self { voters, ..self.next() })
    }

    fn next_voters(&self, present: &[Candidate], members: usize) -> Vec<Voter> {
        voters::chosen(&self.voters, present, members)
    }

    /// Whether this state was written for a peer protocol that this version does not speak. Until
    /// the members have agreed to switch, they serve no data, so that the older release can still
    /// open their directories.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.protocol < OLDEST_PROTOCOL
    }

    /// The next version, which uses a newer peer protocol.
    #[must_use]
    pub fn with_protocol(&self, protocol: u32) -> Self {
        let next = Self { protocol, ..self.next() };
        let has_journals = self.catalog.storage_ids().any(|id| self.catalog.has_journals(id));
        if has_journals && self.is_outdated() {
            // The journals have no stamps yet. No term, checkpoint or stream from that time may go
            // on once others use them.
            return next.with_new_replica_set_versions();
        }
        next
    }

    /// Starts the record of [pins](Catalog::pins) for the keyspaces that have none, within this
    /// version. Before the switch to [`SAFE_DEFAULTS_PROTOCOL`], an older node would drop it.
    #[must_use]
    pub fn with_pins_recorded(mut self) -> Self {
        if self.protocol >= SAFE_DEFAULTS_PROTOCOL
            && let Some(catalog) = self.catalog.with_unmarked_boundaries_pinned()
        {
            self.catalog = Arc::new(catalog);
        }
        self
    }

    /// The keyspaces whose unnamed levels are local until the switch to [`SAFE_DEFAULTS_PROTOCOL`].
    pub fn keyspaces_that_must_name_levels(&self) -> impl Iterator<Item = &Keyspace> {
        let members = self.members();
        let has_local_defaults = self.protocol < SAFE_DEFAULTS_PROTOCOL
            && members.iter().any(|member| member.dc != members[0].dc);
        let keyspaces = if has_local_defaults { self.catalog.keyspaces() } else { &[] };
        keyspaces.iter().filter(|keyspace| {
            keyspace.settings.read.is_none() || keyspace.settings.write.is_none()
        })
    }

    /// The keyspaces that use fallback nodes only until the switch to [`SAFE_DEFAULTS_PROTOCOL`].
    pub fn keyspaces_that_stop_using_fallbacks(&self) -> impl Iterator<Item = &Keyspace> {
        let has_fallbacks = |layout: &Arc<Layout>| {
            layout.all_partitions().any(|id| !layout.table().fallbacks(id).is_empty())
        };
        let uses_fallbacks = self.protocol < SAFE_DEFAULTS_PROTOCOL
            && self.layout.as_ref().is_some_and(has_fallbacks);
        let keyspaces = if uses_fallbacks { self.catalog.keyspaces() } else { &[] };
        keyspaces.iter().filter(|keyspace| keyspace.settings.consistency.is_none())
    }

    /// Applies a keyspace change. Returns the next version, or the current one if the change is a
    /// no-op, and the affected keyspace.
    ///
    /// # Errors
    /// Fails if the change is invalid, or if the layout cannot satisfy the keyspace's settings.
    pub fn apply(
        &self,
        id: ChangeId,
        change: &KeyspaceChange,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let (catalog, keyspace) = self.catalog.apply(change)?;
        let mut next = match change {
            KeyspaceChange::Create { replication: Some(requested), .. } => {
                self.with_created(catalog, &keyspace, requested)?
            }
            KeyspaceChange::Replicate { replication, may_reject_writes, .. } => {
                self.with_replicated(&keyspace, replication, *may_reject_writes)?
            }
            _ if catalog == *self.catalog => self.clone(),
            _ => self.with_catalog(catalog),
        };
        if next.version == self.version {
            return Ok((next, keyspace));
        }
        next.check_partitions_of(&keyspace)?;
        if let Some(layout) = &next.layout
            && matches!(
                change,
                KeyspaceChange::Create { .. }
                    | KeyspaceChange::Alter { .. }
                    | KeyspaceChange::Replicate { .. }
            )
        {
            next.check_settings(&keyspace, layout)?;
        }
        // New replica set versions end all terms. A replica that has the change, such as a version
        // floor, then accepts nothing from a leader that has not heard of it.
        if change.renews_replica_sets() {
            next = next.with_new_replica_set_versions();
        }
        Ok((next.with_change_id(id), keyspace))
    }

    /// Checks that the partitions exist which a keyspace's placement names.
    fn check_partitions_of(&self, keyspace: &Keyspace) -> Result<(), CatalogError> {
        let placement = (self.catalog.conversion_of(keyspace.id))
            .map_or(self.catalog.placement(keyspace.id), |running| running.placement);
        let highest_partition = match self.catalog.ranges(keyspace.id) {
            Some(ranges) => ranges.journals().pop_last(),
            None => placement.first_partition().map(|partition| partition.0.into()),
        };
        let count =
            self.layout.as_deref().map_or(self.plan.partitions.count(), Layout::partition_count);
        if highest_partition >= Some(count) {
            return Err(CatalogError::Unfit { what: "a placement names no partition" });
        }
        Ok(())
    }

    /// Checks a keyspace's settings against its pool, and against the one that it is copied to.
    fn check_settings(&self, keyspace: &Keyspace, layout: &Layout) -> Result<(), CatalogError> {
        if let Some(running) = self.catalog.conversion_of(keyspace.id) {
            keyspace.settings.check(layout, running.pool)?;
        }
        keyspace.settings.check(layout, self.catalog.pool(keyspace.id))
    }

    /// The next version, with another catalog. It frees the pools which that does not use.
    pub fn with_catalog(&self, catalog: Catalog) -> Self {
        Self { catalog: Arc::new(catalog), ..self.clone() }.next().with_unused_pools_freed()
    }

    /// Gives every replica set this state's version, so that no response from before it counts.
    pub fn with_new_replica_set_versions(self) -> Self {
        let now = RowVersion(self.version.number);
        Self { layout: self.layout.map(|layout| Arc::new(layout.renewed(now))), ..self }
    }

    fn with_change_id(mut self, id: ChangeId) -> Self {
        if self.changes.len() >= RECENT_CHANGES {
            self.changes.remove(0);
        }
        self.changes.push(id);
        self
    }

    /// The next version, which records that `id.node` may have lost acknowledged writes.
    /// `id.ticket` identifies that node's process.
    #[must_use]
    pub fn with_lost(&self, id: ChangeId) -> Self {
        let next = self.next().with_change_id(id);
        let since = RowVersion(next.version.number);
        let layout = next.layout.map(|layout| Arc::new(layout.with_lost(id.node, since)));
        Self { layout, ..next }
    }

    /// Like [`Self::with_lost`], for a node that has lost all its data.
    #[must_use]
    pub fn with_blank(&self, id: ChangeId) -> Self {
        assert!(self.protocol >= SAFE_DEFAULTS_PROTOCOL, "older nodes drop the blank replicas");
        let next = self.next().with_change_id(id);
        let since = RowVersion(next.version.number);
        let layout = next.layout.map(|layout| Arc::new(layout.with_blank(id.node, since)));
        Self { layout, ..next }
    }

    /// Like [`Self::with_lost`], for a loss that concerns only these partitions.
    #[must_use]
    pub fn with_lost_in(&self, id: ChangeId, partitions: &[PartitionId]) -> Self {
        self.with_lost_partitions(id.node, partitions).with_change_id(id)
    }

    /// Also records in this version that `node` lacks keys of these partitions. Before the switch
    /// it records nothing, because older nodes drop the blank replicas.
    #[must_use]
    pub fn with_blank_partitions(self, node: NodeId, partitions: &BTreeSet<PartitionId>) -> Self {
        if self.protocol < SAFE_DEFAULTS_PROTOCOL || partitions.is_empty() {
            return self;
        }
        let since = RowVersion(self.version.number);
        let layout =
            self.layout.map(|layout| layout.with_blank_partitions(node, partitions, since));
        Self { layout: layout.map(Arc::new), ..self }
    }

    /// The next version, in which `node` must stream these partitions again.
    pub fn with_lost_partitions(&self, node: NodeId, partitions: &[PartitionId]) -> Self {
        let next = self.next();
        let since = RowVersion(next.version.number);
        let layout = next.layout.map(|layout| layout.with_lost_partitions(node, partitions, since));
        Self { layout: layout.map(Arc::new), ..next }
    }

    /// The next version, which records that `node` has resynced these partitions; `None` if that
    /// changes nothing, because their replica sets have changed since.
    #[must_use]
    pub fn with_filled(
        &self,
        node: NodeId,
        filled: &BTreeSet<(PartitionId, RowVersion)>,
    ) -> Option<Self> {
        let before = self.layout.as_ref()?;
        let next = self.next();
        let layout = before.with_filled(node, filled, RowVersion(next.version.number));
        (layout != **before).then(|| Self { layout: Some(Arc::new(layout)), ..next })
    }

    /// Applies a layout change. Returns the next version, or the current one if it is a no-op.
    ///
    /// # Errors
    /// Fails if the change is invalid, or conflicts with a keyspace's settings.
    pub fn rearranged(&self, id: ChangeId, change: &LayoutChange) -> Result<Self, LayoutError> {
        self.with_layout(id, |layout, version| layout.changed(change, version))
    }

    /// The next version with the layout that `change` returns; the same version if that is equal.
    pub fn with_layout(
        &self,
        id: ChangeId,
        change: impl FnOnce(&Layout, RowVersion) -> Result<Layout, LayoutError>,
    ) -> Result<Self, LayoutError> {
        let Some(before) = &self.layout else { return Ok(self.clone()) };
        let next = self.next();
        let layout = change(before, RowVersion(next.version.number))?;
        if layout == **before {
            return Ok(self.clone());
        }
        for keyspace in self.catalog.keyspaces() {
            self.check_settings(keyspace, &layout).map_err(|why| LayoutError::Keyspace {
                name: keyspace.name.to_string(),
                why: why.to_string(),
            })?;
        }
        Ok(Self { layout: Some(Arc::new(layout)), ..next }.with_change_id(id))
    }

    /// Recovers from the permanent loss of a majority of voters: `survivor` becomes the only voter
    /// and continues from the state it knows. `line` is the new, random recovery epoch. `secret` is
    /// used if the state has none.
    #[must_use]
    pub fn recovered(&self, line: u64, secret: Secret, survivor: Voter) -> Self {
        let jump = KEYSPACE_ID_JUMP + (line % u64::from(KEYSPACE_ID_JUMP)) as u32;
        let catalog = Arc::new(self.catalog.recovered(jump, secret));
        Self { catalog, ..self.clone() }.renewed(line, survivor)
    }

    /// Like [`Self::recovered`], for when no decision can have been lost because all members are up
    /// and have reported their versions.
    #[must_use]
    pub fn renewed(&self, line: u64, survivor: Voter) -> Self {
        let ClusterVersion { recoveries, number, .. } = self.version;
        let number = number + VERSION_JUMP + line % VERSION_JUMP;
        let version = ClusterVersion { recoveries: recoveries.saturating_add(1), line, number };
        // A lost decision that no surviving node knows of may have changed replica sets.
        let renewed = |layout: &Arc<Layout>| Arc::new(layout.renewed(RowVersion(number)));
        let layout = self.layout.as_ref().map(renewed);
        Self { voters: vec![survivor], layout, ..self.clone() }.at(version)
    }

    /// Converts a state that the initial member decided alone into the first state with voters.
    #[must_use]
    pub fn agreed(&self, member: Voter) -> Self {
        let version = ClusterVersion { line: 1, ..self.version.next() };
        Self { voters: vec![member], ..self.clone() }.at(version)
    }

    /// The members that hold data.
    #[must_use]
    pub fn members(&self) -> &[LayoutMember] {
        self.layout.as_deref().map_or_default(Layout::members)
    }

    /// Whether `node`, running on this data directory, is a voter.
    #[must_use]
    pub fn has_voter(&self, node: NodeId, directory: DirectoryId) -> bool {
        self.voters.contains(&Voter { node, directory })
    }
}
