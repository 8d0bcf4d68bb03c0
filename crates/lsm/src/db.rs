//! The public database handle. Each operation is implemented in a submodule: `commit` writes,
//! `read` reads, `background` flushes and compacts, `install` changes the set of tables, `open`
//! recovers, and so on.

use core::fmt;
use core::ops::{RangeBounds, RangeInclusive};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::batch::Batch;
use crate::compaction::filter::CompactionFilter;
use crate::disk::{Disk, RealDisk};
use crate::error::{Error, Result};
use crate::iter::{Edges, Range};
use crate::jobs::{Runner, Threads};
use crate::key::Sequence;
use crate::metrics::Metrics;
use crate::options::{Durability, Options};

mod backfill;
mod background;
mod checkpoint;
mod commit;
mod compact;
mod drop_range;
mod engine;
mod health;
mod ingest;
mod install;
mod open;
mod pressure;
mod read;
mod reclaim;
mod repair;
mod sizes;
mod tables;
mod ticket;
mod verify;
mod watermark;

pub use self::commit::GroupTimes;
pub use self::ingest::IngestWriter;
pub use self::read::page::{Page, PageOptions};
pub use self::read::{OnMiss, Snapshot, TryGet, Value};
pub use self::repair::{Repaired, repair, repair_on};
pub use self::ticket::Ticket;
pub use self::verify::{Checked, Verified};
pub use sizes::space::Space;

use self::engine::{Engine, lock};
use self::open::Opening;

/// A handle to an open database. Clones share the same database, which is closed by
/// [`close`](Self::close) or when the last handle is dropped.
///
/// ```
/// # let dir = tempfile::tempdir()?;
/// use kvorum_lsm::{Batch, Db, Durability, Options};
///
/// let db = Db::open(dir.path().join("db"), Options::default())?;
/// db.put("fruit/apple", "red")?;
/// let mut batch = Batch::new();
/// batch.put(b"fruit/lemon", b"yellow")?;
/// batch.delete(b"fruit/apple")?;
/// db.write(batch, Durability::Always)?;
/// assert_eq!(db.get("fruit/apple")?, None);
/// assert_eq!(db.prefix("fruit/").count(), 1);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone)]
pub struct Db {
    owner: Arc<Owner>,
}

/// Closes the database when the last handle is dropped.
struct Owner {
    engine: Arc<Engine>,
    threads: Threads,
}

/// Configures and opens a database. Created by [`Db::at`].
#[must_use = "the database is not opened until `open` is called"]
pub struct Builder {
    opening: Opening,
}

impl Builder {
    /// Sets the options.
    pub fn options(mut self, options: Options) -> Self {
        self.opening.options = options;
        self
    }

    /// Uses `disk` instead of the operating system's file system.
    pub fn disk(mut self, disk: impl Disk) -> Self {
        self.opening.disk = Arc::new(disk);
        self
    }

    /// Sets how background work is run. The default is [`Runner::Threads`].
    pub fn runner(mut self, runner: Runner) -> Self {
        self.opening.runner = runner;
        self
    }

    /// Opens an existing database without changing its directory. All writes fail with
    /// [`Error::Invalid`]. Several processes can do so at once, but none while it is open for
    /// writing. Unflushed writes are recovered in memory.
    pub fn read_only(mut self) -> Self {
        self.opening.is_read_only = true;
        self
    }

    /// Sets a filter that can remove or rewrite entries during compaction.
    pub fn compaction_filter(mut self, filter: impl CompactionFilter) -> Self {
        self.opening.filter = Some(Arc::new(filter));
        self
    }

    /// Quarantines these tables, as reported by [`Error::damaged_table`], if they are corrupt or
    /// missing. Their readable entries are kept. The cost is that of rewriting these tables,
    /// regardless of the database size. Corrupt files are moved to the subdirectory `damaged`,
    /// which the engine never reads or empties. After a crash, the operation has either completed
    /// or can be repeated.
    ///
    /// A key whose newest version is lost may revert to an older value, or reappear after a delete.
    /// [`on_lost_keys`](Self::on_lost_keys) bounds those keys: resync them from another copy of the
    /// data before trusting them.
    pub fn set_aside(mut self, tables: impl IntoIterator<Item = PathBuf>) -> Self {
        self.opening.quarantine.extend(tables);
        self
    }

    /// Sets a callback for the key ranges in which [`set_aside`](Self::set_aside) drops entries:
    /// those of the unreadable blocks, and the whole range of a missing table. All other keys keep
    /// their values. It is called at most once, and only if entries are lost.
    ///
    /// Record the ranges durably before returning, because they may not be reported again. If the
    /// callback fails, opening fails, and the tables stay in place.
    pub fn on_lost_keys(
        mut self,
        callback: impl Fn(&[RangeInclusive<Vec<u8>>]) -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        self.opening.on_lost_keys = Some(Box::new(callback));
        self
    }

    /// Sets a callback that decides whether to open a database that may have lost synced writes:
    /// its WAL is corrupt, shortened or missing, or its manifest is shortened. No crash causes
    /// that. Without a callback, or if it returns `false`, opening fails with the
    /// [`Error::Corruption`] that it is given, and changes nothing.
    ///
    /// If it returns `true`, the database keeps the writes before the damage. Its WAL segments,
    /// and any tables that the manifest does not list, are moved to the subdirectory `damaged`.
    /// Record the loss durably before returning: even if this open fails, the next may not report
    /// it again. The callback is called at most once.
    pub fn on_lost_writes(
        mut self,
        callback: impl Fn(&Error) -> bool + Send + Sync + 'static,
    ) -> Self {
        self.opening.on_lost_writes = Some(Box::new(callback));
        self
    }

    /// Sets a callback for the failed write, sync or compaction that makes the database reject
    /// further writes. It is called once, with the cause, on the thread that hit the failure.
    pub fn on_failure(mut self, callback: impl Fn(&Error) + Send + Sync + 'static) -> Self {
        self.opening.on_failure = Some(Box::new(callback));
        self
    }

    /// Sets a callback that runs after each group commit, once all of its writers have been
    /// notified. It runs on the committing thread, so it should be fast.
    pub fn on_group(mut self, callback: impl Fn(GroupTimes) + Send + Sync + 'static) -> Self {
        self.opening.on_group = Some(Box::new(callback));
        self
    }

    /// Opens the database, creating it if it does not exist.
    ///
    /// # Errors
    /// Returns [`Error::Locked`] if the database is already open, [`Error::Corruption`] if it is
    /// corrupt, and [`Error::Option`] if an option is invalid.
    pub fn open(self) -> Result<Db> {
        Db::start(Engine::open(self.opening)?)
    }
}

impl Db {
    /// Opens the database in `dir`, creating it and its parent directories if they do not exist.
    /// Other files in `dir` are left alone.
    ///
    /// Unflushed writes are first replayed from the WAL, up to the size of [`Options::memtables`]
    /// memtables. After a crash they are also flushed to tables, which adds to the time that this
    /// call takes.
    ///
    /// # Errors
    /// Returns [`Error::Locked`] if the database is already open, [`Error::Corruption`] if it is
    /// corrupt, and [`Error::Option`] if an option is invalid.
    pub fn open(dir: impl Into<PathBuf>, options: Options) -> Result<Self> {
        Self::at(dir).options(options).open()
    }

    /// Like [`open`](Self::open), with a custom disk and runner.
    ///
    /// # Errors
    /// Same as [`open`](Self::open).
    pub fn open_on(
        disk: impl Disk,
        dir: impl Into<PathBuf>,
        options: Options,
        runner: Runner,
    ) -> Result<Self> {
        Self::at(dir).disk(disk).options(options).runner(runner).open()
    }

    /// Returns a [`Builder`] for the database in `dir`.
    pub fn at(dir: impl Into<PathBuf>) -> Builder {
        let (disk, options) = (Arc::new(RealDisk), Options::default());
        Builder {
            opening: Opening {
                disk,
                dir: dir.into(),
                options,
                runner: Runner::Threads,
                is_read_only: false,
                filter: None,
                quarantine: Vec::new(),
                baselines: Default::default(),
                on_failure: None,
                on_group: None,
                on_lost_writes: None,
                on_lost_keys: None,
            },
        }
    }

    fn start(engine: Arc<Engine>) -> Result<Self> {
        let db = Self { owner: Arc::new(Owner { engine, threads: Threads::default() }) };
        let engine = &db.owner.engine;
        if engine.runner == Runner::Threads && !engine.is_read_only {
            let spawn = |name: &str, body: Box<dyn FnOnce() + Send>| {
                let spawned = db.owner.threads.spawn(name, body);
                spawned.map_err(|error| Error::io("start a thread for", &engine.dir, error))
            };
            let writer = engine.clone();
            spawn("lsm-log", Box::new(move || writer.queue.serve_all(&*writer)))?;
            for number in 0..engine.options.workers {
                let worker = engine.clone();
                spawn(&format!("lsm-{number}"), Box::new(move || worker.work()))?;
            }
        }
        Ok(db)
    }

    fn engine(&self) -> &Arc<Engine> {
        &self.owner.engine
    }

    /// Returns the value of a key. Takes O(log n) in memory, and reads at most one block per level
    /// and one of a value table.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Value>> {
        self.engine().get(key.as_ref(), None)
    }

    /// Looks up a key in memory only. It never reads a file, so an event loop can call it and pass
    /// misses to a thread that may block.
    ///
    /// # Errors
    /// Fails if data in memory turns out to be corrupt.
    pub fn try_get(&self, key: impl AsRef<[u8]>) -> Result<TryGet> {
        self.try_get_or(key, || OnMiss::Return)
    }

    /// Like [`try_get`](Self::try_get), but also reads from the OS page cache if that is possible
    /// without blocking (on Linux). This takes microseconds, less than a handoff to another thread.
    /// Blocks read this way are not added to the block cache; [`get`](Self::get) does that.
    ///
    /// # Errors
    /// Same as [`Db::get`].
    pub fn try_read(&self, key: impl AsRef<[u8]>) -> Result<TryGet> {
        self.try_get_or(key, || OnMiss::Read)
    }

    /// Like [`try_get`](Self::try_get), but calls `on_miss` when the lookup first needs a block
    /// that is not cached. A caller with a cache of its own can consult that there, without a
    /// second lookup.
    ///
    /// # Errors
    /// Same as [`Db::get`].
    pub fn try_get_or(
        &self,
        key: impl AsRef<[u8]>,
        on_miss: impl FnOnce() -> OnMiss,
    ) -> Result<TryGet> {
        self.engine().try_get(key.as_ref(), None, on_miss)
    }

    /// Like [`try_get_or`](Self::try_get_or), but returns the value's
    /// [summary](crate::CompactionFilter::summary) if it has one. That reads no value table.
    ///
    /// # Errors
    /// Same as [`Db::get`].
    pub fn try_get_summary(
        &self,
        key: impl AsRef<[u8]>,
        on_miss: impl FnOnce() -> OnMiss,
    ) -> Result<TryGet> {
        let engine = self.engine();
        engine.try_get(key.as_ref(), engine.filter.as_deref(), on_miss)
    }

    /// Announces lookups of these keys, so that their CPU cache misses overlap. It is only a hint,
    /// and pays off from a few keys up to a few hundred.
    pub fn prefetch<K: AsRef<[u8]>>(&self, keys: &[K]) {
        self.engine().views.load().memtable.prefetch(keys.iter().map(K::as_ref));
    }

    /// Returns the values of several keys from one consistent view.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn multi_get<K: AsRef<[u8]>>(&self, keys: &[K]) -> Result<Vec<Option<Value>>> {
        self.engine().multi_get(keys, None)
    }

    /// Returns whether a key exists. It costs as much as [`get`](Self::get).
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn contains_key(&self, key: impl AsRef<[u8]>) -> Result<bool> {
        Ok(self.get(key)?.is_some())
    }

    /// Returns the smallest key and its value, or `None` if there are no keys.
    ///
    /// Like [`last`](Self::last), it opens a [`range`](Self::range) and steps over deleted keys
    /// that are not compacted yet. If that happens often, they are compacted, unless a snapshot or
    /// a baseline is held.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn first(&self) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
        self.range::<[u8]>(..).next().transpose()
    }

    /// Returns the largest key and its value, or `None` if there are no keys.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn last(&self) -> Result<Option<(Vec<u8>, Vec<u8>)>> {
        self.range::<[u8]>(..).next_back().transpose()
    }

    /// Returns a double-ended iterator over all entries as of now, in key order.
    pub fn iter(&self) -> Range {
        self.range::<[u8]>(..)
    }

    /// Returns a double-ended iterator over a key range as of now: `db.range("a".."b")`. It first
    /// sorts the memtable entries written since the previous range was created.
    pub fn range<K: AsRef<[u8]> + ?Sized>(&self, range: impl RangeBounds<K>) -> Range {
        self.engine().range(Edges::new(&range), None)
    }

    /// Returns a double-ended iterator over all keys with this prefix, as of now.
    pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Range {
        self.engine().range(Edges::prefix(prefix.as_ref()), None)
    }

    /// Returns the sequence number of the last visible write, or 0 if there is none. It does not
    /// block, and also works after [`close`](Self::close).
    #[must_use]
    pub fn sequence(&self) -> Sequence {
        self.engine().snapshots.visible()
    }

    /// Returns for how long the current write or sync of the write-ahead log has been running. That
    /// reveals a stalled disk, and does not block. `None` if there is none, or no threads run.
    #[must_use]
    pub fn log_wait(&self) -> Option<std::time::Duration> {
        lock(&self.engine().log_call).map(|since| since.elapsed())
    }

    /// Reads one page of a key range as of now, optionally only the keys written
    /// [since a sequence number](crate#scanning-changes).
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt; see [`Error::damaged_table`].
    pub fn scan_page<K: AsRef<[u8]> + ?Sized>(
        &self,
        range: impl RangeBounds<K>,
        options: PageOptions,
    ) -> Result<Page> {
        let mut entries = Vec::new();
        let page = self.visit_page::<K>(range, options, |key, value| {
            entries.push((key.to_vec(), value.to_vec()));
            true
        })?;
        Ok(Page { entries, ..page })
    }

    /// Like [`scan_page`](Self::scan_page), but passes each key and value to `visit` instead of
    /// collecting them. The page also ends once `visit` returns `false`.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn visit_page<K: AsRef<[u8]> + ?Sized>(
        &self,
        range: impl RangeBounds<K>,
        options: PageOptions,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<Page> {
        let view = self.engine().views.load();
        let visit = |key: &[u8], value: Option<&[u8]>| value.is_none_or(|value| visit(key, value));
        let filter = self.engine().filter.as_deref();
        view.visit_page(self.sequence(), &Edges::new(&range), options, filter, visit)
    }

    /// Returns a function that reads the value that a key has now, for example on another thread.
    /// Like an iterator, it keeps files and memtables alive. Unlike a snapshot, it does not hold up
    /// compaction filters.
    pub fn defer_get<K: AsRef<[u8]>>(
        &self,
        key: K,
    ) -> impl FnOnce() -> Result<Option<Value>> + use<K> {
        self.engine().defer_get(key)
    }

    /// Takes a point-in-time snapshot of the database.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot::new(self.engine())
    }

    /// Writes a batch and waits until it has the requested durability. Returns the sequence number
    /// of its last operation.
    ///
    /// Batches are applied in sequence order, and recovery after a crash restores a prefix of that
    /// order. A batch becomes visible atomically, shortly before this call returns. Writes may
    /// stall while compaction is behind.
    ///
    /// # Errors
    /// After an error, the write is indeterminate: the batch may or may not be present after
    /// reopening. No acknowledged write is lost. All later writes fail.
    pub fn write(&self, batch: Batch, durability: Durability) -> Result<Sequence> {
        let engine = self.engine();
        engine.check()?;
        engine.queue.write(&**engine, batch, durability)
    }

    /// Sets the value of a key, with the durability of [`Options::durability`].
    ///
    /// # Errors
    /// Same as [`write`](Self::write). Also returns [`Error::Invalid`] if the key is empty, or if
    /// the key or value is too long.
    pub fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<()> {
        let mut batch = Batch::new();
        batch.put(key.as_ref(), value.as_ref())?;
        self.write(batch, self.engine().options.durability).map(|_| ())
    }

    /// Deletes a key, with the durability of [`Options::durability`].
    ///
    /// # Errors
    /// Same as [`put`](Self::put).
    pub fn delete(&self, key: impl AsRef<[u8]>) -> Result<()> {
        let mut batch = Batch::new();
        batch.delete(key.as_ref())?;
        self.write(batch, self.engine().options.durability).map(|_| ())
    }

    /// Queues a batch and returns immediately. The ticket reports the result. Batches are applied
    /// in submission order.
    ///
    /// # Errors
    /// Fails if the database no longer accepts writes.
    pub fn submit(&self, batch: Batch, durability: Durability) -> Result<Ticket> {
        self.engine().check()?;
        Ticket::submit(self.engine(), batch, durability, None)
    }

    /// Like [`submit`](Self::submit), but also calls `done` with the result. The callback runs on
    /// the committing thread, so it should be fast and must not write to the database.
    ///
    /// # Errors
    /// Fails if the database no longer accepts writes. In that case `done` is not called.
    pub fn submit_with(
        &self,
        batch: Batch,
        durability: Durability,
        done: impl FnOnce(Result<Sequence>) + Send + 'static,
    ) -> Result<Ticket> {
        self.engine().check()?;
        Ticket::submit(self.engine(), batch, durability, Some(Box::new(done)))
    }

    /// Makes all previous writes durable.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub fn sync(&self) -> Result<()> {
        self.engine().check()?;
        self.engine().sync_log()
    }

    /// Flushes all memtables to tables, which makes all previous writes durable.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub fn flush(&self) -> Result<()> {
        self.engine().check()?;
        self.engine().flush_all()
    }

    /// Runs a [`flush`](Self::flush), then compacts all tables that overlap a key range down to the
    /// last level in use. This reclaims the space of overwritten and deleted values in the range.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub fn compact_range<K: AsRef<[u8]> + ?Sized>(&self, range: impl RangeBounds<K>) -> Result<()> {
        self.engine().check()?;
        self.engine().compact_range(&Edges::new(&range))
    }

    /// Deletes a key range atomically and durably. It takes as long as a [`flush`](Self::flush),
    /// regardless of the amount of data in the range. Tables entirely within the range are deleted,
    /// and compaction removes the remaining entries later. The range also disappears from existing
    /// snapshots.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub fn drop_range<K: AsRef<[u8]> + ?Sized>(&self, range: impl RangeBounds<K>) -> Result<()> {
        self.engine().check()?;
        self.engine().drop_ranges(&[Edges::new(&range)])
    }

    /// Like [`drop_range`](Self::drop_range) for each range, with one flush for all of them and one
    /// manifest edit per 512. Other writes continue meanwhile. If more than 512 ranges would await
    /// compaction, the call first compacts the earlier ones.
    ///
    /// # Errors
    /// Same as [`write`](Self::write). Some of the ranges may have been dropped.
    pub fn drop_ranges<K: AsRef<[u8]> + ?Sized>(
        &self,
        ranges: impl IntoIterator<Item = impl RangeBounds<K>>,
    ) -> Result<()> {
        self.engine().check()?;
        let ranges: Vec<_> = ranges.into_iter().map(|range| Edges::new(&range)).collect();
        self.engine().drop_ranges(&ranges)
    }

    /// Reclaims the space of all deleted, overwritten and expired entries and of the old WAL
    /// segments. Unlike [`compact_range`](Self::compact_range), it skips tables that cannot shrink,
    /// and needs free space for only one table at a time. Work that does not fit is left out.
    /// Expired entries are found through [`CompactionFilter::hint`]. Afterwards no file has a
    /// deleted key or value, unless a reader holds it or its rewrite did not fit.
    ///
    /// # Errors
    /// Same as [`write`](Self::write).
    pub fn compact(&self) -> Result<()> {
        self.engine().check()?;
        self.engine().compact_all()
    }

    /// Changes [`Options::min_separated_bytes`] for the flushes from now on, for example once a
    /// downgrade to a version without value tables is ruled out.
    ///
    /// # Errors
    /// Returns [`Error::Option`] if the size is out of range.
    pub fn set_min_separated_bytes(&self, bytes: Option<usize>) -> Result<()> {
        self.engine().options.clone().min_separated_bytes(bytes).validate()?;
        self.engine().min_separated_bytes.store(bytes.unwrap_or(0), Ordering::Relaxed);
        Ok(())
    }

    /// Reports the free disk space. Call it about once a second. Compactions then leave room for
    /// flushes, and are split or postponed if their output may not fit.
    pub fn limit_space(&self, free_bytes: u64) {
        lock(&self.engine().reclaimer.space).report(free_bytes);
    }

    /// Returns the free disk space that suffices to flush all memtables and to run the smallest
    /// regular compaction. It depends only on the options, unless [`Options::file_growth`] is set.
    #[must_use]
    pub fn scratch_bytes(&self) -> u64 {
        self.engine().scratch_bytes()
    }

    /// Advances the time of a database with [`Runner::Manual`], which reads no clock. Once per
    /// second of that time, [`run_one`](Self::run_one) looks for space to reclaim. Has no effect
    /// with threads.
    pub fn advance_time(&self, by: Duration) {
        let mut time = lock(&self.engine().reclaimer.manual_time);
        *time = time.saturating_add(by);
    }

    /// Creates a point-in-time copy of the database in a new directory on the same file system.
    /// Tables are immutable, so the copy shares them through hard links. It is durable and can be
    /// opened as an independent database.
    ///
    /// # Errors
    /// Returns [`Error::Invalid`] if the directory already contains a database.
    pub fn checkpoint(&self, dir: impl AsRef<Path>) -> Result<()> {
        self.engine().check()?;
        self.engine().checkpoint(dir.as_ref())
    }

    /// Starts a bulk ingestion that bypasses the WAL and the memtable. Entries must be added in
    /// ascending key order, and [`IngestWriter::finish`] commits them atomically.
    ///
    /// # Errors
    /// Fails if the database no longer accepts writes.
    pub fn ingest(&self) -> Result<IngestWriter> {
        self.engine().check()?;
        Ok(IngestWriter::new(self.engine()))
    }

    /// Verifies every table in full, and returns the amount of data checked. The time is
    /// proportional to the database size.
    ///
    /// # Errors
    /// Returns the first [`Error::Corruption`], with its file and offset.
    pub fn verify(&self) -> Result<Verified> {
        self.engine().verify()
    }

    /// Verifies every table in full, continuing past corrupt ones.
    ///
    /// `pace` is called with the number of bytes about to be read. It may sleep to throttle the
    /// check, and returns `false` to stop it. Tables that are compacted away in the meantime are
    /// skipped, since compaction verifies its inputs.
    ///
    /// # Errors
    /// Fails on errors that do not indicate corruption, such as running out of file descriptors.
    pub fn check_tables(&self, pace: impl FnMut(u64) -> bool) -> Result<Checked> {
        self.engine().check_tables(pace)
    }

    /// Returns the current metrics: read and write counters, sizes and compaction debt.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.engine().metrics()
    }

    /// Estimates the bytes that each range `start..end` takes in tables and memtables, including
    /// old versions and deleted entries that are not compacted yet. The ranges must be disjoint and
    /// ascending. It is accurate to a block per table, and reads one only for a smaller range.
    ///
    /// # Errors
    /// Fails if a table is unreadable or corrupt.
    pub fn approximate_sizes<K: AsRef<[u8]>>(&self, ranges: &[(K, K)]) -> Result<Vec<u64>> {
        let ranges = ranges.iter().map(|(start, end)| (start.as_ref(), end.as_ref()));
        self.engine().approximate_sizes(&ranges.collect::<Vec<_>>())
    }

    /// Estimates the live data and the garbage in each group of ranges `start..end`. All ranges
    /// must be disjoint. It looks up a few hundred entries, whatever the size of the database, and
    /// is accurate to a few percent of that size.
    ///
    /// # Errors
    /// Fails if a table is unreadable or corrupt.
    pub fn space<K: AsRef<[u8]>>(&self, groups: &[Vec<(K, K)>]) -> Result<Vec<Space>> {
        self.engine().space(groups)
    }

    /// Returns [`Metrics::cache_bytes`] without the cost of collecting the other metrics.
    #[must_use]
    pub fn cache_bytes(&self) -> u64 {
        self.engine().env.cache.weight()
    }

    /// Runs one unit of background work, and returns whether there was any. Intended for
    /// [`Runner::Manual`]; with threads it is unnecessary but harmless.
    pub fn run_one(&self) -> bool {
        self.engine().run_one()
    }

    /// Closes the database: stops accepting writes, commits the submitted batches, makes all writes
    /// durable and waits for background work to stop. Existing ranges and snapshots remain
    /// readable.
    ///
    /// # Errors
    /// Fails if a write could not be made durable, now or earlier.
    pub fn close(&self) -> Result<()> {
        self.owner.close()
    }
}

impl fmt::Debug for Db {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Db").field("dir", &self.engine().dir).finish_non_exhaustive()
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder").field("dir", &self.opening.dir).finish_non_exhaustive()
    }
}

impl Owner {
    fn close(&self) -> Result<()> {
        let engine = &self.engine;
        if engine.closed.swap(true, Ordering::AcqRel) {
            return Ok(());
        }
        drop(engine.backfills.write());
        engine.queue.finish(&**engine);
        // Workers must run until this point, because stalled writers may be waiting for them.
        let sealed = engine.seal_log();
        engine.jobs.close();
        self.threads.join();
        // Also wait for flushes and compactions on callers' threads, because they delete WAL
        // segments.
        engine.jobs.wait_until_idle(|| engine.health.is_poisoned());
        let sealed = sealed.and_then(|()| engine.lock_manifest().seal());
        let sealed = sealed.and_then(|()| engine.watermark.sync());
        if sealed.is_ok() {
            // Files that cannot be deleted now are deleted on the next open.
            let _ = engine.clean();
            engine.save_profiles();
        }
        // No more files will be deleted, so another process can take over the directory.
        engine.guard.lock().unwrap_or_else(std::sync::PoisonError::into_inner).take();
        sealed
    }
}

impl Drop for Owner {
    fn drop(&mut self) {
        // Callers that need the error use `close`.
        let _ = self.close();
    }
}
