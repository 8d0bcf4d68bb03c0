//! The memtable holds recent writes until they are flushed. It supports one writer and any number
//! of concurrent readers, which never see a partial entry. Readers and the writer do not block each
//! other. The memtable does not control visibility: an entry can be found as soon as it is
//! inserted, so readers must pass a sequence number that has been published to them.
//!
//! Writes go into a hash table ([`index`]) and are sorted lazily. Sorting in bulk is much cheaper
//! than sorted insertion, and no write waits for it. Cursors share a [`tree`], and a flush does its
//! own sort ([`sorted`]).

mod arena;
mod cursor;
mod index;
mod node;
mod record;
mod sorted;
#[cfg(test)]
mod tests;
mod tree;

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard};

use arena::Arena;
use index::Index;
use node::Target;
use record::{Link, Record};
use sorted::Sorted;
use tree::Tree;

use crate::key::{self, Kind, Sequence};

/// A lookup that would skip more newer versions of its key than this uses the tree instead.
const MAX_SKIPPED_VERSIONS: usize = 256;

/// An in-memory write buffer. Internally, records have the lifetime `'static`, which stands for the
/// lifetime of the arena: no reference is handed out for longer than the memtable is borrowed.
pub(crate) struct Memtable {
    arena: Mutex<Arena>,
    /// The most recently inserted entry, which heads a list of all entries.
    last: Link,
    index: Index,
    tree: Tree,
    // Only the writer changes these, so they need no read-modify-write.
    bytes: AtomicUsize,
    len: AtomicUsize,
    smallest: AtomicU64,
    largest: AtomicU64,
}

/// Exclusive write access to a memtable.
pub(crate) struct MemtableWriter<'a> {
    memtable: &'a Memtable,
    arena: MutexGuard<'a, Arena>,
}

impl Memtable {
    #[cfg(test)]
    pub(crate) fn new() -> Self {
        Self::with_capacity(64 << 10)
    }

    /// Creates a memtable with an expected size of `bytes`.
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self {
            arena: Mutex::new(Arena::new(bytes)),
            last: Link::default(),
            index: Index::new(bytes),
            tree: Tree::new(bytes / 4),
            bytes: AtomicUsize::new(0),
            len: AtomicUsize::new(0),
            smallest: AtomicU64::new(Sequence::MAX),
            largest: AtomicU64::new(0),
        }
    }

    /// Acquires write access for several inserts.
    ///
    /// # Panics
    /// Panics if there is already a writer. The database serialises its writers.
    pub(crate) fn writer(&self) -> MemtableWriter<'_> {
        let arena = self.arena.try_lock().expect("a memtable has one writer at a time");
        MemtableWriter { memtable: self, arena }
    }

    /// Inserts one entry; see [`MemtableWriter::insert`].
    pub(crate) fn insert(&self, user_key: &[u8], sequence: Sequence, kind: Kind, value: &[u8]) {
        self.writer().insert(user_key, sequence, kind, value);
    }

    /// Returns the newest version of a key at or below a sequence number, which must be at most
    /// `LAST_SEQUENCE`. It does not copy, and is lock-free and O(1) unless the key has many newer
    /// versions.
    pub(crate) fn get(
        &self,
        user_key: &[u8],
        at_or_below: Sequence,
    ) -> Option<(Sequence, Kind, &[u8])> {
        let trailer = key::trailer(at_or_below, Kind::Put);
        let mut versions = self.index.versions(user_key).enumerate();
        let (_, mut record) = versions.find(|(passed, record)| {
            record.key().1 <= trailer || *passed == MAX_SKIPPED_VERSIONS
        })?;
        if record.key().1 > trailer {
            self.tree.catch_up(&self.last);
            record = self.tree.find(Target { key: user_key, trailer })?;
            if record.key().0 != user_key {
                return None;
            }
        }
        Some(version(record))
    }

    /// Like [`get`](Self::get), for a recently published sequence number. It never sorts or blocks,
    /// and is linear in the number of newer versions of the key.
    pub(crate) fn get_recent(
        &self,
        user_key: &[u8],
        at_or_below: Sequence,
    ) -> Option<(Sequence, Kind, &[u8])> {
        self.index.versions(user_key).map(version).find(|(sequence, ..)| *sequence <= at_or_below)
    }

    /// Loads the memory that lookups or inserts of these keys read first into the CPU cache.
    pub(crate) fn prefetch<'a>(&self, user_keys: impl Iterator<Item = &'a [u8]>) {
        self.index.prefetch(user_keys);
    }

    /// Returns all entries in order, for a single pass. It does not use the tree, so a low-priority
    /// thread can call it without blocking cursors.
    pub(crate) fn sorted(&self) -> Sorted<'_> {
        Sorted::between(None, self.last.get())
    }

    /// Iterates over the entries in reverse order of insertion: key, sequence number, kind, value.
    pub(crate) fn newest_first(&self) -> impl Iterator<Item = (&[u8], Sequence, Kind, &[u8])> {
        let last: Option<Record<'_>> = self.last.get();
        std::iter::successors(last, |record| record.previous().get()).map(|record| {
            let (sequence, kind, value) = version(record);
            (record.key().0, sequence, kind, value)
        })
    }

    /// Returns the memory usage in bytes, including a reserve for a tree of all entries.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.index.bytes() + self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the number of entries, counting each version of a key.
    pub(crate) fn len(&self) -> usize {
        self.len.load(Ordering::Relaxed)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the smallest sequence number in the memtable.
    #[cfg(test)]
    pub(crate) fn smallest_sequence(&self) -> Option<Sequence> {
        (!self.is_empty()).then(|| self.smallest.load(Ordering::Relaxed))
    }

    /// Returns the largest sequence number in the memtable.
    pub(crate) fn largest_sequence(&self) -> Option<Sequence> {
        (!self.is_empty()).then(|| self.largest.load(Ordering::Relaxed))
    }
}

impl MemtableWriter<'_> {
    /// Inserts an entry. A tombstone has an empty value. The key must not already have a version
    /// with this sequence number. Expected O(1) if this is its newest version.
    pub(crate) fn insert(&mut self, user_key: &[u8], sequence: Sequence, kind: Kind, value: &[u8]) {
        let Memtable { last, index, .. } = self.memtable;
        let trailer = key::trailer(sequence, kind);
        // SAFETY: the record is allocated in the memtable's own arena, and is only stored in the
        // memtable's own fields.
        #[expect(unsafe_code, reason = "the memtable borrows from its own arena")]
        let record = unsafe { Record::new(&mut self.arena, user_key, trailer, value) };
        record.previous().set(last.get());
        last.set(Some(record));
        index.add(record);
        self.count(sequence);
    }

    fn count(&self, sequence: Sequence) {
        let Memtable { tree, bytes, len, smallest, largest, .. } = self.memtable;
        let entries = len.load(Ordering::Relaxed) + 1;
        let tree = tree.bytes().max(entries * tree::BYTES_PER_ENTRY);
        bytes.store(self.arena.bytes_with(tree), Ordering::Relaxed);
        smallest.store(smallest.load(Ordering::Relaxed).min(sequence), Ordering::Relaxed);
        largest.store(largest.load(Ordering::Relaxed).max(sequence), Ordering::Relaxed);
        // `Relaxed` is enough: a reader that sees the entry through its published sequence number
        // also sees these stores.
        len.store(entries, Ordering::Relaxed);
    }
}

fn version(record: Record<'_>) -> (Sequence, Kind, &[u8]) {
    let (_, trailer) = record.key();
    let kind = Kind::from_byte(trailer as u8).expect("the memtable has encoded the kind itself");
    (trailer >> 8, kind, record.parts().1)
}
