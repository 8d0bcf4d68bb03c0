//! The hot-record cache. It holds whole records whose blocks are not in memory, so that repeated
//! reads of a key cost only one disk read. Eviction is by frequency (S3-FIFO), weighted by size.
//!
//! # Lookup order
//!
//! The cache is consulted only when a lookup needs a block or an index that is not in memory.
//! Consulting it first would gain little when both have the record, and would slow down the reads
//! of records that are in a memtable or rarely read. So each hit here saves a file read, and each
//! miss causes one.
//!
//! # Why it never returns stale records
//!
//! Keys share *stripes*, which are monotonic counters. Once a batch is visible in the store, the
//! writer increments the stripes of its keys, and only then reports the batch as durable. A reader
//! that fills the cache loads the stripe *before* it reads the store, and saves that count in the
//! entry. An entry is valid only while the stripe still has that count.
//!
//! Suppose that a read starts after version `v` of a key was reported durable, and finds an entry
//! with an older version. The thread that created the entry did not see `v` in the store, so it
//! loaded the stripe before the increment for `v`. Had it seen that increment or a later one,
//! release-acquire ordering would have made `v` visible to it. The saved count is therefore lower
//! than the count that the later read sees, and the entry is ignored. There is no window in which
//! an entry has been inserted but not yet validated.
//!
//! The cost is that a write also invalidates the few other entries in its stripe. Frequently read
//! records are soon cached again.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use foldhash::quality::RandomState;
use kvorum_record::{Record, StoredKey};
use quick_cache::sync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

/// Per-entry overhead: the cache's map and queues, plus allocator overhead.
const ENTRY_BYTES: usize = 256;
/// A record must fit into one shard of the cache, so there are few.
const SHARDS: usize = 4;
/// The cache remembers some evicted keys, in memory that it does not weigh.
const GHOSTS_PER_ENTRY: f64 = 0.25;
/// Cache bytes per stripe. This gives many more stripes than typical entries, so few entries share
/// a stripe.
const BYTES_PER_STRIPE: u64 = 256;
/// Stripes are initialised in blocks. One by one, they take half of an unoptimised node's start.
const STRIPES_PER_BLOCK: usize = 1 << 10;
const STRIPES: std::ops::RangeInclusive<u64> = STRIPES_PER_BLOCK as u64..=1 << 20;

/// See the module documentation.
pub(super) struct HotRecords {
    entries: Cache<Bytes, Entry, Weight, RandomState>,
    stripes: Box<[[AtomicU64; STRIPES_PER_BLOCK]]>,
    hash: RandomState,
    hits: AtomicU64,
    misses: AtomicU64,
}

/// The index of a stripe.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stripe(u32);

#[derive(Clone)]
struct Entry {
    record: Record,
    /// The stripe's count before the record was read.
    stripe_count: u64,
}

#[derive(Clone, Copy)]
struct Weight;

impl Weighter<Bytes, Entry> for Weight {
    fn weight(&self, key: &Bytes, entry: &Entry) -> u64 {
        (ENTRY_BYTES + key.len() + entry.record.as_bytes().len()) as u64
    }
}

/// Cache statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HotMetrics {
    pub(super) hits: u64,
    pub(super) misses: u64,
    pub(super) records: u64,
    pub(super) bytes: u64,
}

impl HotRecords {
    /// Creates a cache of at most `capacity` bytes, including the stripes.
    pub(super) fn new(capacity: u64) -> Self {
        let stripes = (capacity / BYTES_PER_STRIPE)
            .clamp(*STRIPES.start(), *STRIPES.end())
            .next_power_of_two();
        let stripe_bytes = stripes * size_of::<AtomicU64>() as u64;
        let capacity = capacity.saturating_sub(stripe_bytes);
        let expected = usize::try_from(capacity).unwrap_or(usize::MAX) / (2 * ENTRY_BYTES);
        let options = OptionsBuilder::new()
            .estimated_items_capacity(expected)
            .weight_capacity(capacity)
            .shards(SHARDS)
            .ghost_allocation(GHOSTS_PER_ENTRY)
            .build()
            .expect("the capacities are set, and the allocation is a fraction");
        let (hash, lifecycle) = (RandomState::default(), DefaultLifecycle::default());
        let entries = Cache::with_options(options, Weight, hash, lifecycle);
        let blocks = stripes / STRIPES_PER_BLOCK as u64;
        Self {
            entries,
            stripes: (0..blocks)
                .map(|_| [const { AtomicU64::new(0) }; STRIPES_PER_BLOCK])
                .collect(),
            hash: RandomState::default(),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        }
    }

    pub(super) fn stripe_of(&self, key: &StoredKey) -> Stripe {
        self.stripe_of_bytes(key.as_bytes())
    }

    pub(super) fn stripe_of_bytes(&self, key: &[u8]) -> Stripe {
        Stripe(self.hash.hash_one(key) as u32 & (self.stripes.as_flattened().len() - 1) as u32)
    }

    fn stripe(&self, key: &StoredKey) -> &AtomicU64 {
        &self.stripes.as_flattened()[self.stripe_of(key).0 as usize]
    }

    /// Returns the cached record, unless it may be stale.
    pub(super) fn get(&self, key: &StoredKey) -> Option<Record> {
        let is_valid = |it: &Entry| it.stripe_count == self.stripe(key).load(Ordering::Acquire);
        let entry = self.entries.get(&key.as_bytes()[..]).filter(is_valid);
        let counter = if entry.is_some() { &self.hits } else { &self.misses };
        counter.fetch_add(1, Ordering::Relaxed);
        entry.map(|entry| entry.record)
    }

    /// Reads a record with `read` and caches it.
    ///
    /// # Errors
    /// Any error from `read`.
    pub(super) fn fill<E>(
        &self,
        key: &StoredKey,
        read: impl FnOnce() -> Result<Option<Record>, E>,
    ) -> Result<Option<Record>, E> {
        let stripe_count = self.start_fill(key);
        read().inspect(|record| self.finish_fill(key, record.as_ref(), stripe_count))
    }

    /// The count of a key's stripe, which must be taken before the store is read.
    pub(super) fn start_fill(&self, key: &StoredKey) -> u64 {
        self.stripe(key).load(Ordering::Acquire)
    }

    pub(super) fn finish_fill(&self, key: &StoredKey, record: Option<&Record>, stripe_count: u64) {
        if let Some(record) = record.filter(|_| self.start_fill(key) == stripe_count) {
            // Copy the key: it may be a slice of a whole message, which the cache must not pin.
            let key = Bytes::copy_from_slice(key.as_bytes());
            self.entries.insert(key, Entry { record: record.clone(), stripe_count });
        }
    }

    /// Invalidates these stripes. Call after the new versions are visible in the store, and before
    /// they are reported durable.
    pub(super) fn written(&self, stripes: &[Stripe]) {
        for stripe in stripes {
            self.stripes.as_flattened()[stripe.0 as usize].fetch_add(1, Ordering::Release);
        }
    }

    /// Invalidates every stripe, after a change to more keys than are worth listing.
    pub(super) fn all_written(&self) {
        for stripe in self.stripes.as_flattened() {
            stripe.fetch_add(1, Ordering::Release);
        }
        self.entries.clear();
    }

    pub(super) fn figures(&self) -> HotMetrics {
        HotMetrics {
            hits: self.hits.load(Ordering::Relaxed),
            misses: self.misses.load(Ordering::Relaxed),
            records: self.entries.len() as u64,
            bytes: self.entries.weight() + size_of_val(&*self.stripes) as u64,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::sync::Mutex;
    use std::sync::atomic::AtomicBool;

    use kvorum_record::{ActorId, KeyspaceId};
    use kvorum_ring::PartitionId;
    use kvorum_vclock::{Dot, Timestamp};

    use super::*;

    fn key(name: &str) -> StoredKey {
        StoredKey::new(KeyspaceId(1), PartitionId(0), name.as_bytes())
    }

    fn record(time: u64, bytes: usize) -> Record {
        Record::lww(
            Dot { time: Timestamp::from_bits(time), actor: ActorId(1) },
            Some(&vec![7; bytes]),
            None,
        )
    }

    fn fill(hot: &HotRecords, key: &StoredKey, record: Record) {
        hot.fill(key, || Ok::<_, Infallible>(Some(record))).unwrap();
    }

    #[test]
    fn a_record_is_cached_until_overwritten() {
        let hot = HotRecords::new(1 << 20);
        assert_eq!(hot.get(&key("a")), None);
        fill(&hot, &key("a"), record(1, 10));
        assert_eq!(hot.get(&key("a")), Some(record(1, 10)));
        hot.written(&[hot.stripe_of(&key("a"))]);
        assert_eq!(hot.get(&key("a")), None);
        fill(&hot, &key("a"), record(2, 10));
        assert_eq!(hot.get(&key("a")), Some(record(2, 10)));
        assert_eq!((hot.figures().hits, hot.figures().misses), (2, 2));
    }

    #[test]
    fn a_fill_that_races_with_a_write_is_invalid() {
        let hot = HotRecords::new(1 << 20);
        // The write becomes visible after the reader has loaded the old record.
        let old = hot.fill(&key("a"), || {
            hot.written(&[hot.stripe_of(&key("a"))]);
            Ok::<_, Infallible>(Some(record(1, 10)))
        });
        assert_eq!(old, Ok(Some(record(1, 10))), "this read started before the write");
        assert_eq!(hot.get(&key("a")), None);
    }

    #[test]
    fn a_fill_that_races_with_a_range_delete_is_invalid() {
        let hot = HotRecords::new(1 << 20);
        fill(&hot, &key("a"), record(1, 10));
        let read = || {
            hot.all_written();
            Ok::<_, Infallible>(Some(record(1, 10)))
        };
        hot.fill(&key("b"), read).unwrap();
        assert_eq!((hot.get(&key("a")), hot.get(&key("b"))), (None, None));
    }

    #[test]
    fn the_cache_stays_within_its_capacity() {
        let hot = HotRecords::new(1 << 20);
        for n in 0..10_000 {
            fill(&hot, &key(&n.to_string()), record(1, 1000));
        }
        let figures = hot.figures();
        assert!(figures.bytes <= 1 << 20 && figures.records > 500, "{figures:?}");
    }

    /// A writer publishes versions of one key, invalidates the stripe and reports them. A reader
    /// must never see a version older than the one reported when it started.
    #[test]
    fn concurrent_readers_never_see_stale_records() {
        let hot = HotRecords::new(1 << 20);
        let (store, reported, done) =
            (Mutex::new(record(0, 8)), AtomicU64::new(0), AtomicBool::new(false));
        let key = key("hammered");
        std::thread::scope(|scope| {
            let readers: Vec<_> = (0..4)
                .map(|_| {
                    scope.spawn(|| {
                        let mut hits = 0_u64;
                        while !done.load(Ordering::Relaxed) {
                            let lower_bound = reported.load(Ordering::Acquire);
                            let seen = match hot.get(&key) {
                                Some(record) => {
                                    hits += 1;
                                    record
                                }
                                None => {
                                    let read =
                                        || Ok::<_, Infallible>(Some(store.lock().unwrap().clone()));
                                    hot.fill(&key, read).unwrap().unwrap()
                                }
                            };
                            assert!(
                                seen.time().to_bits() >= lower_bound,
                                "{seen:?} after {lower_bound} was reported"
                            );
                        }
                        hits
                    })
                })
                .collect();
            for version in 1..=30_000 {
                *store.lock().unwrap() = record(version, 8);
                hot.written(&[hot.stripe_of(&key)]);
                reported.store(version, Ordering::Release);
                if version % 64 == 0 {
                    std::thread::yield_now();
                }
            }
            done.store(true, Ordering::Relaxed);
            let hits: u64 = readers.into_iter().map(|reader| reader.join().unwrap()).sum();
            assert!(hits > 0, "the cache had no hits, so the test proved nothing");
        });
    }
}
