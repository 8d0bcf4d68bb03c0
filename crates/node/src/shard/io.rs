//! A shard's configuration, inputs and effects. This module contains only data types.

mod mutant;
mod scan;
mod situations;
mod work;

use core::num::NonZeroU64;
use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_cluster::{
    ConversionReport, GcReport, HistoryReport, Report, StoreError, VerifyReport, View,
};
use kvorum_record::{
    ActorId, KeyRange, NodeId, Openings, PeerShard, Record, RowVersion, ShardIndex, StoredKey,
};
use kvorum_vclock::Timestamp;

use crate::broadcast::Audience;
use crate::strong::history::HistoryChoice;
use crate::strong::{Evaluator, Interpreter, InterpreterId};
use crate::{ClientRequest, ClientResponse, Lane, Op, PeerMessage, Rows};

pub use mutant::{PlacementMutant, RepairMutant};
pub(crate) use scan::oldest_tombstone;
pub use scan::{ChangePage, ScanPage, ScanSince};
pub use situations::{Situation, Situations};
pub use work::{BackgroundStats, Work};

/// Maximum page size, so that a page fits in a message regardless of the request.
pub(crate) const PAGE_BYTES: u32 = 256 << 10;

/// Identifies a client request for its reply. Only the I/O layer interprets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientRef {
    /// The session.
    pub session: u64,
    /// The request within the session.
    pub request: u64,
}

/// The position of a record in a shard's write-ahead log, starting at 1.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogSeq(pub u64);

/// One page of a range scan.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Page {
    /// The entries, in key order.
    pub rows: Rows,
    /// Whether the range continues after the last entry.
    pub more: bool,
}

/// An event for a shard.
#[derive(Clone, Debug)]
pub enum ShardInput {
    /// The store is open. The shard recovers the hints of earlier processes and starts any pending
    /// resync. Send this exactly once.
    Started,
    /// A client request.
    Client {
        /// The destination of the reply.
        from: ClientRef,
        /// The request.
        request: ClientRequest,
    },
    /// A message from a peer's shard.
    Peer {
        /// The sender, which receives any response.
        from: PeerShard,
        /// For a request, the sender's version of the partition's replica set.
        row: RowVersion,
        /// The sender's deadline, on this node's clock; [`Duration::MAX`] if there is none.
        until: Duration,
        /// The request or response.
        message: PeerMessage,
    },
    /// A [`ShardEffect::Load`] has completed.
    Loaded {
        /// The operation that requested the load.
        op: Op,
        /// The stored record, if any.
        result: Result<Option<Record>, StoreError>,
    },
    /// A [`ShardEffect::Load`] has to wait for the disk.
    Loading {
        /// The operation that requested the load.
        op: Op,
    },
    /// Like [`Self::Loading`], and the result will show none of the appends from now on. A write
    /// that replaces the record then need not wait for it.
    LoadingSnapshot {
        /// The operation that requested the load.
        op: Op,
    },
    /// A [`ShardEffect::Scan`] has completed.
    Scanned {
        /// The operation that requested the scan.
        op: Op,
        /// The page that was read.
        result: Result<Page, StoreError>,
    },
    /// A [`ShardEffect::ScanSince`] has completed.
    ScannedSince {
        /// The operation that requested the scan.
        op: Op,
        /// The page that was read.
        result: Result<ScanPage, StoreError>,
    },
    /// The answer to [`ShardEffect::ReadSequence`].
    Sequence {
        /// The operation that asked.
        op: Op,
        /// The store's last sequence number that reads can see.
        sequence: u64,
    },
    /// All appends up to this sequence number are durable and visible to the engine's reads.
    Durable(LogSeq),
    /// The write-ahead log has failed. Appends after the last `Durable` must not be considered
    /// stored, and no further append will succeed.
    LogFailed(StoreError),
    /// A [`ShardEffect::DeleteRanges`] is durable and visible to reads, or has failed.
    RangesDeleted {
        /// The operation that requested it.
        op: Op,
        /// The result.
        result: Result<(), StoreError>,
    },
    /// The time of [`Shard::next_timeout`](crate::Shard::next_timeout) has come.
    Timeout,
    /// A [procedure](crate::strong::Procedure) that was busy can go on, or the work that has asked
    /// for a [`ShardEffect::Yield`].
    Resume,
    /// The free disk space has changed.
    DiskSpace(DiskSpace),
    /// A request could not be sent, because the queue to that node is full or there is no
    /// connection.
    Unsent {
        /// The intended recipient.
        to: NodeId,
        /// The operation that sent the request.
        op: Op,
    },
    /// The data connection to a node broke, so outstanding requests may never get a response.
    PeerLost(NodeId),
    /// Starts a full anti-entropy repair. Subsequent progress reports carry `run`.
    Repair {
        /// The run's number, which increases with each run.
        run: u64,
    },
    /// Sets the repair rate limit, in bytes per second. `None` restores the default.
    RepairRate(Option<u64>),
    /// Sets the rate limit for streaming partitions to this node, in bytes per second. `None` uses
    /// the repair rate.
    TransferRate(Option<u64>),
    /// A new view of the cluster.
    View(Arc<View>),
    /// An operator has decided about copies of journals.
    History(HistoryChoice),
    /// A [`ShardEffect::Backfill`] is durable and visible to reads, or has failed.
    Backfilled {
        /// The positions of the rows that were left out, in order.
        left_out: Result<Vec<usize>, StoreError>,
    },
    /// A [`ShardEffect::ScanChanges`] has completed.
    ScannedChanges {
        /// The operation that requested the scan.
        op: Op,
        /// The page that was read.
        result: Result<ChangePage, StoreError>,
    },
    /// Changes [`ShardConfig::verify_rate`], unless that is 0.
    VerifyRate(NonZeroU64),
}

/// An action that a shard asks the I/O layer to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum ShardEffect {
    /// Reply to a client.
    Reply {
        /// The reference that came with the request.
        to: ClientRef,
        /// The response.
        response: ClientResponse,
    },
    /// Send a message to a peer's shard.
    Send {
        /// The recipient. For a request only the node matters, because it routes by key.
        /// With placements, it can be this node, and then names another of its shards.
        to: PeerShard,
        /// The peer connection to use.
        lane: Lane,
        /// For a request, this node's version of the partition's replica set.
        row: RowVersion,
        /// The deadline, after which the message need not be sent. The receiver gets the remaining
        /// time.
        until: Duration,
        /// The request or response.
        message: PeerMessage,
    },
    /// Append a record to the write-ahead log and store it. Sequence numbers are consecutive. The
    /// key and the record may share the memory of a batch, so copy them to keep them.
    Append {
        /// The sequence number to acknowledge with [`ShardInput::Durable`].
        seq: LogSeq,
        /// The key to write.
        key: StoredKey,
        /// The record, which replaces any stored one.
        record: Record,
    },
    /// Append the removal of a key, such as a delivered hint. Shares its sequence numbers with
    /// [`ShardEffect::Append`].
    Erase {
        /// The sequence number to acknowledge with [`ShardInput::Durable`].
        seq: LogSeq,
        /// The key to remove.
        key: StoredKey,
    },
    /// Read a key's durable record.
    Load {
        /// The operation id to return in [`ShardInput::Loaded`].
        op: Op,
        /// The key to read.
        key: StoredKey,
        /// The deadline, after which [`StoreError::TooLate`] is an acceptable result.
        until: Duration,
    },
    /// Read one page of durable records in a range.
    Scan {
        /// The operation id to return in [`ShardInput::Scanned`].
        op: Op,
        /// The range.
        range: KeyRange,
        /// The page ends when its keys and records reach this size. It has at least one entry
        /// unless the range is empty.
        limit_bytes: u32,
        /// The deadline, after which [`StoreError::TooLate`] is an acceptable result.
        until: Duration,
    },
    /// Send a report to the control plane.
    Report(Report),
    /// Remove key ranges from the store, and answer with [`ShardInput::RangesDeleted`].
    DeleteRanges(RangeDelete),
    /// Pass the state of garbage collection to the control plane.
    GcReport(GcReport),
    /// Read the store's last sequence number.
    ReadSequence {
        /// The operation id to return in [`ShardInput::Sequence`].
        op: Op,
    },
    /// Read one page of durable records: since a sequence number, or for a range read.
    ScanSince {
        /// The operation id to return in [`ShardInput::ScannedSince`].
        op: Op,
        /// What to read.
        scan: Box<ScanSince>,
        /// The deadline, after which [`StoreError::TooLate`] is an acceptable result.
        until: Duration,
    },
    /// Pass the state of background verification to the control plane.
    VerifyReport(Box<VerifyReport>),
    /// Pass the progress of a conversion or a truncation to the control plane.
    ConversionReport(ConversionReport),
    /// Pass the state of the journals' copies to the control plane.
    HistoryReport(HistoryReport),
    /// Long work has paused. Poll the sockets and deliver the inputs that are ready, and then
    /// answer with [`ShardInput::Resume`]. One answer suffices for several of these.
    Yield,
    /// Store sorted rows without the log, and answer with [`ShardInput::Backfilled`]. Leave out
    /// those whose key is stored, and any others. The shard writes none of the new keys meanwhile.
    /// No crash may keep the rows without the appends that were reported as durable before.
    Backfill(Arc<Rows>),
    /// Read one page of the keys that were appended or erased in [`ShardConfig::unsaved`].
    ScanChanges {
        /// The operation id to return in [`ShardInput::ScannedChanges`].
        op: Op,
        /// The range.
        range: KeyRange,
        /// The sequence numbers at which to read the old and the new records.
        between: Range<u64>,
        /// The page ends once entries of this size have been examined.
        limit_bytes: u32,
    },
}

// Larger values are moved by calls to `memcpy`.
const _: () = assert!(size_of::<ShardEffect>() <= 128);

/// A request to remove key ranges from the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeDelete {
    /// The operation that awaits the result.
    pub op: Op,
    /// The ranges in key order. Each is one partition of a keyspace.
    pub ranges: Vec<KeyRange>,
}

/// Which writes the free disk space allows. Reads are always served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskSpace {
    /// All.
    #[default]
    Enough,
    /// Only deletes, because they are how a user frees space.
    Low,
    /// None, because compaction needs the rest.
    Critical,
}

/// A shard's resource limits. `Default` gives the documented values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum key length in bytes: 1 KiB.
    pub key_bytes: usize,
    /// Maximum number of operations in flight before new ones are rejected as overload: 2,048, at
    /// most a tenth of a second's work. Requests from other coordinators count too, but are
    /// served up to twice this. Bulk requests do not count.
    pub operations: usize,
    /// Memory budget for the keys and records that operations in flight hold: 256 MiB.
    pub operation_bytes: usize,
    /// Maximum bytes accepted but not yet durable before new writes are rejected as overload: 64
    /// MiB. It also bounds the number of such writes, to one for each 512 bytes.
    pub undurable_bytes: usize,
    /// Maximum request timeout: 5 minutes.
    pub timeout: Duration,
    /// Limits on hint storage and delivery rate.
    pub hints: kvorum_hints::Config,
    /// Default rate limit for anti-entropy and resync, in bytes per second: 64 MiB.
    pub pull_bytes_per_second: u64,
    /// Overrides `pull_bytes_per_second`, with one budget for anti-entropy and resync.
    pub repair_rate: Option<u64>,
    /// Overrides `repair_rate` for partitions that are streamed to this node.
    pub transfer_rate: Option<u64>,
    /// The period within which each partition is compared with another replica: 30 seconds. `None`
    /// disables anti-entropy and Merkle trees.
    pub repair_every: Option<Duration>,
    /// Memory budget for Merkle trees: 32 MiB. Less memory makes them coarser.
    pub tree_bytes: usize,
    /// The fewest tombstones in a row that later scans of an `lww` or `causal` keyspace skip: 16.
    /// Each such gap costs those scans one more read of the engine.
    pub min_gap_tombstones: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            key_bytes: 1024,
            operations: 2048,
            operation_bytes: 256 << 20,
            undurable_bytes: 64 << 20,
            timeout: Duration::from_secs(300),
            hints: kvorum_hints::Config::default(),
            pull_bytes_per_second: 64 << 20,
            repair_rate: None,
            transfer_rate: None,
            repair_every: Some(Duration::from_secs(30)),
            tree_bytes: 32 << 20,
            min_gap_tombstones: 16,
        }
    }
}

/// The per-boot offset of the hint floor wraps around after this many restarts.
const STARTS_MS: u64 = 60_000;

/// A shard's startup configuration.
#[derive(Clone, Debug)]
pub struct ShardConfig {
    /// This shard's index.
    pub index: ShardIndex,
    /// Number of shards on the node.
    pub shards: usize,
    /// The actor id of this incarnation, used in its dots.
    pub actor: ActorId,
    /// Lower bound for hint sequence numbers; see [`ShardConfig::floor`].
    pub clock_floor: Timestamp,
    /// How far a fresh write's timestamp may be ahead of the wall clock, in milliseconds.
    pub max_drift_ms: u64,
    /// The longest that a read waits before querying another replica, regardless of observed
    /// latencies.
    pub hedge_after: Duration,
    /// Resource limits.
    pub limits: Limits,
    /// PRNG seed.
    pub seed: u64,
    /// Memory for the versions of `lww` and strong values, at 64 bytes per key: 1 MiB. Overwriting
    /// such a value, or confirming it to a reader, then usually needs no [`ShardEffect::Load`].
    /// Unless this is 0, the caller must change the shard's keys only as it asks, but may drop
    /// retired keyspaces and expired values.
    pub version_cache_bytes: usize,
    /// The function that evaluates [`Update::Call`](crate::strong::Update::Call). All nodes must
    /// use the same one.
    pub evaluator: Option<Evaluator>,
    /// The same for [procedures](crate::ClientOperation::procedure), by their interpreter's id.
    pub interpreters: BTreeMap<InterpreterId, Arc<dyn Interpreter>>,
    /// Switches on [broadcasts](crate::broadcast), for which all shards of all nodes need one.
    pub audience: Option<Arc<dyn Audience>>,
    /// Whether messages to a peer are collected in batches, which the caller must then
    /// [flush](crate::Shard::flush). On by default. A shard serves batches either way.
    pub batches: bool,
    /// For a store with sequence numbers. It switches on repair with cursors and background
    /// verification, and with them [`ShardEffect::ReadSequence`], [`ShardEffect::ScanSince`] and
    /// [`ShardEffect::VerifyReport`].
    pub openings: Option<Openings>,
    /// This shard's state at a clean stop, from [`Openings::unseal`].
    pub saved: Option<Bytes>,
    /// If `saved` is from [`Shard::try_save`](crate::Shard::try_save) instead: the store's sequence
    /// numbers then and now. It switches on [`ShardEffect::ScanChanges`].
    pub unsaved: Option<Range<u64>>,
    /// The most that a stream requests at once, which it holds in memory. Unless this is 0, the
    /// default, it switches on [`ShardEffect::Backfill`].
    pub window_bytes: u32,
    /// The bytes per second that this shard reads to verify partitions, and to rebuild Merkle trees
    /// after a crash: 4 MiB. With 0, nothing is verified, and trees are built at the repair rate.
    pub verify_rate: u64,
    /// The time between two verifications of a partition: 7 days.
    pub verify_interval: Duration,
    /// A stream saves its position after this many bytes: 64 MiB.
    pub resume_bytes: u64,
    /// The size of the data in a row's pages, for keyspaces with a size limit; by default 0. All
    /// nodes must use the same function.
    pub paged_bytes: fn(&kvorum_journal::Row) -> u64,
    /// Drops a value that has very many allocations, such as a large commit: by default at once.
    /// A server sends it to another thread.
    pub discard: fn(Box<dyn Send>),
    /// The memory in which all shards of this node together note the keys that are in use: 1 MiB.
    pub sketch_bytes: u64,
    /// Whether the store is empty after each start. A journal that has lost a range or a part of a
    /// transaction then goes on without an operator. By default false.
    pub is_volatile: bool,
}

impl ShardConfig {
    /// The lowest hint timestamp for a node's `boot`th process. Earlier processes may have numbered
    /// hints up to `ceiling`, the durable clock high-water mark. A short-lived process does not
    /// raise that mark, so each boot gets its own millisecond above it.
    #[must_use]
    pub fn floor(ceiling: Timestamp, boot: u64) -> Timestamp {
        Timestamp::from_parts(ceiling.millis().saturating_add(boot % STARTS_MS), 0)
    }

    /// The settings of a node's only shard. `seed` must differ between processes.
    #[must_use]
    pub fn new(actor: ActorId, seed: u64) -> Self {
        Self {
            index: ShardIndex(0),
            shards: 1,
            actor,
            clock_floor: Timestamp::MIN,
            max_drift_ms: kvorum_cluster::millis(kvorum_cluster::MAX_DRIFT),
            hedge_after: Duration::from_millis(50),
            limits: Limits::default(),
            seed,
            version_cache_bytes: 1 << 20,
            evaluator: None,

            interpreters: BTreeMap::new(),
            audience: None,
            batches: true,
            openings: None,
            saved: None,
            unsaved: None,
            window_bytes: 0,
            verify_rate: 4 << 20,
            verify_interval: Duration::from_secs(7 * 24 * 3600),
            resume_bytes: 64 << 20,
            paged_bytes: |_| 0,
            discard: drop,
            sketch_bytes: 1 << 20,
            is_volatile: false,
        }
    }

    pub(crate) fn interpreter_by_id(&self, id: InterpreterId) -> Option<&Arc<dyn Interpreter>> {
        self.interpreters.get(&id)
    }

    /// The interpreter that owns the rows with this tag.
    pub(crate) fn interpreter_by_tag(&self, tag: u32) -> Option<&Arc<dyn Interpreter>> {
        let owner = self.interpreters.values().find(|interpreter| interpreter.owns_tag(tag));
        owner.or_else(|| self.interpreters.get(&InterpreterId::REDIS))
    }

    /// The interpreter with the lowest id.
    pub(crate) fn first_interpreter(&self) -> Option<&Arc<dyn Interpreter>> {
        self.interpreters.values().next()
    }
}
