//! A host's store: the real storage engine on a simulated disk, open for the lifetime of a process.
//! It tracks injected disk faults, and records engine errors that no fault explains.

use core::ops::Bound;
use std::io::ErrorKind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_lsm::disk::sim::{Operation, SimDisk};
use kvorum_lsm::{Batch, Db, Durability, Error, Metrics, Options, Runner, Ticket};
use kvorum_node::{Page, row_weight};
use kvorum_record::{HINTS_KEYSPACE, KeyRange, Openings, Record, Savepoint, StoredKey};
use kvorum_ring::PartitionId;

use super::expiry::ExpiryClock;
use crate::config::SimConfig;
use crate::config::sabotage::Sabotage;
use crate::environment::event::HostIndex;
use crate::random::{Purpose, Random};

/// The directory of the database.
const DATABASE: &str = "db";
/// Per-mille share of WAL recoveries that a power loss interrupts.
const INTERRUPTED_OPENS: u16 = 100;

pub(crate) mod savepoints;
mod sequences;
mod trouble;

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CrashKind {
    /// Only the process dies. The operating system keeps all written data, synced or not.
    Killed,
    /// The machine loses power, and with it an arbitrary part of the unsynced data.
    PowerLost,
}

/// Engine counters, summed over all processes of a host.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Work {
    pub(crate) flushes: u64,
    pub(crate) compactions: u64,
    pub(crate) torn_bytes: u64,
    pub(crate) expired_values: u64,
}

pub(crate) struct Store {
    options: Options,
    sabotage: Option<Sabotage>,
    syncs_late: bool,
    random: Random,
    medium: SimDisk,
    pub(crate) clock: ExpiryClock,
    /// Open while a process runs.
    db: Option<Arc<Db>>,
    /// `None` until a process that supports repair cursors has opened the store.
    pub(crate) openings: Option<Openings>,
    /// The file of the last clean stop. It outlives crashes and restores, and is stale then.
    saved: Option<Bytes>,
    savepoint: Option<Savepoint>,
    is_full: bool,
    /// Whether an I/O failure has been scheduled.
    fails_soon: bool,
    /// Whether the engine has failed, so that further errors are expected.
    has_failed: bool,
    /// Whether a WAL was ever cut. Otherwise a report of lost writes is an unexpected error.
    was_cut: bool,
    /// Whether the engine has reported lost writes. This survives an open that fails afterwards.
    has_lost_writes: Arc<AtomicBool>,
    unexpected_errors: Vec<String>,
    work: Work,
}

impl Store {
    /// Creates a closed store on an empty disk.
    pub(crate) fn new(config: &SimConfig, host: HostIndex) -> Self {
        let mut random =
            Random::stream(config.seed.wrapping_add((host as u64) << 48), Purpose::Store);
        let mut store = Self {
            options: config.engine.clone(),
            sabotage: config.sabotage,
            syncs_late: config.syncs_late,
            medium: SimDisk::new(random.next()),
            random,
            clock: ExpiryClock::default(),
            db: None,
            openings: None,
            saved: None,
            savepoint: None,
            is_full: false,
            fails_soon: false,
            has_failed: false,
            was_cut: false,
            has_lost_writes: Arc::default(),
            unexpected_errors: Vec::new(),
            work: Work::default(),
        };
        store.lose();
        store
    }

    /// Opens the engine and runs its recovery.
    ///
    /// # Errors
    /// If the disk is full or a call fails, which can be retried, or if the data is corrupt.
    pub(crate) fn open(&mut self) -> Result<(), StoreError> {
        assert!(self.db.is_none(), "a process opens its store once");
        self.clock.set(0);
        // With periodic syncs, a power loss would discard unsynced writes without the node's
        // knowledge.
        if self.random.permille(INTERRUPTED_OPENS) && !self.syncs_late {
            self.crash_soon();
            drop(self.start());
            self.lose_power();
        }
        self.has_failed = false;
        let opened = self.start().map_err(|error| self.failure(&error));
        opened.map(|db| self.db = Some(Arc::new(db)))
    }

    /// Whether the engine has reported lost writes since the last call.
    pub(crate) fn take_lost_writes(&self) -> bool {
        self.has_lost_writes.swap(false, Ordering::Relaxed)
    }

    fn start(&self) -> Result<Db, Error> {
        let was_cut = self.was_cut;
        let has_lost_writes = Arc::clone(&self.has_lost_writes);
        Db::at(DATABASE)
            .on_lost_writes(move |_| {
                has_lost_writes.store(true, Ordering::Relaxed);
                was_cut
            })
            .baselines(self.savepoint.iter().flat_map(Savepoint::baselines))
            .disk(self.medium.clone())
            .options(self.options.clone())
            .runner(Runner::Manual)
            .compaction_filter(self.clock.filter())
            .open()
    }

    /// Writes batches as one group commit.
    ///
    /// # Errors
    /// If the write failed. The disk contents are then unknown, and the engine accepts no more
    /// writes.
    pub(crate) fn write(
        &mut self,
        batches: Vec<Batch>,
        durability: Durability,
    ) -> Result<(), StoreError> {
        write(self.db(), batches, durability).map_err(|error| self.failure(&error))
    }

    /// Runs one step of background work. Returns whether there was any.
    ///
    /// # Errors
    /// As for [`write`](Self::write).
    pub(crate) fn work(&mut self) -> Result<bool, StoreError> {
        let worked = self.db().run_one();
        match health(self.db()) {
            Ok(()) => Ok(worked),
            Err(error) => Err(self.failure(&error)),
        }
    }

    pub(crate) fn load(&mut self, key: &StoredKey) -> Result<Option<Record>, StoreError> {
        match self.db().get(key.as_bytes()) {
            Ok(value) => value.map(|value| self.record(key.as_bytes(), &value)).transpose(),
            Err(error) => Err(self.failure(&error)),
        }
    }

    pub(crate) fn scan(&mut self, range: &KeyRange, limit_bytes: u32) -> Result<Page, StoreError> {
        let (mut page, mut bytes) = (Page::default(), 0);
        for row in self.db().range::<[u8]>(bounds(range)) {
            let (key, value) = row.map_err(|error| self.failure(&error))?;
            if bytes >= limit_bytes as usize {
                page.more = true;
                break;
            }
            let record = self.record(&key, &value)?;
            let key = self.key(key)?;
            bytes += row_weight(&key, &record);
            page.rows.push((key, record));
        }
        Ok(page)
    }

    pub(crate) fn drop_range(&mut self, range: &KeyRange) -> Result<(), StoreError> {
        self.savepoint = None;
        self.db().drop_range::<[u8]>(bounds(range)).map_err(|error| self.failure(&error))
    }

    /// Counts the entries that hints consist of.
    pub(crate) fn count_hint_rows(&mut self, partitions: u32) -> usize {
        let ranges = (0..partitions as u16)
            .map(|it| KeyRange::of_partition(HINTS_KEYSPACE, PartitionId(it), &[], None));
        // Read errors are reported elsewhere.
        let rows = ranges.flat_map(|range| self.scan(&range, u32::MAX).unwrap_or_default().rows);
        rows.filter(|(key, _)| is_hint(key)).count()
    }

    fn key(&mut self, key: Vec<u8>) -> Result<StoredKey, StoreError> {
        StoredKey::parse(key.into()).map_err(|bad| self.corruption(bad.to_string()))
    }

    fn record(&mut self, key: &[u8], value: &[u8]) -> Result<Record, StoreError> {
        let parsed = Record::parse(Bytes::copy_from_slice(value));
        parsed.map_err(|bad| self.corruption(format!("{}: {bad}", key.escape_ascii())))
    }

    /// Ends the process, possibly in the middle of background work or of writing `in_flight`. If no
    /// process is running, only a power loss has an effect.
    pub(crate) fn die(&mut self, death: CrashKind, in_flight: Vec<Batch>) {
        let db = self.db.take();
        if let Some(db) = &db {
            self.count(&db.metrics());
            if self.random.permille(500) {
                match death {
                    CrashKind::Killed => self.fail(Operation::Write),
                    CrashKind::PowerLost => self.crash_soon(),
                }
                if self.random.permille(500) {
                    db.run_one();
                }
                drop(write(db, in_flight, Durability::Always));
            }
        }
        match death {
            CrashKind::Killed => {
                // Dropping a database closes it cleanly, which a killed process would not do. Make
                // that final write fail.
                self.medium.fail(Operation::Write, 0, ErrorKind::Interrupted);
                drop(db);
                self.cancel_failures();
            }
            CrashKind::PowerLost => {
                self.lose_power();
                drop(db);
            }
        }
    }

    /// The open engine, until the process ends.
    pub(crate) fn reader(&self) -> Weak<Db> {
        self.db.as_ref().map_or_default(Arc::downgrade)
    }

    fn db(&self) -> &Db {
        self.db.as_deref().expect("a running process has an open store")
    }

    /// Converts an engine error for the node. Corruption, and errors without an injected fault, are
    /// recorded as violations.
    fn failure(&mut self, error: &Error) -> StoreError {
        match error {
            Error::Corruption { .. } => self.corruption(error.to_string()),
            _ => {
                if !(self.is_full || self.fails_soon || self.has_failed) {
                    self.unexpected_errors.push(error.to_string());
                }
                self.has_failed = true;
                StoreError::Io(error.to_string())
            }
        }
    }

    fn corruption(&mut self, what: String) -> StoreError {
        self.unexpected_errors.push(what.clone());
        StoreError::Corruption(what)
    }

    /// Engine errors that no injected fault explains.
    pub(crate) fn unexpected_errors(&self) -> &[String] {
        &self.unexpected_errors
    }

    /// Takes the engine counters.
    pub(crate) fn done(&mut self) -> Work {
        if let Some(metrics) = self.db.as_deref().map(Db::metrics) {
            self.count(&metrics);
        }
        core::mem::take(&mut self.work)
    }

    /// The numbers of disk calls and bytes written, which fingerprint the engine's behaviour in the
    /// trace.
    pub(crate) fn calls(&self) -> (u64, u64) {
        (self.medium.calls(), self.medium.bytes_written())
    }

    fn count(&mut self, metrics: &Metrics) {
        self.work.flushes += metrics.flushes;
        self.work.compactions += metrics.compactions;
        self.work.torn_bytes += metrics.torn_bytes;
        self.work.expired_values += metrics.replaced;
    }
}

/// Besides hints, the internal keyspace holds marks (3), cursors (5), openings (6), the position of
/// a conversion (7), stamps (8) and abandoned copies (9).
pub(crate) fn is_hint(key: &StoredKey) -> bool {
    key.keyspace() == HINTS_KEYSPACE && !matches!(key.key()[..], [3 | 5..=7] | [8 | 9, ..])
}

fn bounds(range: &KeyRange) -> (Bound<&[u8]>, Bound<&[u8]>) {
    let start: &[u8] = &range.start;
    let start = if range.after_start { Bound::Excluded(start) } else { Bound::Included(start) };
    (start, range.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded))
}

/// Submits all batches and commits them.
fn write(db: &Db, batches: Vec<Batch>, durability: Durability) -> Result<(), Error> {
    let submitted: Result<Vec<Ticket>, Error> =
        batches.into_iter().map(|batch| db.submit(batch, durability)).collect();
    let tickets = submitted?;
    db.run_one();
    let outcome =
        |ticket: &Ticket| ticket.poll().expect("all submitted batches commit as one group");
    tickets.iter().try_for_each(|ticket| outcome(ticket).map(drop))
}

/// Checks that a database accepts writes. The only way to ask is to start an empty ingest.
fn health(db: &Db) -> Result<(), Error> {
    db.ingest().map(drop)
}

#[cfg(test)]
mod tests;
