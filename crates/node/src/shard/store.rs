//! Local storage: the only place where records are merged into this node's data. A write merges
//! into the *base*, the newest record of its key. The base comes from the overlay of recent writes,
//! or is loaded once for all its waiters. A write that wins needs only its version, which may
//! be cached (`versions.rs`).
//!
//! The write-ahead log is ordered, so one acknowledgement makes all earlier appends durable.
//! Actions that depend on durability wait there as [`AfterDurable`].

pub(crate) mod backfill;
pub(crate) mod backlog;
mod changes;
mod checkpoints;
pub(crate) mod cursors;
pub(crate) mod disk_space;
pub(crate) mod gaps;
pub(crate) mod histories;
pub(crate) mod index;
pub(crate) mod log;
pub(crate) mod marks;
pub(crate) mod overlay;
pub(crate) mod range_delete;
pub(crate) mod registers;
pub(crate) mod rules;
pub(crate) mod saved;
pub(crate) mod trees;
pub(crate) mod versions;
pub(crate) mod write;

use core::time::Duration;

use kvorum_cluster::{GcReport, StoreError};
use kvorum_record::{KeyspaceId, NodeId, Record, StoredKey};
use kvorum_ring::PartitionId;

use crate::shard::context::Context;
use crate::shard::context::queue::{Queue, Ticket};
use crate::{
    DiskSpace, FailureKind, LogSeq, Op, Page, RequestError, ScanSince, ShardConfig, ShardEffect,
};
use backfill::Backfill;
use changes::Changes;
use cursors::Cursors;
use gaps::{SkippingRead, StoredGaps};
use histories::Histories;
use log::{AfterDurable, Log};
use marks::Partitions;
use overlay::{Base, Missed, Overlay, Waiter};
use range_delete::RangeDeletes;
use trees::{TreeName, Trees};
use versions::Versions;
use write::Before;

/// The memory that an append takes until it is durable, besides its key and record.
const BYTES_PER_APPEND: usize = 512;
/// So many appends may always wait, if their bytes fit.
const MIN_UNDURABLE_APPENDS: usize = 1024;

/// A key's newest record, if any, and its log sequence number if it is not yet durable.
pub(crate) type Newest = (Option<Record>, Option<LogSeq>);

#[derive(Debug)]
pub(crate) struct Store {
    overlay: Overlay,
    log: Log,
    versions: Versions,
    trees: Trees,
    changes: Changes,
    cursors: Cursors,
    gaps: StoredGaps,
    pub(crate) histories: Histories,
    partitions: Partitions,
    space: DiskSpace,
    range_deletes: RangeDeletes,
    backfill: Option<Backfill>,
    /// The counters of garbage collection since startup.
    totals: GcReport,
    events: Queue<StoreEvent>,
}

/// What the store needs from the layers above it, or has to tell them.
#[derive(Debug)]
pub(crate) enum StoreEvent {
    /// A key's stored record must be loaded for its waiters.
    Load {
        key: StoredKey,
        in_background: bool,
    },
    /// The marks of these partitions must be loaded.
    LoadMarks(Vec<PartitionId>),
    MarksLoaded(PartitionId),
    /// A partition's marks may allow further purges.
    MarksChanged,
    /// An action has nothing to wait for.
    Due(AfterDurable),
    /// An operation's write was rejected as too old.
    NotStored(Op),
    /// A purge has kept a strong record.
    NotPurged {
        purge: Op,
        key: StoredKey,
        record: Record,
    },
    /// A replica has missed a write, and needs a hint.
    Missed(Missed),
    /// A partition may differ from a peer's.
    Differs(NodeId, PartitionId),
    /// A checkpoint, or a leader that catches up, needs a peer's records.
    Pull(PartitionId, Source),
    LeaderChanged(PartitionId),
}

/// The peer of a pull, and the protocol that needs it.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Checkpoint(kvorum_checkpoint::Pull<NodeId>),
    /// Covers only the strong keyspaces.
    Strong(NodeId, kvorum_register::Pull),
}

impl Store {
    pub(crate) fn new(cx: &Context) -> Self {
        let ShardConfig { limits, seed, shards, .. } = *cx.config();
        let overlay = Overlay::new(seed, cx.me().node);
        Self {
            versions: Versions::new(cx.config().version_cache_bytes, overlay.hasher()),
            overlay,
            log: Log::new(cx.me().node),
            trees: Trees::new(limits.repair_every.map_or(0, |_| limits.tree_bytes), shards),
            changes: Changes::default(),
            cursors: Cursors::default(),
            gaps: StoredGaps::default(),
            histories: Histories::default(),
            partitions: Partitions::default(),
            space: DiskSpace::default(),
            range_deletes: RangeDeletes::default(),
            backfill: None,
            totals: GcReport::default(),
            events: Queue::default(),
        }
    }

    pub(crate) fn overlay(&self) -> &Overlay {
        &self.overlay
    }

    pub(crate) fn overlay_mut(&mut self) -> &mut Overlay {
        &mut self.overlay
    }

    pub(crate) fn log(&self) -> &Log {
        &self.log
    }

    pub(crate) fn log_mut(&mut self) -> &mut Log {
        &mut self.log
    }

    pub(crate) fn trees(&self) -> &Trees {
        &self.trees
    }

    pub(crate) fn trees_mut(&mut self) -> &mut Trees {
        &mut self.trees
    }

    /// A sequence number that all later appends exceed.
    pub(crate) fn sequence(&self) -> u64 {
        self.changes.sequence()
    }

    /// Whether a record of the partition has been appended after this position of the log.
    pub(crate) fn is_written_after(&self, partition: PartitionId, seq: LogSeq) -> bool {
        self.changes.last_append(partition).is_some_and(|last| last > seq)
    }

    pub(crate) fn changes_mut(&mut self) -> &mut Changes {
        &mut self.changes
    }

    pub(crate) fn cursors(&self) -> &Cursors {
        &self.cursors
    }

    pub(crate) fn cursors_mut(&mut self) -> &mut Cursors {
        &mut self.cursors
    }

    /// Appends a partition's cursors, after the records that they cover.
    pub(crate) fn save_cursors(&mut self, cx: &mut Context, partition: PartitionId) {
        if self.log.failure().is_none()
            && self.space != DiskSpace::Critical
            && (!self.is_full(cx) || !cx.holds(partition))
            && let Some(record) = self.cursors.record(cx, partition, self.log.appended())
        {
            self.append(
                cx,
                &cursors::key(partition),
                Before::default(),
                &record,
                AfterDurable::Nothing,
            );
        }
    }

    /// Makes a scan skip the known [`gaps`]. `as_of_ms` is the time of its coordinator.
    pub(crate) fn skip_gaps(&mut self, scan: &mut ScanSince, as_of_ms: u64) -> SkippingRead {
        self.gaps.begin_read(scan, as_of_ms, self.log.durable())
    }

    /// Notes the gaps in the engine's page for such a scan.
    pub(crate) fn learn_gaps(&mut self, cx: &Context, read: &SkippingRead, page: &Page) {
        self.gaps.learn(cx, read, page, self.log.appended());
    }

    pub(crate) fn partitions(&self) -> &Partitions {
        &self.partitions
    }

    pub(crate) fn range_deletes(&mut self) -> &mut RangeDeletes {
        &mut self.range_deletes
    }

    pub(crate) fn totals(&self) -> &GcReport {
        &self.totals
    }

    pub(crate) fn space(&self) -> DiskSpace {
        self.space
    }

    pub(crate) fn backfill_place(&self) -> Option<TreeName> {
        self.backfill.as_ref().map(|backfill| backfill.place)
    }

    pub(crate) fn set_space(&mut self, space: DiskSpace) {
        self.space = space;
    }

    pub(crate) fn raise(&mut self, cx: &mut Context, event: StoreEvent) {
        self.events.push(cx.tickets(), event);
    }

    pub(crate) fn take_event(&mut self, ticket: Ticket) -> Option<StoreEvent> {
        self.events.take(ticket)
    }

    /// Drops partitions of a keyspace, which must be in ascending order.
    pub(crate) fn delete_ranges(
        &mut self,
        cx: &mut Context,
        op: Op,
        keyspace: KeyspaceId,
        partitions: Vec<PartitionId>,
    ) {
        // This also makes new writes load their base, which rejects them until the delete is done.
        self.versions.clear();
        cx.emit(ShardEffect::DeleteRanges(self.range_deletes.start(op, keyspace, partitions)));
    }

    /// Whether the writes that are accepted but not yet durable have used up their memory.
    pub(crate) fn is_full(&self, cx: &Context) -> bool {
        let (_, waiting_bytes) = self.overlay.waiting();
        let max_bytes = cx.limits().undurable_bytes;
        let max_appends = (max_bytes / BYTES_PER_APPEND).max(MIN_UNDURABLE_APPENDS);
        self.log.undurable_bytes() + waiting_bytes >= max_bytes
            || self.log.undurable_appends() >= max_appends
    }

    /// The reason to turn down writes that can be stored later or elsewhere, if there is one.
    pub(crate) fn write_backpressure(&self, cx: &Context, record: &Record) -> Option<RequestError> {
        let shortage = self.space.shortage_for_merge(None, record);
        let slow = || RequestError::new(FailureKind::Rejected, "its disk cannot keep up");
        shortage.or_else(|| self.is_full(cx).then(slow))
    }

    /// Returns whether all appends are durable. If not, `op` is notified once they are. A resyncing
    /// peer must see every write that this node acknowledges.
    pub(crate) fn all_is_durable(&mut self, op: Op) -> bool {
        let last = self.log.undurable();
        last.into_iter().for_each(|seq| self.log.wait(seq, AfterDurable::Stored(op)));
        last.is_none()
    }

    /// Runs `then` once all appends so far are durable.
    pub(crate) fn when_all_is_durable(&mut self, cx: &mut Context, then: AfterDurable) {
        match self.log.undurable() {
            Some(seq) => self.log.wait(seq, then),
            None => self.raise(cx, StoreEvent::Due(then)),
        }
    }

    /// Returns a key's newest record if the overlay has it. Otherwise loads it and notifies the
    /// waiter; `in_background` marks the load as background work.
    pub(crate) fn newest_or_wait(
        &mut self,
        cx: &mut Context,
        key: &StoredKey,
        waiter: impl FnOnce() -> Waiter,
        in_background: bool,
    ) -> Option<Newest> {
        match self.overlay.base_for(key, waiter) {
            Base::Known(newest, seq) => return Some((newest, Some(seq))),
            Base::Waiting => {}
            Base::Unknown(key) => {
                self.raise(cx, StoreEvent::Load { key, in_background });
            }
        }
        None
    }

    /// Loads a key's record for `op`, first waiting for any pending append to become durable.
    ///
    /// # Errors
    /// The log has failed, so the pending append will never be durable.
    pub(crate) fn load(
        &mut self,
        cx: &mut Context,
        op: Op,
        key: StoredKey,
        until: Duration,
    ) -> Result<(), StoreError> {
        match (self.overlay.newest(&key), self.log.failure()) {
            (Some(_), Some(error)) => return Err(error.clone()),
            (Some((Some(record), seq)), None) => {
                let record = record.clone();
                self.log.wait(seq, AfterDurable::Loaded { op, record });
            }
            (Some((None, _)) | None, _) => cx.emit(ShardEffect::Load { op, key, until }),
        }
        Ok(())
    }
}
