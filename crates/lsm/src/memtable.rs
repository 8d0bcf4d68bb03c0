//! Owns the newest writes, in memory, until they are written to a table. One writer at a time, any
//! number of readers, who never see half an entry. Readers and the writer do not wait for each
//! other. It does not decide which sequence numbers readers may see: an entry can be found as soon
//! as it is in, so a reader must ask for a sequence number that has been published to it.
//!
//! A write goes into a hash table ([`index`]), and is not sorted until somebody needs an order:
//! many at once cost much less than each by itself, and no write waits for it. Cursors share a
//! [`tree`]. A flush sorts by itself ([`sorted`]).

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

/// A read that would have to pass more newer versions of its key than this asks the tree.
const MOST_PASSED: usize = 256;

/// A set of writes. Its parts know records as `'static`, which stands for the life of the arena:
/// nothing is handed out for longer than the memtable is borrowed.
pub(crate) struct Memtable {
    arena: Mutex<Arena>,
    /// The entry that was inserted last, from which all others are reached.
    last: Link,
    index: Index,
    tree: Tree,
    // Only the writer changes these, so they need no read-modify-write.
    bytes: AtomicUsize,
    len: AtomicUsize,
    smallest: AtomicU64,
    largest: AtomicU64,
}

/// The right to insert.
pub(crate) struct MemtableWriter<'a> {
    memtable: &'a Memtable,
    arena: MutexGuard<'a, Arena>,
}

impl Memtable {
    #[cfg(test)]
    pub(crate) fn new() -> Self {
        Self::with_room(64 << 10)
    }

    /// One that is expected to take about so many bytes.
    pub(crate) fn with_room(bytes: usize) -> Self {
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

    /// Takes the right to insert, for several entries.
    ///
    /// # Panics
    /// If another has it: the database's writers take turns.
    pub(crate) fn writer(&self) -> MemtableWriter<'_> {
        let arena = self.arena.try_lock().expect("a memtable has one writer at a time");
        MemtableWriter { memtable: self, arena }
    }

    /// Inserts one entry; see [`MemtableWriter::insert`].
    pub(crate) fn insert(&self, user_key: &[u8], sequence: Sequence, kind: Kind, value: &[u8]) {
        self.writer().insert(user_key, sequence, kind, value);
    }

    /// The newest version of a key at or below a sequence number, which is at most `LAST_SEQUENCE`.
    /// O(1) and no lock, unless it is far from the newest of all; no copy.
    pub(crate) fn get(
        &self,
        user_key: &[u8],
        at_or_below: Sequence,
    ) -> Option<(Sequence, Kind, &[u8])> {
        let trailer = key::trailer(at_or_below, Kind::Put);
        let mut versions = self.index.versions(user_key).enumerate();
        let (_, mut record) = versions
            .find(|(passed, record)| record.key().1 <= trailer || *passed == MOST_PASSED)?;
        if record.key().1 > trailer {
            self.tree.catch_up(&self.last);
            record = self.tree.find(Target { key: user_key, trailer })?;
            if record.key().0 != user_key {
                return None;
            }
        }
        Some(version(record))
    }

    /// As [`get`](Self::get), for a sequence number that was published a moment ago. It neither
    /// sorts nor waits, and takes a step for each newer version of the key.
    pub(crate) fn get_recent(
        &self,
        user_key: &[u8],
        at_or_below: Sequence,
    ) -> Option<(Sequence, Kind, &[u8])> {
        self.index.versions(user_key).map(version).find(|(sequence, ..)| *sequence <= at_or_below)
    }

    /// All entries, for who reads them once. Cursors do not wait for that, which may be done at a
    /// low priority.
    pub(crate) fn sorted(&self) -> Sorted<'_> {
        Sorted::between(None, self.last.get())
    }

    /// The memory that it uses, in bytes, with room for a tree of all entries.
    pub(crate) fn bytes(&self) -> usize {
        size_of::<Self>() + self.index.bytes() + self.bytes.load(Ordering::Relaxed)
    }

    /// How many entries it has; each version of a key is one.
    pub(crate) fn len(&self) -> usize {
        self.len.load(Ordering::Relaxed)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The smallest sequence number in it.
    #[cfg(test)]
    pub(crate) fn smallest_sequence(&self) -> Option<Sequence> {
        (!self.is_empty()).then(|| self.smallest.load(Ordering::Relaxed))
    }

    /// The largest sequence number in it.
    pub(crate) fn largest_sequence(&self) -> Option<Sequence> {
        (!self.is_empty()).then(|| self.largest.load(Ordering::Relaxed))
    }
}

impl MemtableWriter<'_> {
    /// Inserts an entry; a deletion has an empty value. The sequence number must be new to the key.
    /// Expected O(1) if it is the key's highest.
    pub(crate) fn insert(&mut self, user_key: &[u8], sequence: Sequence, kind: Kind, value: &[u8]) {
        let Memtable { last, index, .. } = self.memtable;
        let trailer = key::trailer(sequence, kind);
        // SAFETY: the record lies in the memtable's own arena, and only its parts get to know it.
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
        // Last, and paired with nothing: who sees the entry by its sequence number sees all of this
        // too.
        len.store(entries, Ordering::Relaxed);
    }
}

fn version(record: Record<'_>) -> (Sequence, Kind, &[u8]) {
    let (_, trailer) = record.key();
    let kind = Kind::from_byte(trailer as u8).expect("the memtable has encoded the kind itself");
    (trailer >> 8, kind, record.parts().1)
}
