//! The production block cache, built on quick_cache. Its eviction policy (S3-FIFO and CLOCK-Pro)
//! keeps frequently used entries, so a large scan does not flush it. It evicts on insert and defers
//! no work. With moka, readers run deferred maintenance, which made 1% of reads ten times slower.

use std::hash::{BuildHasher, Hasher};
use std::sync::{Arc, Mutex, PoisonError};

use quick_cache::Weighter;
use quick_cache::sync::{Cache, DefaultLifecycle};

use super::pins::Pins;
use super::reads::Reads;
use super::{BlockCache, Cached};

/// A concurrent block cache.
pub(crate) struct QuickCache {
    entries: Cache<(u64, u64), Cached, Weight, Mixing>,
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
        let entries = Cache::with(entries, capacity, Weight, Mixing, DefaultLifecycle::default());
        // Leave headroom, because the cache's shards fill unevenly.
        let offered_bytes = if capacity < SMALL { 0 } else { capacity / 8 * 7 };
        let (pins, reserved) = (Pins::new(capacity / PINNED_SHARE), Mutex::new(0));
        Self { entries, capacity, reserved, offered_bytes, pins, reads: Arc::default() }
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

    fn peek(&self, file: u64, offset: u64) -> Option<Cached> {
        self.entries.peek(&(file, offset))
    }

    fn touch(&self, file: u64, offset: u64) {
        let _ = self.entries.get(&(file, offset));
    }

    fn insert(&self, file: u64, offset: u64, cached: Cached) {
        self.entries.insert((file, offset), cached);
    }

    fn has_space(&self, bytes: usize) -> bool {
        self.weight() + bytes as u64 <= self.offered_bytes
    }

    fn remove(&self, file: u64, offset: u64) {
        self.entries.remove(&(file, offset));
    }

    fn weight(&self) -> u64 {
        self.entries.weight() + self.pins.used()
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
