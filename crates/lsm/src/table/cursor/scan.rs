//! The extent and progress of a scan, which its table cursors share to size their readahead.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A page adds only its first blocks to the cache. Otherwise a pass over the store would replace
/// the cache's contents many times, with blocks of all sizes, which fragments the heap.
const CACHED_PAGE_BYTES: u64 = 32 << 10;

/// One scan. Only one thread at a time uses it.
pub(crate) struct Scan {
    /// No greater user key is needed.
    pub(super) end: Option<Vec<u8>>,
    /// Whether to bypass the block cache, and to check the tables' metadata.
    pub(super) verifies: bool,
    /// The progress at which the scan is expected to stop.
    limit: AtomicU64,
    /// Bytes of entries so far, from all sources.
    progress: AtomicU64,
}

impl Scan {
    pub(crate) fn new(end: Option<&[u8]>, verifies: bool) -> Arc<Self> {
        let end = end.map(<[u8]>::to_vec);
        Arc::new(Self { end, verifies, limit: u64::MAX.into(), progress: 0.into() })
    }

    pub(crate) fn stop_after(&self, bytes: usize) {
        self.limit.store(self.progress().saturating_add(bytes as u64), Ordering::Relaxed);
    }

    pub(crate) fn end(&self) -> Option<&[u8]> {
        self.end.as_deref()
    }

    /// Returns the bytes of entries that the scan is still expected to take.
    pub(crate) fn rest(&self) -> u64 {
        self.limit.load(Ordering::Relaxed).saturating_sub(self.progress())
    }

    pub(crate) fn progress(&self) -> u64 {
        self.progress.load(Ordering::Relaxed)
    }

    pub(crate) fn advance(&self, bytes: usize) {
        self.progress.store(self.progress() + bytes as u64, Ordering::Relaxed);
    }

    /// Whether a block of this stored size may enter the cache now.
    pub(super) fn caches(&self, bytes: usize) -> bool {
        let is_paged = self.limit.load(Ordering::Relaxed) != u64::MAX;
        !is_paged || self.progress() + bytes as u64 <= CACHED_PAGE_BYTES
    }

    /// Returns how far to read ahead in a table that has supplied `used` bytes of blocks since the
    /// progress was `start`: half of its expected share of the rest.
    pub(super) fn readahead(&self, used: u64, start: u64) -> u64 {
        let share = self.rest().saturating_mul(used) / (self.progress() - start).max(1);
        // A scan may run far past its limit, for example over deleted keys.
        (share / 2).max(used / 16)
    }
}
