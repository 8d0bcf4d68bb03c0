#![doc = include_str!("../README.md")]

mod figure;
mod lsm;
mod memory;
mod shares;
#[cfg(feature = "sled")]
mod sled;

use std::fmt;
use std::ops::{Bound, Range, RangeInclusive};
use std::path::Path;
use std::sync::Arc;

use kvorum_cluster::StoreError;
use kvorum_node::{ChangePage, LogSeq, Page, Phases, Rows, ScanPage, ScanSince};
use kvorum_record::{KeyRange, KeyspaceId, Openings, Record, ShardIndex, StoredKey};

pub use figure::{Figure, FigureKind, Number, Unit};
pub use kvorum_lsm::Space;
pub use memory::MemoryEngine;
pub use shares::{MIN_MEMORY, Shares};

/// The changes that a shard appends in one turn of its event loop, in sequence order.
#[derive(Debug)]
pub struct Batch {
    /// The shard that submits the batch.
    pub shard: ShardIndex,
    /// The sequence number of the last change.
    pub seq: LogSeq,
    /// The new record for each key, or `None` to erase the key.
    pub changes: Vec<(StoredKey, Option<Record>)>,
}

/// The result of [`Engine::try_get`].
#[derive(Debug)]
pub enum TryGet {
    /// The record was found.
    Hit(Record),
    /// The key is not stored.
    Absent,
    /// The read may need disk I/O: call [`Engine::get`] from a thread that may block.
    WouldBlock,
    /// The stored data is corrupt.
    Failed(StoreError),
}

/// Whether a submitted batch is already durable.
#[derive(Debug, PartialEq, Eq)]
pub enum Submitted {
    /// The batch is durable.
    Durable,
    /// The batch is durable once [`Completions::durable`] reports it.
    Pending,
}

/// Callbacks from an engine. They run on an engine thread or on the submitting thread.
pub trait Completions: Send + Sync {
    /// All batches of this shard up to `seq` are durable and visible to reads.
    fn durable(&self, shard: ShardIndex, seq: LogSeq);
    /// The write-ahead log failed. No further batch of any shard will become durable.
    fn failed(&self, error: &StoreError);
    /// Why the log or the opening fails, if that is known; the first call counts. It precedes
    /// [`failed`](Self::failed), unless a write on another thread notices the failure first.
    fn failure_cause(&self, _: FailureCause) {}
    /// A corrupt table was found. The same table may be reported repeatedly.
    fn damaged(&self, _: &Damage) {}
    /// The store is being opened without the corrupt blocks that held these ranges of stored keys.
    /// Their keys may vanish, or revert to older records. The bounds need not be valid keys. Record
    /// the loss durably before returning, because it is not reported again.
    ///
    /// # Errors
    /// The loss cannot be recorded. Opening then fails, and the corrupt tables stay.
    fn record_lost_keys(&self, _: &[RangeInclusive<Vec<u8>>]) -> std::io::Result<()> {
        Ok(())
    }
    /// The store is being opened, and may have lost durable writes. Returns whether to open it
    /// without them; by default, opening fails. Record the loss durably before returning `true`,
    /// because it is not reported again.
    fn accept_lost_writes(&self, _: &Damage) -> bool {
        false
    }
}

/// The reason for a failure of the write-ahead log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureCause {
    /// A system call failed with this `errno`.
    Os(i32),
    /// A file of the `lsm` engine is corrupt.
    CorruptFile,
}

/// Corruption in stored data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// The file to [set aside](Opening::damaged), if the engine can continue without it.
    pub table: Option<String>,
    /// A description of the corruption and its location.
    pub what: String,
}

/// The result of a scrub with [`Engine::check`].
#[derive(Clone, Debug, Default)]
pub struct Checked {
    /// Number of intact tables.
    pub tables: u64,
    /// The corruption that was found.
    pub damage: Vec<Damage>,
    /// A note for the operator on how this engine is checked. May be empty.
    pub note: &'static str,
}

/// A read from [`Engine::snapshot_get`].
pub type SnapshotGet = Box<dyn FnOnce() -> Result<Option<Record>, StoreError> + Send>;

/// A storage engine. Implemented by `lsm`, `sled` and `memory`.
pub trait Engine: Send + Sync {
    /// Reads a record without blocking on disk I/O.
    fn try_get(&self, key: &StoredKey) -> TryGet;

    /// Like [`Engine::try_get`], but it may return the [summary](Record::summary_of_row) of a
    /// journal's row, and then does not read the value.
    fn try_get_summary(&self, key: &StoredKey) -> TryGet {
        self.try_get(key)
    }

    /// Announces calls of [`Engine::try_get`] for these stored keys. It is only a hint.
    fn prefetch(&self, _keys: &[&[u8]]) {}

    /// Prepares a read that may block, and that will show no batch submitted from now on. `None` if
    /// the engine has no snapshots.
    fn snapshot_get(&self, _key: &StoredKey) -> Option<SnapshotGet> {
        None
    }

    /// Reads a record. May block.
    ///
    /// # Errors
    /// The read fails, or the data is corrupt.
    fn get(&self, key: &StoredKey) -> Result<Option<Record>, StoreError>;

    /// Reads one page of a range. May block. The page ends once its keys and records reach
    /// `limit_bytes`, but has at least one entry unless the range is empty.
    ///
    /// # Errors
    /// The read fails, or the data is corrupt.
    fn scan(&self, range: &KeyRange, limit_bytes: u32) -> Result<Page, StoreError>;

    /// For how long the log has been waiting for the operating system, in its current write or
    /// sync. Non-blocking. `None` if it is not waiting.
    fn log_wait(&self) -> Option<std::time::Duration> {
        None
    }

    /// The sequence number of the last visible change, or `None` if the engine has none. It counts
    /// the changes of all shards, unlike [`LogSeq`]. Non-blocking, and still valid after closing.
    fn sequence(&self) -> Option<u64> {
        None
    }

    /// Reads one page of the records that were written after a [sequence number](Engine::sequence).
    /// May block. The page is limited by the bytes examined, so any page may be empty.
    ///
    /// Range reads use it on every engine, with `since` 0. The default implementation serves them
    /// with [`scan`](Engine::scan), which takes a pass over the whole range for a reverse page.
    ///
    /// # Errors
    /// The read fails, the data is corrupt, or the engine does not support `since` or `verify`.
    fn scan_since(&self, scan: &ScanSince) -> Result<ScanPage, StoreError> {
        page_from_scans(self, scan)
    }

    /// Adds this opening of the store, with a random `id`, to the stored list and returns that, or
    /// `None` if the engine has no sequence numbers. Call it once, before any other write. It
    /// blocks until the list is as durable as any other write.
    ///
    /// # Errors
    /// The write fails.
    fn record_opening(&self, _id: u64) -> Result<Option<Openings>, StoreError> {
        Ok(None)
    }

    /// Submits a batch. Never blocks on disk I/O.
    fn submit(&self, batch: Batch) -> Submitted;

    /// Durably stores sorted rows without the log, after the batches that are durable already. May
    /// block. Do not write their keys meanwhile. Returns the positions of the rows that it has left
    /// out, which include all whose key is stored. The default implementation leaves out all.
    ///
    /// # Errors
    /// The rows may or may not have been stored.
    fn backfill(&self, rows: &Rows) -> Result<Vec<usize>, StoreError> {
        Ok((0..rows.len()).collect())
    }

    /// Keeps the current records for [`Engine::scan_changes`], and returns their sequence number.
    /// Non-blocking. `None` if the engine cannot do that.
    fn add_baseline(&self) -> Option<u64> {
        None
    }

    /// Releases all baselines but these.
    fn retain_baselines(&self, _kept: &[u64]) {}

    /// Reads one page of the keys that were written or erased between two baselines. May block.
    ///
    /// # Errors
    /// The read fails, the data is corrupt, or a baseline is released.
    fn scan_changes(
        &self,
        _range: &KeyRange,
        _between: Range<u64>,
        _limit_bytes: u32,
    ) -> Result<ChangePage, StoreError> {
        Err(StoreError::Io("this storage engine has no baselines".to_owned()))
    }

    /// Deletes all keys in these ranges, and returns whether there were any. May block. A range may
    /// span partitions, and empty ranges cost no write. Writes to a range during the call may or
    /// may not be deleted. On return, the deletion is as durable as any other write; if
    /// interrupted, it may be partial.
    ///
    /// # Errors
    /// The data may not have been deleted, or not durably.
    fn drop_ranges(&self, ranges: &[KeyRange]) -> Result<bool, StoreError>;

    /// Reclaims the space of deleted, overwritten and expired data now, as far as the free disk
    /// space allows. Blocks until it is done.
    ///
    /// # Errors
    /// A read or write fails, or the data is corrupt.
    fn compact(&self) -> Result<(), StoreError> {
        Ok(())
    }

    /// Lets the engine write value tables from now on. Releases before directory format 9 cannot
    /// open such a store, so call it only once the node cannot be rolled back to one.
    fn enable_value_tables(&self) {}

    /// Reports the free space on the engine's disk, so that the engine starts only compactions that
    /// fit. Call it about once a second. Does not block on disk I/O.
    fn limit_space(&self, _free_bytes: u64) {}

    /// The free disk space that the engine needs to keep flushing and compacting.
    /// It uses more if more is free. Cheap and non-blocking.
    fn scratch_bytes(&self) -> u64 {
        0
    }

    /// Scrubs the store by reading and verifying all data, which is slow. `pace` is called with a
    /// byte count before or after each read. It may block to throttle the scrub, and returns
    /// `false` to cancel it.
    ///
    /// # Errors
    /// The scrub cannot run. Corruption is part of the result, not an error.
    fn check(&self, pace: &mut dyn FnMut(u64) -> bool) -> Result<Checked, StoreError>;

    /// The approximate size of the store in bytes.
    fn size_bytes(&self) -> u64;

    /// The approximate sizes of distinct keyspaces in bytes, in the same order, without a scan;
    /// `None` if the engine cannot tell. May block.
    fn keyspace_bytes(&self, _keyspaces: &[KeyspaceId]) -> Option<Vec<u64>> {
        None
    }

    /// The approximate sizes of disjoint, ascending ranges in bytes, without a scan; `None` if the
    /// engine cannot tell. May block. One call for many ranges is far cheaper than one for each.
    fn approximate_bytes(&self, _ranges: &[KeyRange]) -> Option<Vec<u64>> {
        None
    }

    /// The estimated live data and garbage in each group of ranges, from a small sample; `None` if
    /// the engine cannot tell. All ranges must be disjoint. May block.
    fn space(&self, _groups: &[Vec<KeyRange>]) -> Option<Vec<Space>> {
        None
    }

    /// The size of the value tables in bytes; `None` if the engine has no such tables.
    fn value_table_bytes(&self) -> Option<u64> {
        None
    }

    /// The bytes written to the log and to tables for each byte that was submitted since the store
    /// was opened; `None` if the engine cannot tell.
    fn write_amplification(&self) -> Option<f64> {
        None
    }

    /// The engine's metrics. Cheap and non-blocking.
    fn figures(&self) -> Vec<Figure> {
        Vec::new()
    }

    /// Time that batches spent queued, being written and being synced. Empty if the engine does not
    /// measure it.
    fn phases(&self) -> Phases {
        Phases::default()
    }

    /// Makes all batches durable and stops the engine. Do not submit batches afterwards.
    ///
    /// # Errors
    /// The last batches could not be made durable.
    fn close(&self) -> Result<(), StoreError>;
}

/// The engines a node can run on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EngineKind {
    /// The on-disk log-structured merge tree of `kvorum-lsm`.
    Lsm,
    /// The on-disk tree of sled 0.34.
    Sled,
    /// In memory only: all data is lost on restart.
    Memory,
}

/// When a write is reported as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// After it has been synced to disk.
    Always,
    /// After the engine has accepted it; it is synced within half a second. Until then `lsm` keeps
    /// it in the page cache, which survives a process crash, and `sled` keeps it in process memory.
    Interval,
    /// As for `Interval`, but with no bound on the time until it is synced.
    Never,
}

impl fmt::Display for EngineKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lsm => "lsm",
            Self::Sled => "sled",
            Self::Memory => "memory",
        })
    }
}

/// Options for opening an engine.
pub struct Opening<'a> {
    /// The data directory. Each engine uses its own subdirectory.
    pub directory: &'a Path,
    /// When a write is reported as durable.
    pub durability: Durability,
    /// The memory budget.
    pub memory: Shares,
    /// Decides which expired values can be dropped.
    pub expiry: Expiry,
    /// Receives the engine's callbacks.
    pub completions: Arc<dyn Completions>,
    /// Tables to set aside if they are corrupt; see [`Damage::table`].
    pub damaged: &'a [String],
}

/// Further options for opening the `lsm` engine.
#[derive(Clone, Debug, Default)]
pub struct LsmOptions {
    /// The number of tables that keep a file descriptor, at least 4; by default, all do.
    pub open_tables: Option<usize>,
    /// The [baselines](Engine::add_baseline) of the previous opening to keep.
    pub baselines: Vec<u64>,
    /// Whether to write [value tables](Engine::enable_value_tables) from the start.
    pub value_tables: bool,
}

/// Lets an engine decide which expired values can no longer be read, and so can be dropped.
#[derive(Clone)]
pub struct Expiry {
    /// The wall clock, in milliseconds since the Unix epoch.
    pub unix_ms: Arc<dyn Fn() -> u64 + Send + Sync>,
    /// How long after expiry a value can safely be dropped, allowing for clock skew between nodes.
    pub grace_ms: u64,
}

impl fmt::Debug for Expiry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Expiry").field("grace_ms", &self.grace_ms).finish_non_exhaustive()
    }
}

impl EngineKind {
    /// Opens the engine in its subdirectory of the data directory.
    ///
    /// # Errors
    /// The store cannot be opened, or this build does not include the engine.
    pub fn open(self, opening: Opening<'_>) -> Result<Arc<dyn Engine>, StoreError> {
        self.open_with(opening, LsmOptions::default())
    }

    /// Like [`Self::open`], with options that the other engines ignore.
    ///
    /// # Errors
    /// The same.
    pub fn open_with(
        self,
        opening: Opening<'_>,
        lsm: LsmOptions,
    ) -> Result<Arc<dyn Engine>, StoreError> {
        let subdirectory = opening.directory.join(self.to_string());
        let opening = Opening { directory: &subdirectory, ..opening };
        match self {
            Self::Lsm => Ok(Arc::new(lsm::LsmEngine::open(opening, lsm)?)),
            #[cfg(feature = "sled")]
            Self::Sled => Ok(Arc::new(sled::SledEngine::open(opening)?)),
            #[cfg(not(feature = "sled"))]
            Self::Sled => Err(StoreError::Io(
                "this build has no sled engine; choose --engine lsm or memory".to_owned(),
            )),
            Self::Memory => Ok(Arc::new(MemoryEngine::default())),
        }
    }
}

/// The bounds of a range, or `None` if it is empty. A peer may send an inverted range, on which
/// `BTreeSet::range` panics.
fn bounds(range: &KeyRange) -> Option<Bounds<'_>> {
    let start: &[u8] = &range.start;
    let lower = if range.after_start { Bound::Excluded(start) } else { Bound::Included(start) };
    match range.end.as_deref() {
        Some(end) => (start < end).then_some((lower, Bound::Excluded(end))),
        None => Some((lower, Bound::Unbounded)),
    }
}

type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// Collects entries into a page until it reaches the limit.
fn fill_page(
    rows: impl Iterator<Item = Result<(StoredKey, Record), StoreError>>,
    limit_bytes: u32,
) -> Result<Page, StoreError> {
    let mut page = Page::default();
    let mut bytes = 0;
    for row in rows {
        if bytes >= limit_bytes as usize {
            page.more = true;
            break;
        }
        let (key, record) = row?;
        bytes += kvorum_node::row_weight(&key, &record);
        page.rows.push((key, record));
    }
    Ok(page)
}

/// Takes a page from either end of a range's entries, for an engine without sequence numbers.
fn fill_scan_page(
    mut rows: impl DoubleEndedIterator<Item = Result<(StoredKey, Record), StoreError>>,
    scan: &ScanSince,
) -> Result<ScanPage, StoreError> {
    if scan.since > 0 || scan.verify {
        return Err(StoreError::Io("this storage engine has no sequence numbers".to_owned()));
    }
    let mut page = ScanPage::default();
    let mut live = 0;
    while let Some(row) = if scan.reverse { rows.next_back() } else { rows.next() } {
        if let Some((last, _)) = page.rows.last()
            && (live >= scan.limit_rows || page.examined_bytes >= u64::from(scan.limit_bytes))
        {
            page.resume_after = Some(last.clone());
            break;
        }
        let (key, record) = row?;
        live += u32::from(record.is_live(scan.as_of_ms));
        page.examined_bytes += kvorum_node::row_weight(&key, &record) as u64;
        page.rows.push((key, record));
    }
    Ok(page)
}

/// Makes a page from the first page of a forward scan, or in reverse from its last one.
fn page_from_scans<E: Engine + ?Sized>(
    engine: &E,
    scan: &ScanSince,
) -> Result<ScanPage, StoreError> {
    let limit_bytes = scan.limit_bytes.max(1);
    let mut found = engine.scan(&scan.range, limit_bytes)?;
    let is_partial = found.more;
    while scan.reverse
        && found.more
        && let Some((last, _)) = found.rows.last()
    {
        let start = last.as_bytes().clone();
        let rest = KeyRange { start, after_start: true, end: scan.range.end.clone() };
        let next = engine.scan(&rest, limit_bytes)?;
        if next.rows.is_empty() {
            break;
        }
        found = next;
    }
    let mut page = fill_scan_page(found.rows.into_iter().map(Ok), scan)?;
    if is_partial {
        page.resume_after = page.rows.last().map(|(key, _)| key.clone());
    }
    Ok(page)
}

#[cfg(test)]
mod tests;
