//! What shards report to the control plane.

mod history;
mod progress;

use kvorum_record::{ActorId, NodeId, RowVersion, ShardIndex, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::Dot;

pub use history::{CopyState, HistoryReport, JournalCopy};
pub use progress::{
    Agreement, BacklogReport, CatchUpProgress, ClearedPools, ConversionReport, Divergence,
    HighestVersion, HintQueue, PeerBacklog, Progress, PullProgress, RepairProgress, VerifyReport,
};

/// The reason and remedy reported when a node rejects writes for lack of disk space.
pub const DISK_LOW: &str = "its disk is almost full, so it rejects writes but still serves \
    reads and deletes; delete keys, truncate a keyspace, run `kvctl compact`, add nodes or free up \
    space there, and writes resume automatically";

/// A report from a shard to the control plane.
#[derive(Clone, Debug, PartialEq)]
pub enum Report {
    /// A write was rejected because its timestamp is too far ahead of this node's wall clock.
    ClockDrift {
        /// The write's coordinator.
        from: NodeId,
        /// How far ahead the timestamp is, in milliseconds.
        ahead_ms: u64,
    },
    /// Entries were pruned from a key's causal context; see
    /// [`CONTEXT_ENTRIES`](kvorum_record::CONTEXT_ENTRIES).
    Pruned {
        /// The key.
        key: StoredKey,
        /// The pruned entries: for each actor, the time up to which its versions had been replaced.
        discards: Vec<Dot<ActorId>>,
    },
    /// This node declined to coordinate a write because its clock is wrong.
    WriteRefused,
    /// Requests to a node timed out or could not be sent.
    PeerFailed(NodeId),
    /// The store has failed. The shard rejects all requests from now on.
    StoreFailed(StoreError),
    /// The shard's hint queues, reported when they change.
    Hints {
        /// The reporting shard.
        shard: ShardIndex,
        /// One queue for each node that has hints.
        queues: Vec<HintQueue>,
    },
    /// A hint was rejected or dropped, so only anti-entropy can restore that write.
    HintDropped {
        /// The node that missed the write.
        target: NodeId,
        /// The write's partition.
        partition: PartitionId,
    },
    /// The shard's anti-entropy state, reported when it changes.
    Repair {
        /// The reporting shard.
        shard: ShardIndex,
        /// The shard's progress.
        progress: RepairProgress,
        /// The sync state of each of the shard's partitions with each other replica.
        agreements: Vec<Agreement>,
    },
    /// The missed writes that the shard knows of, reported when they change.
    Backlog {
        /// The reporting shard.
        shard: ShardIndex,
        /// Those of its peers, and its own.
        report: BacklogReport,
    },
    /// A peer has a newer version of a replica set than this node.
    RowChanged {
        /// That peer.
        known_by: NodeId,
    },
    /// The shard's resync progress, reported periodically.
    Pull {
        /// The reporting shard.
        shard: ShardIndex,
        /// Progress over the shard's partitions.
        progress: PullProgress,
        /// The fully synced partitions, each with the replica set version that it was synced under.
        filled: Vec<(PartitionId, RowVersion)>,
    },
}

/// A storage engine operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// Reading or writing failed.
    #[error("the store failed: {0}")]
    Io(String),
    /// The stored data is corrupt.
    #[error("the store holds corrupt data: {0}")]
    Corruption(String),
    /// The read was skipped because its deadline had passed.
    #[error("the store was too busy to serve the read in time")]
    TooLate,
}
