//! A hash index from user keys to their versions, for one writer and any number of lock-free
//! readers.
//!
//! The number of buckets is fixed, based on the expected memtable size. A bucket is a linked list
//! of the newest version of each key, and each of those heads a list of older versions. A record's
//! links are set before it is published, and remain intact when a newer version replaces it. So a
//! reader finds every version that existed when it started.

use std::hash::{BuildHasher, RandomState};

use super::record::{Link, Record};
use crate::table::prefetch;

/// The index has one bucket for this many bytes of memtable.
const BYTES_PER_BUCKET: usize = 256;
const MIN_BUCKETS: usize = 16;
/// Number of keys whose cache misses are overlapped.
const PREFETCHED_TOGETHER: usize = 32;

/// A hash index over the keys of a memtable.
pub(super) struct Index {
    buckets: Box<[Link]>,
    /// Randomly seeded, to prevent hash flooding.
    hasher: RandomState,
}

impl Index {
    /// Creates an index for a memtable of `capacity` bytes.
    pub(super) fn new(capacity: usize) -> Self {
        let buckets = (capacity / BYTES_PER_BUCKET).max(MIN_BUCKETS).next_power_of_two();
        Self {
            buckets: (0..buckets).map(|_| Link::default()).collect(),
            hasher: RandomState::new(),
        }
    }

    /// Returns the allocated memory in bytes.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.buckets)
    }

    /// Returns all versions of a key, visible or not, newest first.
    pub(super) fn versions(&self, key: &[u8]) -> impl Iterator<Item = Record<'_>> + use<'_> {
        std::iter::successors(self.find(key).1, |record: &Record<'_>| record.older().get())
    }

    /// Adds a record. Only the writer may call this. Linear in the number of newer versions of the
    /// key.
    pub(super) fn add(&self, record: Record<'static>) {
        let (key, trailer) = record.key();
        let (mut link, newest) = self.find(key);
        record.next_key().set(newest.and_then(|newest| newest.next_key().get()));
        while let Some(newer) = link.get().filter(|other| other.key().1 > trailer) {
            link = newer.older();
        }
        record.older().set(link.get());
        link.set(Some(record));
    }

    /// Prefetches the keys' buckets, and then the first record in each.
    pub(super) fn prefetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let mut keys = keys.fuse();
        loop {
            let buckets: [_; PREFETCHED_TOGETHER] = std::array::from_fn(|_| {
                let bucket = self.bucket(keys.next()?);
                prefetch(std::ptr::from_ref(bucket).addr(), 1);
                Some(bucket)
            });
            for record in buckets.iter().flatten().filter_map(|bucket| bucket.get()) {
                // Enough for the header, the key and a short value.
                prefetch(record.as_ptr().addr(), 3);
            }
            if buckets[PREFETCHED_TOGETHER - 1].is_none() {
                return;
            }
        }
    }

    fn bucket(&self, key: &[u8]) -> &Link {
        &self.buckets[self.hasher.hash_one(key) as usize & (self.buckets.len() - 1)]
    }

    /// Returns the newest version of a key and the link to it, or the link at the end of the key's
    /// bucket.
    fn find(&self, key: &[u8]) -> (&Link, Option<Record<'static>>) {
        let mut link = self.bucket(key);
        loop {
            match link.get() {
                Some(other) if other.key().0 != key => link = other.next_key(),
                found => return (link, found),
            }
        }
    }
}
