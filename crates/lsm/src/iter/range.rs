//! The public range iterator. Visibility is decided in [`snapshot`](super::snapshot).

use core::fmt;
use core::iter::FusedIterator;
use std::sync::Arc;

use super::bounds::Edges;
use super::merge::Direction;
use super::skips::Skips;
use super::snapshot::SnapshotCursor;
use crate::cursor::Cursor;
use crate::error::Result;
use crate::key::Sequence;
use crate::table::{Scan, Value};

type Skip = Box<dyn Fn(&[u8], Sequence) -> bool + Send>;

/// Finds the values of the stubs that a scan meets.
pub(crate) trait StubReader: Send {
    fn read(&mut self, key: &[u8], sequence: Sequence, direction: Direction) -> Result<Value>;
}

/// A double-ended iterator over a key range at one point in time, in ascending key order.
///
/// As an [`Iterator`] it yields owned keys and values. [`next_entry`](Self::next_entry) and
/// [`next_back_entry`](Self::next_back_entry) lend them instead, without allocating. The two styles
/// can be mixed, and each entry is yielded once, wherever the two ends meet. A range keeps its
/// memtables and tables alive until it is dropped.
///
/// After an error, it yields no more entries.
pub struct Range {
    cursor: SnapshotCursor<Box<dyn Cursor + Send>, Skip>,
    scan: Arc<Scan>,
    stubs: Option<Box<dyn StubReader>>,
    /// The value of the last stub.
    value: Option<Value>,
    skips: Option<Arc<Skips>>,
}

impl Range {
    pub(crate) fn new(
        cursor: Box<dyn Cursor + Send>,
        snapshot: Sequence,
        range: Edges,
        skip: Skip,
        scan: Arc<Scan>,
    ) -> Self {
        let cursor = SnapshotCursor::new(cursor, snapshot, range, skip);
        Self { cursor, scan, stubs: None, value: None, skips: None }
    }

    /// Connects the range to its database.
    pub(crate) fn attached(mut self, stubs: Box<dyn StubReader>, skips: Arc<Skips>) -> Self {
        self.stubs = Some(stubs);
        self.skips = Some(skips);
        self
    }

    #[inline]
    fn step(&mut self, direction: Direction) -> Result<Option<(&[u8], &[u8])>> {
        self.value = None;
        if !self.cursor.step(direction)? {
            return Ok(None);
        }
        if let Some(sequence) = self.cursor.stub() {
            let (key, _) = self.cursor.entry().expect("the step has found an entry");
            let stubs = self.stubs.as_mut().expect("only a database has stubs");
            let value = stubs.read(key, sequence, direction);
            self.value = Some(value.inspect_err(|_| self.cursor.fail())?);
        }
        let (key, stored) = self.cursor.entry().expect("the step has found an entry");
        let value = self.value.as_deref().unwrap_or(stored);
        if direction == Direction::Forward {
            self.scan.advance(key.len() + value.len());
        }
        Ok(Some((key, value)))
    }

    /// Announces that only about `bytes` more of keys and values will be taken from the front, so
    /// that little is read beyond them. It is only a hint, and does not end the range. Only the
    /// first 32 KiB of such a range enter the block cache.
    pub fn limit_readahead(&mut self, bytes: usize) {
        self.scan.stop_after(bytes);
    }

    /// Returns the next key and value from the front.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn next_entry(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        self.step(Direction::Forward)
    }

    /// Returns the next key and value from the back.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn next_back_entry(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        self.step(Direction::Backward)
    }

    /// Moves the front to the first key in the range at or after `key`, backwards if necessary.
    /// Entries already yielded from the back are not repeated. The seek is lazy: the search happens
    /// on the next read.
    pub fn seek(&mut self, key: impl AsRef<[u8]>) {
        self.cursor.seek(key.as_ref());
    }

    /// Moves the back to the last key in the range at or before `key`, forwards if necessary.
    /// Entries already yielded from the front are not repeated. The seek is lazy: the search
    /// happens on the next read.
    pub fn seek_back(&mut self, key: impl AsRef<[u8]>) {
        self.cursor.seek_back(key.as_ref());
    }
}

impl Drop for Range {
    fn drop(&mut self) {
        if let Some(skips) = self.skips.as_ref().filter(|_| self.cursor.skipped().entries > 0) {
            skips.report(self.cursor.skipped());
        }
    }
}

impl Iterator for Range {
    type Item = Result<(Vec<u8>, Vec<u8>)>;

    fn next(&mut self) -> Option<Self::Item> {
        owned(self.next_entry())
    }
}

impl DoubleEndedIterator for Range {
    fn next_back(&mut self) -> Option<Self::Item> {
        owned(self.next_back_entry())
    }
}

impl FusedIterator for Range {}

impl fmt::Debug for Range {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Range").finish_non_exhaustive()
    }
}

fn owned(entry: Result<Option<(&[u8], &[u8])>>) -> Option<Result<(Vec<u8>, Vec<u8>)>> {
    entry.map(|entry| entry.map(|(key, value)| (key.to_vec(), value.to_vec()))).transpose()
}
