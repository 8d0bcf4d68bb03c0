//! Owns the way to a key's versions: a hash table over the keys of a memtable, for one writer and
//! any number of readers, who take no lock.
//!
//! It has as many buckets as the memtable is expected to need, for good. A bucket is a list of the
//! newest versions of its keys, and each of these begins a list of the older ones. A record gets
//! its links before anything links to it, and keeps them when a newer one takes its place. So a
//! reader meets every version that was there when it began.

use std::hash::{BuildHasher, RandomState};

use super::record::{Link, Record};

/// There is a bucket for so many bytes of a memtable.
const BYTES_PER_BUCKET: usize = 256;
const FEWEST: usize = 16;

/// See the module's documentation.
pub(super) struct Index {
    buckets: Box<[Link]>,
    /// Seeded, so that nobody can choose keys that share a bucket.
    hasher: RandomState,
}

impl Index {
    /// An index for a memtable of so many bytes.
    pub(super) fn new(room: usize) -> Self {
        let buckets = (room / BYTES_PER_BUCKET).max(FEWEST).next_power_of_two();
        Self {
            buckets: (0..buckets).map(|_| Link::default()).collect(),
            hasher: RandomState::new(),
        }
    }

    /// What it holds of the system's memory, in bytes.
    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.buckets)
    }

    /// The versions of a key, visible or not, the newest first.
    pub(super) fn versions(&self, key: &[u8]) -> impl Iterator<Item = Record<'_>> + use<'_> {
        std::iter::successors(self.find(key).1, |record: &Record<'_>| record.older().get())
    }

    /// Takes a new record in. Only the writer does. It takes a step for each newer version.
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

    /// The newest version of a key and the link to it, or the link at the end of its bucket.
    fn find(&self, key: &[u8]) -> (&Link, Option<Record<'static>>) {
        let mut link = &self.buckets[self.hasher.hash_one(key) as usize & (self.buckets.len() - 1)];
        loop {
            match link.get() {
                Some(other) if other.key().0 != key => link = other.next_key(),
                found => return (link, found),
            }
        }
    }
}
