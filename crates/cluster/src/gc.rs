//! The values that the control plane and the shards exchange for garbage collection.
//!
//! The control plane determines the *horizon*, below which no acknowledged write is still on its
//! way to a replica. The shards run checkpoints up to the horizon, and purge the garbage below
//! them.

mod status;
mod why;

use core::time::Duration;

use kvorum_record::{NodeId, ShardIndex};

pub use status::{GcCounts, GcHoldup, GcStatus, HoldupReason};
pub use why::{PurgeWait, purge_waits};

/// The times that govern garbage collection on a node, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GcTimes {
    /// The minimum age of a tombstone before it is purged.
    pub grace: Duration,
    /// This node acts as a fallback for no write up to this time, and creates no version up to it.
    pub fence_ms: u64,
    /// The lowest time that any member has announced; 0 while a member has announced none.
    pub horizon_ms: u64,
}

impl GcTimes {
    /// The times for a view.
    #[must_use]
    pub fn new(grace: Duration, fence_ms: u64, horizon_ms: u64) -> Self {
        Self { grace, fence_ms, horizon_ms }
    }
}

/// What the cluster has agreed about a member that is down, so that the horizon can rise without
/// it. `docs/internals/garbage-collection.md` has the rules.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AbsenceRules {
    /// Whether a write that a fallback acknowledges must be on a second node too.
    pub pairs_hints: bool,
    /// The cluster version since which that has held, and no second copy can have been lost.
    pub intact_since: Option<u64>,
    /// A member that has held no counted hint at some time since then.
    pub excused: Option<NodeId>,
    /// A time that all members but an excused one have announced. It never falls.
    pub horizon_ms: u64,
}

/// A shard's garbage collection state. Each report supersedes the shard's earlier ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GcReport {
    /// The reporting shard.
    pub shard: ShardIndex,
    /// The last [fence](GcTimes::fence_ms) under which the shard held no counted hint; 0 if there
    /// was none yet.
    pub cleared_ms: u64,
    /// The cluster version that the shard had at that time; 0 while its node may have lost data
    /// that the cluster does not know of.
    pub cleared_version: u64,
    /// Approximate number of stored entries that contain the tombstone of a delete.
    pub tombstones: u64,
    /// Approximate number of other stored entries with an expiry time, expired or not.
    pub expiring: u64,
    /// Number of entries purged since startup.
    pub purged: u64,
    /// Size of the keys and versions purged since startup, in bytes.
    pub purged_bytes: u64,
    /// Number of checkpoints that the shard has coordinated since startup.
    pub checkpoints: u64,
    /// The earliest [purge time](kvorum_record::Record::purge_time_ms) of a stored entry.
    pub oldest_ms: Option<u64>,
    /// The replicas that prevent a checkpoint of a partition with garbage below the horizon, or
    /// that have not responded in one for a long time.
    pub waiting_for: Vec<NodeId>,
}

/// A duration in whole milliseconds.
pub fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// A rule of garbage collection that a simulation switches off, to prove that it notices.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GcMutant {
    /// Writes, hints and read repair add versions between the floor and the closed time.
    NotClosed,
    /// Writes, hints and read repair add versions below the floor.
    LateCopies,
    /// A shard reports its fence although it holds counted hints.
    OwedHintsIgnored,
    /// A fallback accepts writes below its fence.
    FallbackNotFenced,
    /// A checkpoint's coordinator does not pull from the last of the other replicas.
    GatherMajority,
    /// The last of the other replicas confirms a checkpoint without pulling.
    ConfirmMajority,
    /// A recovering or pending replica keeps the versions that its sources have purged.
    NoMirror,
    /// Anti-entropy treats a recovering replica like any other source.
    RepairFromRecovering,
}

impl GcMutant {
    /// All mutants.
    pub const ALL: &[Self] = &[
        Self::NotClosed,
        Self::LateCopies,
        Self::OwedHintsIgnored,
        Self::FallbackNotFenced,
        Self::GatherMajority,
        Self::ConfirmMajority,
        Self::NoMirror,
        Self::RepairFromRecovering,
    ];
}
