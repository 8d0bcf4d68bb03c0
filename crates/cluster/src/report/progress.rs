//! The state of background work, as a shard reports it.

use core::time::Duration;

use kvorum_record::{NodeId, ShardIndex, StoredKey};
use kvorum_ring::PartitionId;

use crate::{Catalog, Conversion, Layout, PoolId};

/// A summary of the hints stored for one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HintQueue {
    /// The node that these hints are for.
    pub target: NodeId,
    /// Number of hints.
    pub count: u64,
    /// Total size of the hints.
    pub bytes: u64,
    /// Number of hints that counted towards a write quorum. These are never dropped.
    pub owed: u64,
    /// When the oldest hint was stored, in milliseconds since the Unix epoch.
    pub oldest_unix_ms: u64,
}

/// The sync state of one partition with one other replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Agreement {
    /// The partition.
    pub partition: PartitionId,
    /// The other node.
    pub node: NodeId,
    /// Since when this node has had all of the other node's writes, in milliseconds since the Unix
    /// epoch. `None` if writes are missing or the state is unknown.
    pub since_ms: Option<u64>,
    /// Time of the last comparison; 0 if never.
    pub seen_ms: u64,
    /// When both replicas were last found identical; 0 if never.
    pub same_ms: u64,
}

/// A shard's anti-entropy progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RepairProgress {
    /// The number of the last run that an operator started.
    pub run: u64,
    /// Number of pending comparisons, each of one partition with one peer.
    pub waiting: u64,
    /// Number of completed comparisons.
    pub compared: u64,
    /// Number of entries fetched.
    pub rows: u64,
    /// Bytes read locally and fetched.
    pub bytes: u64,
    /// Number of complete Merkle trees, one per keyspace and partition.
    pub trees: u64,
    /// Memory used by the trees, in bytes.
    pub tree_bytes: u64,
}

/// The writes that replicas have missed, as one shard knows them. Each report supersedes the
/// shard's earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BacklogReport {
    /// The peers that have missed writes of this shard, and have not fetched them yet.
    pub peers: Vec<PeerBacklog>,
    /// Set while this shard fetches the writes that it has missed itself.
    pub catch_up: Option<CatchUpProgress>,
}

/// The writes that one peer has missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerBacklog {
    /// The peer.
    pub node: NodeId,
    /// Number of partitions in which it has missed writes.
    pub partitions: u32,
    /// When it began to miss them, in milliseconds since the Unix epoch.
    pub since_ms: u64,
}

/// How far a node or one of its shards is with fetching the writes that it has missed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CatchUpProgress {
    /// Number of partitions that have caught up.
    pub done: u32,
    /// Number of partitions that still lack writes.
    pub left: u32,
    /// Number of keys fetched so far.
    pub keys: u64,
    /// The time that this has taken so far.
    pub elapsed: Duration,
}

/// The resync progress of a node or one of its shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PullProgress {
    /// Number of partitions finished.
    pub pulled: u32,
    /// Total number of partitions to resync.
    pub of: u32,
    /// The bytes read and fetched so far. It keeps rising while a rate limit delays the next step.
    pub bytes: u64,
}

/// A shard's background verification. Each report supersedes the shard's earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VerifyReport {
    /// The reporting shard.
    pub shard: ShardIndex,
    /// Number of partitions that it holds.
    pub partitions: u32,
    /// Number of those that await verification now, as all do after a crash.
    pub due: u32,
    /// Number of verifications finished since startup.
    pub verified: u64,
    /// Bytes read since startup.
    pub bytes: u64,
    /// The partition that has gone longest without verification, and since when, in milliseconds
    /// since the Unix epoch.
    pub oldest: Option<(PartitionId, u64)>,
    /// The differences that repair must not resolve; at most 16.
    pub divergences: Vec<Divergence>,
}

/// Values below a partition's floor that a peer has, and this node does not. They are not merged,
/// because they may be deleted ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The replica that has them.
    pub peer: NodeId,
    /// Their number.
    pub keys: u64,
    /// The first of their keys.
    pub first: StoredKey,
}

/// A shard's progress in conversions, truncations and relocations. It supersedes that shard's
/// earlier reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConversionReport {
    /// The reporting shard.
    pub shard: ShardIndex,
    /// The conversion, with the phase, that `progress` is about.
    pub of: Option<Conversion>,
    /// How far the shard has got in that phase.
    pub progress: Progress,
    /// `None` unless a truncation is pending.
    pub highest: Option<HighestVersion>,
    /// `None` unless a keyspace has a [relocation](crate::Relocation).
    pub cleared: Option<ClearedPools>,
}

/// The pools of which a shard or a node has no copy or hint left that a relocation must delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClearedPools {
    /// The report covers the relocations that began up to this catalog version.
    pub since: u64,
    /// One bit for each pool, with the shared pool's in the lowest.
    pub pools: u64,
}

impl ClearedPools {
    /// Whether the report confirms the relocation into `pool` that began in version `since`.
    #[must_use]
    pub fn confirms(self, pool: PoolId, since: u64) -> bool {
        self.since >= since && self.pools >> pool.0 & 1 == 1
    }

    /// What both reports confirm.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self { since: self.since.min(other.since), pools: self.pools & other.pools }
    }
}

/// The highest version in the partitions of a shard or a node, once it knows of a truncation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HighestVersion {
    /// The catalog version of the truncation.
    pub truncation: u64,
    /// The version of the newest replica set. It tells which partitions are covered.
    pub replica_sets: u64,
    /// The highest version of any key in those partitions.
    pub version: u64,
}

impl HighestVersion {
    /// Covers no partition yet. `None` if no truncation is pending.
    pub fn wanted(catalog: &Catalog, layout: &Layout) -> Option<Self> {
        let truncation = catalog.last_pending_truncation()?;
        let replica_sets = layout.all_partitions().map(|id| layout.row(id).since.0).max()?;
        Some(Self { truncation, replica_sets, version: 0 })
    }

    /// The highest version in the partitions of both reports. `None` if they are about different
    /// truncations or replica sets.
    pub fn try_merge(self, other: Self) -> Option<Self> {
        if self.truncation != other.truncation || self.replica_sets != other.replica_sets {
            return None;
        }
        Some(Self { version: self.version.max(other.version), ..self })
    }
}

/// Whether a phase of a conversion is finished, and what has been copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Whether the phase is finished.
    pub is_done: bool,
    /// Whether the copy has met a value that the new placement cannot hold.
    pub has_failed: bool,
    /// Number of keys copied.
    pub keys: u64,
    /// Number of bytes copied.
    pub bytes: u64,
    /// Once a strong keyspace is sealed: its highest version, and the time that it has reached.
    pub version: u64,
    /// The time up to which the values of the sealed keyspace have expired.
    pub expired_ms: u64,
}
