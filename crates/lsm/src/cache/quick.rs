//! The production block cache, built on quick_cache. Its eviction policy (S3-FIFO and CLOCK-Pro)
//! keeps frequently used entries, so a large scan does not flush it. It evicts on insert and defers
//! no work. With moka, readers run deferred maintenance, which made 1% of reads ten times slower.

use std::hash::{BuildHasher, Hasher};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{Lifecycle, Weighter};

use super::pins::Pins;
use super::reads::Reads;
use super::{BlockCache, Cached};

/// A concurrent block cache.
pub(crate) struct QuickCache {
    entries: Cache<(u64, u64), Cached, Weight, Mixing, Total>,
    total: Total,
    /// The capacity of entries and pins together.
    capacity: u64,
    /// The part of it that the entries leave to pins.
    reserved: Mutex<u64>,
    /// Above this weight, the cache only admits blocks that were read, not newly written ones.
    offered_bytes: u64,
    pins: Pins,
    reads: Arc<Reads>,
}

/// Weighs entries by [`Cached::weight`].
#[derive(Clone, Copy)]
struct Weight;

impl Weighter<(u64, u64), Cached> for Weight {
    fn weight(&self, _: &(u64, u64), cached: &Cached) -> u64 {
        cached.weight() as u64
    }
}

/// The total weight of the entries. quick_cache would lock each of its shards to add that up.
#[derive(Clone, Default)]
struct Total {
    /// An entry is added after its insertion, and may be evicted before. So this can be negative.
    bytes: Arc<AtomicI64>,
    /// Frees evicted entries outside the lock.
    freeing: DefaultLifecycle<(u64, u64), Cached>,
}

impl Total {
    fn add(&self, weight: usize) {
        self.bytes.fetch_add(weight as i64, Ordering::Relaxed);
    }

    fn subtract(&self, weight: usize) {
        self.bytes.fetch_sub(weight as i64, Ordering::Relaxed);
    }

    fn get(&self) -> u64 {
        u64::try_from(self.bytes.load(Ordering::Relaxed)).unwrap_or(0)
    }
}

impl Lifecycle<(u64, u64), Cached> for Total {
    type RequestState =
        <DefaultLifecycle<(u64, u64), Cached> as Lifecycle<(u64, u64), Cached>>::RequestState;

    /// quick_cache also calls this for an entry that is replaced, or too large to be admitted.
    fn on_evict(&self, state: &mut Self::RequestState, key: (u64, u64), cached: Cached) {
        self.subtract(cached.weight());
        self.freeing.on_evict(state, key, cached);
    }
}

/// Up to half of the cache can hold pinned filters and indexes, which every lookup needs. These
/// take about 2% of the data size, so that covers a data set of 25 times the cache. Beyond that,
/// they are cached like data blocks.
const PINNED_SHARE: u64 = 2;
/// The memory for pins changes by at least one part in this many of the capacity.
const RESIZE_STEPS: u64 = 16;

/// Typical entry size: most entries are blocks of this size or slightly more.
const COMMON_ENTRY: u64 = 4 << 10;

/// Smaller caches do not admit newly written blocks. They fill quickly, and churning unread blocks
/// fragments the heap.
const SMALL: u64 = 64 << 20;

impl QuickCache {
    /// Creates a cache of `capacity` bytes, including pinned memory.
    pub(crate) fn new(capacity: u64) -> Self {
        let entries = usize::try_from(capacity / COMMON_ENTRY).unwrap_or(usize::MAX).max(1);
        let total = Total::default();
        let entries = Cache::with(entries, capacity, Weight, Mixing, total.clone());
        // Leave headroom, because the cache's shards fill unevenly.
        let offered_bytes = if capacity < SMALL { 0 } else { capacity / 8 * 7 };
        let (pins, reserved) = (Pins::new(capacity / PINNED_SHARE), Mutex::new(0));
        Self { entries, total, capacity, reserved, offered_bytes, pins, reads: Arc::default() }
    }

    /// Gives the entries the memory that is not pinned. It changes in large steps, because
    /// quick_cache rounds its history of evicted entries down each time.
    fn resize(&self) {
        let mut reserved = self.reserved.lock().unwrap_or_else(PoisonError::into_inner);
        let (pinned, step) = (self.pins.used(), self.capacity / RESIZE_STEPS);
        if pinned > *reserved || pinned + 3 * step < *reserved {
            *reserved = pinned + step;
            self.entries.set_capacity(self.capacity - *reserved);
        }
    }
}

impl BlockCache for QuickCache {
    fn get(&self, file: u64, offset: u64) -> Option<Cached> {
        self.entries.get(&(file, offset))
    }

    fn try_get(&self, file: u64, offset: u64) -> Option<Cached> {
        self.entries.try_get(&(file, offset)).unwrap_or(None)
    }

    fn peek(&self, file: u64, offset: u64) -> Option<Cached> {
        self.entries.peek(&(file, offset))
    }

    fn touch(&self, file: u64, offset: u64) {
        let _ = self.entries.try_get(&(file, offset));
    }

    fn insert(&self, file: u64, offset: u64, cached: Cached) {
        let weight = cached.weight();
        self.entries.insert((file, offset), cached);
        self.total.add(weight);
    }

    fn try_insert(&self, file: u64, offset: u64, cached: Cached) {
        let weight = cached.weight();
        if self.entries.try_insert((file, offset), cached).is_ok() {
            self.total.add(weight);
        }
    }

    fn has_space(&self, bytes: usize) -> bool {
        self.weight() + bytes as u64 <= self.offered_bytes
    }

    fn remove(&self, file: u64, offset: u64) {
        if let Some((_, cached)) = self.entries.remove(&(file, offset)) {
            self.total.subtract(cached.weight());
        }
    }

    fn weight(&self) -> u64 {
        self.total.get() + self.pins.used()
    }

    fn pin(&self, bytes: u64) -> bool {
        let is_taken = self.pins.take(bytes);
        if is_taken {
            self.resize();
        }
        is_taken
    }

    fn unpin(&self, bytes: u64) {
        self.pins.release(bytes);
        self.resize();
    }

    fn reads(&self) -> &Arc<Reads> {
        &self.reads
    }
}

/// A fast hasher for (file, offset) keys, which are not attacker-controlled.
#[derive(Clone, Copy, Default)]
struct Mixing;

struct Mixer(u64);

impl BuildHasher for Mixing {
    type Hasher = Mixer;

    fn build_hasher(&self) -> Mixer {
        Mixer(0)
    }
}

impl Hasher for Mixer {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }

    fn write_u64(&mut self, number: u64) {
        let product = u128::from(self.0.rotate_left(32) ^ number ^ 0x9e37_79b9_7f4a_7c15)
            * 0xd6e8_feb8_6659_fd93;
        self.0 = product as u64 ^ (product >> 64) as u64;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::tests::some_block;

    #[test]
    fn a_busy_lock_counts_as_a_miss() {
        let block = Cached::Block(some_block(4000));
        let cache = QuickCache::new(1 << 20);
        cache.insert(1, 0, block.clone());
        // `retain` holds the lock of the entry's shard, so a call that waited would never return.
        cache.entries.retain(|_, _| {
            assert!(cache.try_get(1, 0).is_none());
            cache.touch(1, 0);
            cache.try_insert(1, 0, Cached::Block(some_block(100)));
            assert_eq!(cache.weight(), block.weight() as u64);
            true
        });
        assert_eq!(cache.try_get(1, 0).map(|cached| cached.weight()), Some(block.weight()));
    }

    #[test]
    fn the_total_weight_follows_all_changes() {
        let cache = QuickCache::new(256 << 10);
        for step in 0..3000_u64 {
            let offset = step * step % 199;
            let block = Cached::Block(some_block(100 + (step * 37 % 8000) as usize));
            match step % 100 {
                0 => cache.insert(1, offset, Cached::Block(some_block(300 << 10))),
                30 => assert!(cache.pin(100 << 10)),
                60 => cache.unpin(100 << 10),
                _ if step % 7 == 0 => cache.remove(1, offset),
                _ if step % 2 == 0 => cache.try_insert(1, offset, block),
                _ => cache.insert(1, offset, block),
            }
            assert_eq!(cache.total.get(), cache.entries.weight(), "step {step}");
        }
    }
}
