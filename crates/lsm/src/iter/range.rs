//! The public range iterator. Visibility is decided in [`snapshot`](super::snapshot).

use core::fmt;
use core::iter::FusedIterator;
use std::sync::Arc;

use super::bounds::Edges;
use super::snapshot::SnapshotCursor;
use crate::cursor::Cursor;
use crate::error::Result;
use crate::key::Sequence;
use crate::table::Scan;

type Skip = Box<dyn Fn(&[u8], Sequence) -> bool + Send>;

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
}

impl Range {
    pub(crate) fn new(
        cursor: Box<dyn Cursor + Send>,
        snapshot: Sequence,
        range: Edges,
        skip: Skip,
        scan: Arc<Scan>,
    ) -> Self {
        Self { cursor: SnapshotCursor::new(cursor, snapshot, range, skip), scan }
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
        Ok(self.cursor.next()?.inspect(|(key, value)| self.scan.advance(key.len() + value.len())))
    }

    /// Returns the next key and value from the back.
    ///
    /// # Errors
    /// Fails if a file is unreadable or corrupt.
    pub fn next_back_entry(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        self.cursor.next_back()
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
