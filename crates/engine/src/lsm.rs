//! The `lsm` engine: `kvorum-lsm`, which has its own log and compaction threads, plus a hot-record
//! cache in front of the disk.
//!
//! Each shard batch becomes one batch in the write-ahead log. The log thread writes the batches of
//! all shards as a group, syncs once, makes them visible and reports them, in that order. Shard
//! threads therefore never block here, and `durable` has the meaning that [`Durability`] defines:
//! with `always`, an `fdatasync` separates the write from the report.
//!
//! Stored keys start with the keyspace and partition and are ordered bytewise, so a partition is
//! one contiguous range of the tree.

mod expiry;
mod figures;
mod hot;
mod ranges;
#[cfg(test)]
mod tests;

use std::cell::LazyCell;
use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_journal::Detail;
use kvorum_lsm::{
    Batch as LogBatch, Compression, Db, Error, GroupTimes, OnMiss, Options, PageOptions,
    TryGet as Found, Value,
};
use kvorum_node::{ChangePage, LogSeq, Page, Phases, RequestPhase, Rows, ScanPage, ScanSince};
use kvorum_record::{KeyRange, KeyspaceId, Openings, Record, ShardIndex, StoredKey};

use self::hot::HotRecords;
use super::{
    Batch, Checked, Completions, Damage, Durability, Engine, Figure, Opening, Submitted, TryGet,
};
use crate::{FailureCause, LsmOptions, Shares, SnapshotGet, bounds};

/// The maximum time between log syncs with durability `interval`.
const SYNC_INTERVAL: Duration = Duration::from_millis(500);
/// Per-operation overhead in a log batch: the kind and the lengths.
const OPERATION_BYTES: usize = 11;
/// A compaction of the largest tables must fit into the disk's reserve of 32 memtables.
const FILE_GROWTH: u64 = 4;
/// Compactions need buffers, so there is at most one for this much of the process's memory.
const BYTES_PER_WORKER: u64 = 32 << 20;
const BLOCK_BYTES: u64 = 4 << 10;
/// The size from which a record goes to a value table. A smaller one would share its block there
/// with records of unrelated keys, and its stub would be a large part of it.
const MIN_SEPARATED_BYTES: usize = 2 << 10;
/// The numbers of L0 tables at which they are compacted, and at which writers are slowed down.
const L0_COMPACT: usize = 8;
const L0_SLOW: usize = 16;
/// A cache miss is served inline if the data is in the page cache. One in this many misses fills
/// the caches. Frequently read keys are thus cached soon, while one-off reads evict little.
const MISSES_PER_FILL: u64 = 16;

/// The default engine: `kvorum-lsm` with a hot-record cache.
pub(crate) struct LsmEngine {
    db: Db,
    durability: kvorum_lsm::Durability,
    hot: Arc<HotRecords>,
    /// Number of cache misses. The first `first_fills` of them all fill the caches, which is about
    /// enough to warm them. Blocks cached by scans and compactions count as misses.
    misses: AtomicU64,
    first_fills: u64,
    reports: Arc<Reports>,
}

/// Reports durable batches, corruption and, at most once, a log failure.
struct Reports {
    completions: Arc<dyn Completions>,
    failed: AtomicBool,
    group: Mutex<Group>,
}

/// The group of batches that the log thread writes.
#[derive(Default)]
struct Group {
    /// The last sequence number of each shard in the group.
    durable: Vec<(ShardIndex, LogSeq)>,
    /// Cumulative timings of all groups.
    phases: Phases,
}

impl Reports {
    fn new(completions: Arc<dyn Completions>) -> Self {
        Self { completions, failed: AtomicBool::new(false), group: Mutex::default() }
    }

    fn group(&self) -> MutexGuard<'_, Group> {
        self.group.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a batch as durable and visible. Its shard is notified when the whole group is done.
    fn durable(&self, shard: ShardIndex, seq: LogSeq) {
        let durable = &mut self.group().durable;
        match durable.iter_mut().find(|(known, _)| *known == shard) {
            Some((_, last)) => *last = seq,
            None => durable.push((shard, seq)),
        }
    }

    /// Completes a group, waking each shard once.
    fn on_group_done(&self, times: GroupTimes) {
        let mut group = self.group();
        group.phases.add(RequestPhase::LogQueue, times.waited);
        group.phases.add(RequestPhase::LogWrite, times.written);
        if let Some(synced) = times.synced {
            group.phases.add(RequestPhase::LogSync, synced);
        }
        let durable = std::mem::take(&mut group.durable);
        drop(group);
        for (shard, seq) in durable {
            self.completions.durable(shard, seq);
        }
    }

    fn report_cause(&self, error: &Error) {
        let cause = match error {
            Error::Io { source, .. } => source.raw_os_error().map(FailureCause::Os),
            Error::Corruption { .. } => Some(FailureCause::CorruptFile),
            _ => None,
        };
        if let Some(cause) = cause {
            self.completions.failure_cause(cause);
        }
    }

    fn failed(&self, error: &Error) {
        self.report_cause(error);
        if !self.failed.swap(true, Ordering::AcqRel) {
            self.completions.failed(&store_error(error));
        }
    }

    /// Reports a log or compaction failure, which would go unnoticed while there are no writes.
    fn background_failed(&self, error: &Error) {
        if error.damaged_table().is_some() {
            // The next write fails, with an error that has no source.
            self.report_cause(error);
            self.completions.damaged(&damage(error));
        } else {
            self.failed(error);
        }
    }

    /// Converts a store error, and reports the table if it is corrupt.
    fn error(&self, error: &Error) -> StoreError {
        if error.damaged_table().is_some() {
            self.completions.damaged(&damage(error));
        }
        store_error(error)
    }
}

impl LsmEngine {
    /// Opens or creates the store in a directory, replays the write-ahead log, and starts the
    /// background threads.
    ///
    /// # Errors
    /// The store is corrupt, in use, unreadable or unwritable. The message suggests a remedy.
    pub(crate) fn open(opening: Opening<'_>, lsm: LsmOptions) -> Result<Self, StoreError> {
        let Opening { directory, durability, memory, expiry, completions, damaged } = opening;
        let reports = Arc::new(Reports::new(Arc::clone(&completions)));
        let (failure_reports, group_reports) = (Arc::clone(&reports), Arc::clone(&reports));
        let recorder = Arc::clone(&completions);
        let options = options(&memory)
            .open_tables(lsm.open_tables)
            .min_separated_bytes(lsm.value_tables.then_some(MIN_SEPARATED_BYTES));
        let db = Db::at(directory)
            .options(options)
            .baselines(lsm.baselines)
            .compaction_filter(expiry)
            .set_aside(damaged.iter().map(|table| directory.join(table)))
            .on_lost_keys(move |ranges| recorder.record_lost_keys(ranges))
            .on_lost_writes(move |error| completions.accept_lost_writes(&damage(error)))
            .on_failure(move |error| failure_reports.background_failed(error))
            .on_group(move |times| group_reports.on_group_done(times))
            .open();
        let db = db.map_err(|error| {
            reports.report_cause(&error);
            reports.error(&error);
            opening_error(&error)
        })?;
        let recovered = db.metrics();
        if recovered.torn_bytes > 0 {
            tracing::info!(
                bytes = recovered.torn_bytes,
                "dropped the incomplete end of the write-ahead log: writes that were in flight \
                 when the node stopped"
            );
        }
        Ok(Self {
            db,
            durability: match durability {
                Durability::Always => kvorum_lsm::Durability::Always,
                Durability::Interval => kvorum_lsm::Durability::Interval,
                Durability::Never => kvorum_lsm::Durability::Never,
            },
            hot: Arc::new(HotRecords::new(memory.records - memory.version_bytes())),
            misses: AtomicU64::new(0),
            // The remaining quarter allows for filters, indexes and uneven filling.
            first_fills: memory.blocks / 4 * 3 / BLOCK_BYTES,
            reports,
        })
    }

    /// While the caches warm up, counts the blocks that scans and compactions have added.
    fn count_cached_blocks(&self) {
        if self.misses.load(Ordering::Relaxed) < self.first_fills {
            self.misses.fetch_max(self.db.cache_bytes() / BLOCK_BYTES, Ordering::Relaxed);
        }
    }

    /// Looks a record up in the store and the hot-record cache without blocking.
    fn try_read(&self, key: &StoredKey, detail: Detail) -> TryGet {
        let hot = LazyCell::new(|| is_cached(key).then(|| self.hot.get(key)).flatten());
        let mut fills = false;
        let found = self.try_get_or(key, detail, || {
            if hot.is_some() || !is_cached(key) {
                return OnMiss::Return;
            }
            let misses = self.misses.fetch_add(1, Ordering::Relaxed);
            self.count_cached_blocks();
            fills = misses < self.first_fills || misses.is_multiple_of(MISSES_PER_FILL);
            if fills { OnMiss::Return } else { OnMiss::Read }
        });
        match found {
            // A fill has to start before its lookup, so the lookup is repeated.
            _ if fills => self.try_fill(key),
            TryGet::WouldBlock => hot.clone().map_or(TryGet::WouldBlock, TryGet::Hit),
            found => found,
        }
    }

    /// Looks a record up in the store without blocking.
    fn try_get_or(
        &self,
        key: &StoredKey,
        detail: Detail,
        on_miss: impl FnOnce() -> OnMiss,
    ) -> TryGet {
        let found = match detail {
            Detail::Metadata => self.db.try_get_summary(key.as_bytes(), on_miss),
            _ => self.db.try_get_or(key.as_bytes(), on_miss),
        };
        match found {
            Ok(Found::Found(value)) => {
                record(key.as_bytes(), value).map_or_else(TryGet::Failed, TryGet::Hit)
            }
            Ok(Found::Absent) => TryGet::Absent,
            Ok(Found::WouldRead) => TryGet::WouldBlock,
            Err(error) => TryGet::Failed(self.reports.error(&error)),
        }
    }

    /// Looks a record up without blocking, and adds it and its block to the caches.
    fn try_fill(&self, key: &StoredKey) -> TryGet {
        // A summary must not enter the hot-record cache, where a get would find it.
        let read = || match self.try_get_or(key, Detail::Value, || OnMiss::ReadAndCache) {
            TryGet::Hit(record) => Ok(Some(record)),
            other => Err(other),
        };
        match self.hot.fill(key, read) {
            Ok(record) => record.map_or(TryGet::Absent, TryGet::Hit),
            Err(other) => other,
        }
    }
}

/// Derives the engine options from the memory budget.
fn options(memory: &Shares) -> Options {
    let memtable_bytes = memory.memtable_bytes();
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let most_workers = (memory.process / BYTES_PER_WORKER).clamp(2, 32) as usize;
    Options::default()
        .memtable_bytes(memtable_bytes as usize)
        .memtables(memory.memtable_count())
        .block_bytes(BLOCK_BYTES as usize)
        .cache_bytes(memory.blocks as usize)
        .compression(Compression::Lz4)
        .bottom_compression(Compression::Lz4)
        .value_compression(Compression::Zstd)
        .l0_compact(L0_COMPACT)
        .l0_slow(L0_SLOW)
        .level_base_bytes(memtable_bytes * L0_COMPACT as u64)
        .target_file_bytes(memtable_bytes)
        .file_growth(FILE_GROWTH)
        .sync_interval(SYNC_INTERVAL)
        .workers((cores / 2).clamp(1, most_workers))
}

impl Engine for LsmEngine {
    fn try_get(&self, key: &StoredKey) -> TryGet {
        self.try_read(key, Detail::Value)
    }

    fn try_get_summary(&self, key: &StoredKey) -> TryGet {
        self.try_read(key, Detail::Metadata)
    }

    fn prefetch(&self, keys: &[&[u8]]) {
        self.db.prefetch(keys);
    }

    fn get(&self, key: &StoredKey) -> Result<Option<Record>, StoreError> {
        self.count_cached_blocks();
        let read = || {
            let value = self.db.get(key.as_bytes()).map_err(|error| self.reports.error(&error))?;
            value.map(|value| record(key.as_bytes(), value)).transpose()
        };
        if is_cached(key) { self.hot.fill(key, read) } else { read() }
    }

    fn snapshot_get(&self, key: &StoredKey) -> Option<SnapshotGet> {
        self.count_cached_blocks();
        let key = key.clone();
        let hot = Arc::clone(&self.hot);
        let reports = Arc::clone(&self.reports);
        // A fill has to start before its snapshot.
        let stripe_count = hot.start_fill(&key);
        let get = self.db.defer_get(key.as_bytes().clone());
        Some(Box::new(move || {
            let value = get().map_err(|error| reports.error(&error))?;
            let found = value.map(|value| record(key.as_bytes(), value)).transpose()?;
            hot.finish_fill(&key, found.as_ref().filter(|_| is_cached(&key)), stripe_count);
            Ok(found)
        }))
    }

    fn scan(&self, range: &KeyRange, limit_bytes: u32) -> Result<Page, StoreError> {
        let Some(range) = bounds(range) else { return Ok(Page::default()) };
        let mut entries = self.db.range::<[u8]>(range);
        entries.limit_readahead(limit_bytes as usize);
        let rows =
            entries.map(|entry| parse_row(entry.map_err(|error| self.reports.error(&error))?));
        super::fill_page(rows, limit_bytes)
    }

    fn log_wait(&self) -> Option<std::time::Duration> {
        self.db.log_wait()
    }

    fn sequence(&self) -> Option<u64> {
        Some(self.db.sequence())
    }

    fn scan_since(&self, scan: &ScanSince) -> Result<ScanPage, StoreError> {
        let mut page = ScanPage::default();
        let Some(range) = bounds(&scan.range) else { return Ok(page) };
        let options = PageOptions::new(scan.limit_bytes as usize)
            .since(scan.since)
            .verify(scan.verify)
            .reverse(scan.reverse)
            .summaries(scan.allows_summaries);
        let mut rows = Vec::new();
        let mut live = 0;
        let visit = |key: &[u8], value: &[u8]| {
            let row = parse_row((key.to_vec(), value.to_vec()));
            live += u32::from(row.as_ref().is_ok_and(|(_, record)| record.is_live(scan.as_of_ms)));
            rows.push(row);
            live < scan.limit_rows
        };
        let found = self
            .db
            .visit_page::<[u8]>(range, options, visit)
            .map_err(|error| self.reports.error(&error))?;
        page.rows = rows.into_iter().collect::<Result<_, _>>()?;
        page.resume_after = found.resume_after.map(parse_key).transpose()?;
        page.examined_bytes = found.examined_bytes;
        Ok(page)
    }

    fn record_opening(&self, id: u64) -> Result<Option<Openings>, StoreError> {
        let key = Openings::key();
        // A corrupt table must not prevent the start. Without the list, peers pull from zero.
        let stored = self.get(&key).ok().flatten();
        let openings = Openings::new(stored.as_ref(), id, self.db.sequence());
        log_batch(&[(key, Some(openings.record()))])
            .and_then(|batch| self.db.write(batch, self.durability))
            .map_err(|error| store_error(&error))?;
        Ok(Some(openings))
    }

    fn submit(&self, batch: Batch) -> Submitted {
        let Batch { shard, seq, changes } = batch;
        let (hot, reports) = (Arc::clone(&self.hot), Arc::clone(&self.reports));
        let written: Vec<_> = changes.iter().map(|(key, _)| hot.stripe_of(key)).collect();
        let submitted = log_batch(&changes).and_then(|log_batch| {
            self.db.submit_with(log_batch, self.durability, move |outcome| match outcome {
                Ok(_) => {
                    hot.written(&written);
                    reports.durable(shard, seq);
                }
                Err(error) => reports.failed(&error),
            })
        });
        if let Err(error) = submitted {
            self.reports.failed(&error);
        }
        Submitted::Pending
    }

    fn backfill(&self, rows: &Rows) -> Result<Vec<usize>, StoreError> {
        let entries =
            rows.iter().map(|(key, record)| (&key.as_bytes()[..], &record.as_bytes()[..]));
        self.db.backfill(&entries.collect::<Vec<_>>()).map_err(|error| self.reports.error(&error))
    }

    fn add_baseline(&self) -> Option<u64> {
        Some(self.db.add_baseline())
    }

    fn retain_baselines(&self, kept: &[u64]) {
        self.db.retain_baselines(kept);
    }

    fn scan_changes(
        &self,
        range: &KeyRange,
        between: Range<u64>,
        limit_bytes: u32,
    ) -> Result<ChangePage, StoreError> {
        let mut page = ChangePage::default();
        let Some(range) = bounds(range) else { return Ok(page) };
        let mut changes = Vec::new();
        let found =
            self.db.visit_changes::<[u8]>(range, between, limit_bytes as usize, |key, old, new| {
                let record = |value: Option<&[u8]>| value.map(|value| parse(key, value.to_vec()));
                changes.push((parse_key(key.to_vec()), record(old), record(new)));
            });
        let found = found.map_err(|error| self.reports.error(&error))?;
        for (key, old, new) in changes {
            page.changes.push((key?, old.transpose()?, new.transpose()?));
        }
        page.resume_after = found.resume_after.map(parse_key).transpose()?;
        page.examined_bytes = found.examined_bytes;
        Ok(page)
    }

    fn drop_ranges(&self, ranges: &[KeyRange]) -> Result<bool, StoreError> {
        let plan = ranges::plan(&self.db, ranges.iter().filter_map(bounds));
        if !plan.large.is_empty() {
            let dropped = self.db.drop_ranges::<[u8]>(plan.large.iter().copied());
            self.hot.all_written();
            dropped.map_err(|error| self.reports.error(&error))?;
        }
        if !plan.keys.is_empty() {
            let mut batch = LogBatch::new();
            let deleted = plan.keys.iter().try_for_each(|key| batch.delete(key));
            deleted
                .and_then(|()| self.db.write(batch, self.durability))
                .map_err(|error| store_error(&error))?;
            let stripes: Vec<_> =
                plan.keys.iter().map(|key| self.hot.stripe_of_bytes(key)).collect();
            self.hot.written(&stripes);
        }
        Ok(!plan.large.is_empty() || !plan.keys.is_empty())
    }

    fn compact(&self) -> Result<(), StoreError> {
        self.db.compact().map_err(|error| self.reports.error(&error))
    }

    fn enable_value_tables(&self) {
        self.db.set_min_separated_bytes(Some(MIN_SEPARATED_BYTES)).expect("the size is valid");
    }

    fn limit_space(&self, free_bytes: u64) {
        self.db.limit_space(free_bytes);
    }

    fn scratch_bytes(&self) -> u64 {
        self.db.scratch_bytes()
    }

    fn check(&self, pace: &mut dyn FnMut(u64) -> bool) -> Result<Checked, StoreError> {
        // Flush so that all data is in tables. Ignore errors: a store that rejects writes can still
        // be checked.
        let _ = self.db.flush();
        let checked = self.db.check_tables(pace).map_err(|error| store_error(&error))?;
        let damage = checked.damage.iter().map(damage).collect();
        Ok(Checked { tables: checked.sound.tables, damage, note: "" })
    }

    fn size_bytes(&self) -> u64 {
        let metrics = self.db.metrics();
        metrics.table_bytes() + metrics.memtable_bytes
    }

    fn keyspace_bytes(&self, keyspaces: &[KeyspaceId]) -> Option<Vec<u64>> {
        let mut sorted = keyspaces.to_vec();
        sorted.sort_unstable();
        let range = |id: &KeyspaceId| (id.0.to_be_bytes(), id.0.saturating_add(1).to_be_bytes());
        // An estimate is not worth failing the store for. Reads and compactions report corruption.
        let sizes =
            self.db.approximate_sizes(&sorted.iter().map(range).collect::<Vec<_>>()).ok()?;
        keyspaces.iter().map(|id| Some(sizes[sorted.binary_search(id).ok()?])).collect()
    }

    fn approximate_bytes(&self, ranges: &[KeyRange]) -> Option<Vec<u64>> {
        let ranges = ranges.iter().map(|range| Some((&range.start, range.end.as_ref()?)));
        self.db.approximate_sizes(&ranges.collect::<Option<Vec<_>>>()?).ok()
    }

    fn space(&self, groups: &[Vec<KeyRange>]) -> Option<Vec<crate::Space>> {
        let bounds = groups.iter().map(|ranges| {
            ranges.iter().map(|range| Some((&range.start, range.end.as_ref()?))).collect()
        });
        self.db.space(&bounds.collect::<Option<Vec<_>>>()?).ok()
    }

    fn value_table_bytes(&self) -> Option<u64> {
        Some(self.db.metrics().value_tables.bytes)
    }

    fn write_amplification(&self) -> Option<f64> {
        Some(figures::write_amplification(&self.db.metrics()))
    }

    fn figures(&self) -> Vec<Figure> {
        figures::figures(&self.db.metrics(), self.hot.figures())
    }

    fn phases(&self) -> Phases {
        self.reports.group().phases
    }

    fn close(&self) -> Result<(), StoreError> {
        self.db.close().map_err(|error| store_error(&error))
    }
}

impl fmt::Debug for LsmEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LsmEngine").field("db", &self.db).finish_non_exhaustive()
    }
}

/// Whether a key's record may enter the hot-record cache. Hints and checkpoint marks are read once.
fn is_cached(key: &StoredKey) -> bool {
    key.keyspace() != kvorum_record::HINTS_KEYSPACE
}

fn log_batch(changes: &[(StoredKey, Option<Record>)]) -> kvorum_lsm::Result<LogBatch> {
    let value =
        |record: &Option<Record>| record.as_ref().map_or(0, |record| record.as_bytes().len());
    let bytes = changes
        .iter()
        .map(|(key, record)| OPERATION_BYTES + key.as_bytes().len() + value(record))
        .sum();
    let mut batch = LogBatch::with_capacity(bytes);
    for (key, record) in changes {
        match record {
            Some(record) => batch.put(key.as_bytes(), record.as_bytes())?,
            None => batch.delete(key.as_bytes())?,
        }
    }
    Ok(batch)
}

fn record(key: &[u8], value: Value) -> Result<Record, StoreError> {
    // Copy the value, which would otherwise pin its whole block in memory.
    parse(key, value.into())
}

fn parse(key: &[u8], value: Vec<u8>) -> Result<Record, StoreError> {
    Record::parse(Bytes::from(value))
        .map_err(|bad| StoreError::Corruption(format!("{}: {bad}", key.escape_ascii())))
}

fn parse_key(key: Vec<u8>) -> Result<StoredKey, StoreError> {
    StoredKey::parse(key.into()).map_err(|bad| StoreError::Corruption(bad.to_string()))
}

fn parse_row((key, value): (Vec<u8>, Vec<u8>)) -> Result<(StoredKey, Record), StoreError> {
    let record = parse(&key, value)?;
    Ok((parse_key(key)?, record))
}

fn damage(error: &Error) -> Damage {
    let table = error.damaged_table().and_then(Path::file_name);
    Damage { table: table.map(|name| name.display().to_string()), what: error.to_string() }
}

fn store_error(error: &Error) -> StoreError {
    match error {
        Error::Corruption { .. } => StoreError::Corruption(error.to_string()),
        error => StoreError::Io(error.to_string()),
    }
}

/// Adds a suggested remedy to an error from opening the store.
fn opening_error(error: &Error) -> StoreError {
    let advice = match error {
        Error::Corruption { .. } => {
            "restart this node with an empty --data-dir; if no other node holds its data, then run \
             `kvctl restore`"
        }
        Error::Locked { .. } => "stop the node that uses it, or choose another --data-dir",
        Error::ForeignFile { .. } => "move that file away",
        Error::MissingFeature { .. } => "the data is intact",
        Error::Format { .. } => {
            "start the version that wrote it; to change versions, export with that version and \
             import with this one"
        }
        _ => "check free disk space and permissions",
    };
    match store_error(error) {
        StoreError::Corruption(what) => StoreError::Corruption(format!("{what}; {advice}")),
        _ => StoreError::Io(format!("{error}; {advice}")),
    }
}
