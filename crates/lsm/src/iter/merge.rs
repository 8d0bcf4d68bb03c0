//! Merges several cursors using a binary heap. Sequence numbers are unique, so two sources never
//! have the same internal key, and no deduplication is needed.

use core::cmp::Ordering;

use crate::cursor::Cursor;
use crate::error::Result;
use crate::key;

/// A source that is positioned at an entry.
#[derive(Clone, Copy)]
struct Head {
    /// The first 8 bytes of its user key, zero-padded. This decides most comparisons.
    prefix: u64,
    source: usize,
}

/// Whether all sources are at or after the current entry, or at or before it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Direction {
    Forward,
    Backward,
}

/// A cursor over the merged entries of its sources.
///
/// After an error, the cursor is unpositioned until the next [`first`](Cursor::first),
/// [`last`](Cursor::last) or seek.
pub(crate) struct MergeCursor<C> {
    sources: Vec<C>,
    /// A binary heap whose root is the next entry in the current direction.
    heap: Vec<Head>,
    direction: Direction,
    /// Holds the current key while the sources are repositioned.
    key: Vec<u8>,
}

impl<C: Cursor> MergeCursor<C> {
    pub(crate) fn new(sources: Vec<C>) -> Self {
        let heap = Vec::with_capacity(sources.len());
        Self { sources, heap, direction: Direction::Forward, key: Vec::new() }
    }

    /// Adds a source that is already positioned for the current direction.
    pub(crate) fn push(&mut self, source: C) -> Result<()> {
        self.sources.push(source);
        self.reposition(self.direction, |_, _| Ok(()))
    }

    /// Returns the index of the source that has the current entry.
    pub(crate) fn source(&self) -> Option<usize> {
        Some(self.heap.first()?.source)
    }

    /// Repositions all sources and rebuilds the heap, in O(sources) plus the cost of the moves.
    fn reposition(
        &mut self,
        direction: Direction,
        mut move_: impl FnMut(usize, &mut C) -> Result<()>,
    ) -> Result<()> {
        self.heap.clear();
        self.direction = direction;
        for (source, cursor) in self.sources.iter_mut().enumerate() {
            if let Err(error) = move_(source, cursor) {
                self.heap.clear();
                return Err(error);
            }
            self.heap.extend(head(source, cursor));
        }
        for at in (0..self.heap.len() / 2).rev() {
            self.sift_down(at);
        }
        Ok(())
    }

    /// Changes direction by moving all sources to the other side of the current entry.
    fn turn(&mut self, direction: Direction) -> Result<()> {
        let current = self.heap[0].source;
        let mut key = core::mem::take(&mut self.key);
        key.clear();
        key.extend_from_slice(entry_key(&self.sources[current]));
        let turned = self.reposition(direction, |source, cursor| match direction {
            _ if source == current => Ok(()),
            Direction::Forward => cursor.seek(&key),
            Direction::Backward => cursor.seek_before(&key),
        });
        self.key = key;
        turned
    }

    /// Moves the source of the current entry, and restores the heap.
    fn step(&mut self, move_: impl FnOnce(&mut C) -> Result<()>) -> Result<()> {
        let source = self.heap[0].source;
        if let Err(error) = move_(&mut self.sources[source]) {
            self.heap.clear();
            return Err(error);
        }
        match head(source, &self.sources[source]) {
            Some(head) => self.heap[0] = head,
            None => drop(self.heap.swap_remove(0)),
        }
        self.sift_down(0);
        Ok(())
    }

    fn sift_down(&mut self, mut at: usize) {
        loop {
            let mut child = 2 * at + 1;
            if child + 1 < self.heap.len() && self.is_sooner(child + 1, child) {
                child += 1;
            }
            if child >= self.heap.len() || !self.is_sooner(child, at) {
                return;
            }
            self.heap.swap(at, child);
            at = child;
        }
    }

    fn is_sooner(&self, a: usize, b: usize) -> bool {
        let (a, b) = (self.heap[a], self.heap[b]);
        let order = a.prefix.cmp(&b.prefix).then_with(|| {
            key::compare(entry_key(&self.sources[a.source]), entry_key(&self.sources[b.source]))
        });
        debug_assert!(order != Ordering::Equal, "an internal key must be in only one source");
        (order == Ordering::Less) == (self.direction == Direction::Forward)
    }
}

impl<C: Cursor> Cursor for MergeCursor<C> {
    fn first(&mut self) -> Result<()> {
        self.reposition(Direction::Forward, |_, cursor| cursor.first())
    }

    fn last(&mut self) -> Result<()> {
        self.reposition(Direction::Backward, |_, cursor| cursor.last())
    }

    fn seek(&mut self, internal: &[u8]) -> Result<()> {
        self.reposition(Direction::Forward, |_, cursor| cursor.seek(internal))
    }

    fn seek_before(&mut self, internal: &[u8]) -> Result<()> {
        self.reposition(Direction::Backward, |_, cursor| cursor.seek_before(internal))
    }

    fn next(&mut self) -> Result<()> {
        if self.direction == Direction::Backward {
            self.turn(Direction::Forward)?;
        }
        self.step(C::next)
    }

    fn prev(&mut self) -> Result<()> {
        if self.direction == Direction::Forward {
            self.turn(Direction::Backward)?;
        }
        self.step(C::prev)
    }

    fn entry(&self) -> Option<(&[u8], &[u8])> {
        self.sources[self.heap.first()?.source].entry()
    }
}

fn head(source: usize, cursor: &impl Cursor) -> Option<Head> {
    let (user_key, _) = key::split(cursor.entry()?.0);
    let prefix = user_key.first_chunk().map_or_else(
        || user_key.iter().rev().fold(0, |rest, byte| (rest >> 8) | u64::from(*byte) << 56),
        |first| u64::from_be_bytes(*first),
    );
    Some(Head { prefix, source })
}

fn entry_key(cursor: &impl Cursor) -> &[u8] {
    cursor.entry().expect("a source in the heap is at an entry").0
}
