//! The shared state of an open database.
//!
//! Lock order: WAL, manifest, saved profiles, job state, reclamation policy, free space, next view.
//! Readers take none of these locks.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::Instant;

use super::commit::{GroupTimes, Log};
use super::health::Health;
use super::pressure::Pressures;
use super::read::snapshots::Snapshots;
use super::read::views::Views;
use super::reclaim::Reclaimer;
use super::watermark::WatermarkFile;
use crate::compaction::filter::CompactionFilter;
use crate::compaction::pick::Limits;
use crate::disk::Disk;
use crate::error::{Error, Result};
use crate::jobs::{Jobs, Runner};
use crate::log::Older;
use crate::metrics::Counters;
use crate::options::{Options, TokenBucket};
use crate::version::manifest::Manifest;
use crate::version::{TableEnv, Version};
use crate::write::Queue;

/// Callback that receives the timings of each group commit.
pub(crate) type OnGroup = Box<dyn Fn(GroupTimes) + Send + Sync>;

/// The state of an open database.
pub(crate) struct Engine {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) dir: PathBuf,
    pub(crate) options: Options,
    pub(crate) runner: Runner,
    pub(crate) filter: Option<Arc<dyn CompactionFilter>>,
    /// When the database was opened, or `None` if the clock must not be read.
    pub(crate) started: Option<Instant>,
    pub(crate) env: Arc<TableEnv>,
    pub(crate) queue: Queue,
    pub(crate) log: Mutex<Log>,
    pub(crate) on_group: Option<OnGroup>,
    /// Timings of the last group commit, until they are passed to `on_group`.
    pub(crate) group_times: Mutex<Option<GroupTimes>>,
    /// When the current call to the log's file began. Only the holder of `log` sets it.
    pub(crate) log_call: Mutex<Option<Instant>>,
    pub(crate) manifest: Mutex<Manifest>,
    pub(crate) watermark: WatermarkFile,
    pub(crate) views: Views,
    pub(crate) snapshots: Snapshots,
    pub(crate) jobs: Arc<Jobs>,
    pub(crate) health: Health,
    pub(crate) pressures: Pressures,
    pub(crate) bucket: Mutex<TokenBucket>,
    pub(crate) counters: Counters,
    pub(crate) reclaimer: Reclaimer,
    /// The size from which new values go to value tables, or 0 if none do.
    pub(crate) min_separated_bytes: AtomicUsize,
    pub(crate) is_read_only: bool,
    /// Deadline for syncing writes made with [`Durability::Interval`](crate::Durability::Interval).
    pub(crate) sync_due: Mutex<Option<Instant>>,
    /// Whether a sync is pending. Replaces `sync_due` when there is no clock.
    pub(crate) unsynced: AtomicBool,
    /// Live WAL segments, oldest first.
    pub(crate) logs: Mutex<Vec<u64>>,
    /// The unsynced live segments, excluding the active one.
    pub(crate) older: Arc<Older>,
    /// An obsolete, synced WAL segment that is kept for recycling.
    pub(crate) spare: Mutex<Option<PathBuf>>,
    /// The next file number.
    pub(crate) next_file: AtomicU64,
    /// Shared by the backfills in progress, for which closing waits.
    pub(crate) backfills: RwLock<()>,
    pub(crate) closed: AtomicBool,
    /// The directory lock, which excludes other processes.
    pub(crate) guard: Mutex<Option<Box<dyn Send + Sync>>>,
}

impl Engine {
    /// Allocates an unused file number.
    pub(crate) fn new_number(&self) -> u64 {
        self.next_file.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns how many bytes of edits a manifest can hold before it is rewritten.
    pub(crate) fn manifest_headroom(options: &Options) -> u64 {
        (options.memtable_bytes as u64).min(1 << 20)
    }

    pub(crate) fn limits(&self, version: &Version) -> Limits {
        Limits::new(&self.options, version)
    }

    pub(crate) fn lock_log(&self) -> MutexGuard<'_, Log> {
        lock(&self.log)
    }

    pub(crate) fn lock_manifest(&self) -> MutexGuard<'_, Manifest> {
        lock(&self.manifest)
    }

    /// Fails if the database is closed, read-only or poisoned.
    pub(crate) fn check(&self) -> Result<()> {
        if self.closed.load(Ordering::Acquire) {
            return Err(Error::Invalid("the database is closed"));
        }
        if self.is_read_only {
            return Err(Error::Invalid("the database was opened read-only"));
        }
        self.health.check()
    }

    /// Records a failure so that no further write is acknowledged, and wakes all waiting threads.
    pub(crate) fn poison(&self, error: &Error) {
        self.health.poison(error);
        self.jobs.finish(|_| {});
    }
}

/// Locks `mutex`, ignoring mutex poisoning: a panicking thread poisons the database instead.
pub(crate) fn lock<T: ?Sized>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
