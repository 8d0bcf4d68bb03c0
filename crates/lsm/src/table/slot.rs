//! Slots hold weak references to cached blocks and partitions. Checking a slot takes a few
//! nanoseconds, while a cache lookup takes hundreds.

use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::prefetch::prefetch_before;

/// A weak reference to a cache entry. There is one lock per block, and it is only held to increment
/// a reference count, so readers rarely contend.
pub(super) struct Slot<T>(Mutex<CacheRef<T>>);

struct CacheRef<T> {
    held: Weak<T>,
    /// The end address of the memory that a lookup reads first. It is prefetched while the
    /// reference count, which lives elsewhere, is loaded. It is never dereferenced, so a stale
    /// address is harmless.
    end: usize,
}

/// Number of cache lines that a lookup in a 4 KiB block reads, excluding the value.
const LINES: usize = 12;

impl<T> Slot<T> {
    pub(super) fn empty() -> Self {
        Self(Mutex::new(CacheRef { held: Weak::new(), end: 0 }))
    }

    /// Returns the entry if it is still in memory.
    #[inline]
    pub(super) fn get(&self) -> Option<Arc<T>> {
        let cache_ref = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        prefetch_before(cache_ref.end, LINES);
        cache_ref.held.upgrade()
    }

    /// Points the slot at an entry. `end` is the end address of the memory to prefetch.
    pub(super) fn set(&self, held: &Arc<T>, end: *const u8) {
        let cache_ref = CacheRef { held: Arc::downgrade(held), end: end.addr() };
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = cache_ref;
    }
}

/// Counts the accesses to an entry since it was loaded. Concurrent accesses may be undercounted.
#[derive(Debug, Default)]
pub(super) struct Uses(AtomicU32);

impl Uses {
    /// Counts an access, and returns whether to report it to the cache: the first 16, and then
    /// every 64th. The cache sees every miss, so its entries must not look unused, but its counters
    /// saturate at 15. With Zipfian keys and a cache of a quarter of the data, the miss rate is
    /// 33.2%, against 32.4% when reporting every access and 35.7% when reporting only every 64th.
    #[inline]
    pub(super) fn count(&self) -> bool {
        let uses = self.0.load(Ordering::Relaxed).saturating_add(1);
        self.0.store(uses, Ordering::Relaxed);
        uses <= 16 || uses & 63 == 0
    }
}
