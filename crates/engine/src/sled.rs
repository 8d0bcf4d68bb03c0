//! The `sled` engine: an alternative based on sled 0.34.
//!
//! One log thread does group commit: it applies the batches of all shards as one sled batch and
//! flushes once before acknowledging them.
//!
//! With a durability weaker than `always` it does not flush. Acknowledged writes then stay in
//! process buffers (for half a second with `interval`) and are lost if the process is killed. Such
//! a node restarts in the recovering state.
//!
//! On Linux, sled flushes with `sync_file_range`, which is weaker than fsync: it writes the pages,
//! but flushes neither the drive's cache nor the file's length. The node warns about this at
//! startup.

use std::fmt;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_node::{Page, ScanPage, ScanSince};
use kvorum_record::{KeyRange, Record, StoredKey};

use super::{
    Batch, Checked, Completions, Damage, Durability, Engine, FailureCause, Opening, Submitted,
    TryGet, bounds, fill_page, fill_scan_page,
};

/// Number of keys removed per batch.
const DROP_BATCH_KEYS: usize = 1024;

/// Approximate number of bytes that a scrub reads between calls to `pace`.
const CHECK_BATCH_BYTES: u64 = 1 << 20;

/// How long to wait for a closed tree to release its file lock.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// The flush interval with durability `interval`.
const FLUSH_INTERVAL_MS: u64 = 500;

/// An engine based on sled 0.34, with group commit.
pub(crate) struct SledEngine {
    db: ::sled::Db,
    queue: Arc<Queue>,
    log_thread: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Default)]
struct Queue {
    state: Mutex<QueueState>,
    filled: Condvar,
}

#[derive(Default)]
struct QueueState {
    batches: Vec<Batch>,
    /// When the log thread began to write its current group.
    writing_since: Option<Instant>,
    closing: bool,
    failure: Option<StoreError>,
}

impl Queue {
    fn state(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits for batches. Returns `None` once the engine is closing and the queue is empty.
    fn take(&self) -> Option<Vec<Batch>> {
        let mut state = self.state();
        while state.batches.is_empty() {
            if state.closing {
                return None;
            }
            state = self.filled.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        Some(std::mem::take(&mut state.batches))
    }
}

/// Opens the tree, retrying while it is locked: sled's threads may hold the lock briefly after this
/// process has closed the tree.
fn open_when_unlocked(settings: &::sled::Config) -> ::sled::Result<::sled::Db> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match settings.open() {
            Err(::sled::Error::Io(error))
                if error.to_string().contains("could not acquire lock")
                    && Instant::now() < deadline =>
            {
                std::thread::sleep(Duration::from_millis(10));
            }
            opened => return opened,
        }
    }
}

impl SledEngine {
    /// Opens or creates the tree in a directory, and starts its log thread.
    ///
    /// # Errors
    /// The tree cannot be opened.
    pub(crate) fn open(opening: Opening<'_>) -> Result<Self, StoreError> {
        let Opening { directory, durability, memory, completions, .. } = opening;
        let flush_every_ms = (durability == Durability::Interval).then_some(FLUSH_INTERVAL_MS);
        let settings = ::sled::Config::new()
            .path(directory)
            // sled has no memtables, and its memory use outside the cache cannot be limited.
            .cache_capacity(memory.total() - memory.process)
            .flush_every_ms(flush_every_ms);
        let db = open_when_unlocked(&settings).map_err(|error| {
            StoreError::Io(format!(
                "{}: {error}; check free disk space and permissions",
                directory.display()
            ))
        })?;
        let queue = Arc::new(Queue::default());
        let log_thread = {
            let (db, queue) = (db.clone(), Arc::clone(&queue));
            std::thread::Builder::new()
                .name("kvorum-log".to_owned())
                .spawn(move || write_batches(&db, &queue, durability, &*completions))
                .map_err(|error| StoreError::Io(format!("cannot start the log thread: {error}")))?
        };
        Ok(Self { db, queue, log_thread: Mutex::new(Some(log_thread)) })
    }
}

/// The log thread. It stops at the first failure: the state after a failed flush is unknown, so no
/// later write may be acknowledged.
fn write_batches(
    db: &::sled::Db,
    queue: &Queue,
    durability: Durability,
    completions: &dyn Completions,
) {
    while let Some(batches) = queue.take() {
        queue.state().writing_since = Some(Instant::now());
        let written = write_group(db, durability, &batches);
        queue.state().writing_since = None;
        if let Err(error) = written {
            if let ::sled::Error::Io(source) = &error
                && let Some(errno) = source.raw_os_error()
            {
                completions.failure_cause(FailureCause::Os(errno));
            }
            let error = io_error(&error);
            queue.state().failure = Some(error.clone());
            completions.failed(&error);
            return;
        }
        for batch in batches {
            completions.durable(batch.shard, batch.seq);
        }
    }
}

fn write_group(db: &::sled::Db, durability: Durability, batches: &[Batch]) -> ::sled::Result<()> {
    let mut group = ::sled::Batch::default();
    for (key, record) in batches.iter().flat_map(|batch| &batch.changes) {
        match record {
            Some(record) => group.insert(&key.as_bytes()[..], &record.as_bytes()[..]),
            None => group.remove(&key.as_bytes()[..]),
        }
    }
    db.apply_batch(group)?;
    if durability == Durability::Always {
        db.flush()?;
    }
    Ok(())
}

impl Engine for SledEngine {
    fn log_wait(&self) -> Option<Duration> {
        self.queue.state().writing_since.map(|since| since.elapsed())
    }

    fn try_get(&self, _key: &StoredKey) -> TryGet {
        // sled does not expose whether a page is in memory.
        TryGet::WouldBlock
    }

    fn get(&self, key: &StoredKey) -> Result<Option<Record>, StoreError> {
        self.db
            .get(key.as_bytes())
            .map_err(|error| io_error(&error))?
            .map(|value| record(key.as_bytes(), &value))
            .transpose()
    }

    fn scan(&self, range: &KeyRange, limit_bytes: u32) -> Result<Page, StoreError> {
        let Some(range) = bounds(range) else { return Ok(Page::default()) };
        fill_page(self.db.range::<&[u8], _>(range).map(parse_row), limit_bytes)
    }

    fn scan_since(&self, scan: &ScanSince) -> Result<ScanPage, StoreError> {
        let Some(range) = bounds(&scan.range) else { return Ok(ScanPage::default()) };
        fill_scan_page(self.db.range::<&[u8], _>(range).map(parse_row), scan)
    }

    fn submit(&self, batch: Batch) -> Submitted {
        self.queue.state().batches.push(batch);
        self.queue.filled.notify_one();
        Submitted::Pending
    }

    fn drop_ranges(&self, ranges: &[KeyRange]) -> Result<bool, StoreError> {
        let mut found = false;
        for range in ranges.iter().filter_map(bounds) {
            let mut keys = self.db.range::<&[u8], _>(range).keys().peekable();
            while keys.peek().is_some() {
                let mut removal = ::sled::Batch::default();
                for key in keys.by_ref().take(DROP_BATCH_KEYS) {
                    removal.remove(key.map_err(|error| io_error(&error))?);
                }
                found = true;
                self.db.apply_batch(removal).map_err(|error| io_error(&error))?;
            }
        }
        if found {
            self.db.flush().map_err(|error| io_error(&error))?;
        }
        Ok(found)
    }

    fn compact(&self) -> Result<(), StoreError> {
        // sled has no manual compaction. A flush lets it reuse the segments that deletes emptied.
        self.db.flush().map(|_| ()).map_err(|error| io_error(&error))
    }

    fn check(&self, pace: &mut dyn FnMut(u64) -> bool) -> Result<Checked, StoreError> {
        let note = "engine sled is checked by reading every record, up to the first corrupt one";
        let mut checked = Checked { note, ..Checked::default() };
        let mut bytes = 0;
        for row in self.db.iter() {
            let read = row.map_err(|error| io_error(&error)).and_then(|(key, value)| {
                bytes += (key.len() + value.len()) as u64;
                record(&key, &value)
            });
            match read {
                Ok(_) if bytes < CHECK_BATCH_BYTES => {}
                Ok(_) if pace(std::mem::take(&mut bytes)) => {}
                Ok(_) => return Ok(checked),
                Err(StoreError::Corruption(what)) => {
                    checked.damage.push(Damage { table: None, what });
                    return Ok(checked);
                }
                Err(error) => return Err(error),
            }
        }
        pace(bytes);
        Ok(checked)
    }

    fn size_bytes(&self) -> u64 {
        self.db.size_on_disk().unwrap_or(0)
    }

    fn close(&self) -> Result<(), StoreError> {
        self.queue.state().closing = true;
        self.queue.filled.notify_one();
        let log_thread = self.log_thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        if log_thread.is_some_and(|thread| thread.join().is_err()) {
            return Err(StoreError::Io("the log thread panicked".to_owned()));
        }
        if let Some(error) = self.queue.state().failure.clone() {
            return Err(error);
        }
        self.db.flush().map_err(|error| io_error(&error))?;
        Ok(())
    }
}

impl fmt::Debug for SledEngine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SledEngine").finish_non_exhaustive()
    }
}

fn parse_row(
    row: ::sled::Result<(::sled::IVec, ::sled::IVec)>,
) -> Result<(StoredKey, Record), StoreError> {
    let (key, value) = row.map_err(|error| io_error(&error))?;
    let record = record(&key, &value)?;
    let key = StoredKey::parse(Bytes::copy_from_slice(&key))
        .map_err(|bad| StoreError::Corruption(bad.to_string()))?;
    Ok((key, record))
}

fn record(key: &[u8], value: &[u8]) -> Result<Record, StoreError> {
    Record::parse(Bytes::copy_from_slice(value))
        .map_err(|bad| StoreError::Corruption(format!("{}: {bad}", key.escape_ascii())))
}

fn io_error(error: &::sled::Error) -> StoreError {
    match error {
        ::sled::Error::Corruption { .. } => StoreError::Corruption(error.to_string()),
        error => StoreError::Io(error.to_string()),
    }
}
