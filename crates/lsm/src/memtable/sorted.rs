//! Bulk sorting of memtable entries, and a cursor over the result.

use super::node::prefix;
use super::record::Record;
use crate::cursor::Cursor;
use crate::error::Result;
use crate::key;

/// This many leading key bytes are sorted as integers, eight bytes at a time. That dereferences
/// each entry once per integer instead of once per comparison.
const BYTES_AS_NUMBERS: usize = 64;
/// Up to this many entries are sorted by comparing full keys.
const FEW: usize = 8;

/// A cursor over entries sorted by internal key.
pub(crate) struct Sorted<'a> {
    /// Each entry with the integer that it was last sorted by.
    entries: Vec<(u64, Record<'a>)>,
    at: Option<usize>,
}

impl<'a> Sorted<'a> {
    /// Sorts the entries inserted after `after`, up to and including `last`.
    pub(super) fn between(after: Option<Record<'a>>, last: Option<Record<'a>>) -> Self {
        let mut entries: Vec<_> = std::iter::successors(last, |record| record.previous().get())
            .take_while(|record| Some(*record) != after)
            .map(|record| (0, record))
            .collect();
        sort(&mut entries, 0);
        Self { entries, at: None }
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record<'a>> {
        self.entries.iter().map(|(_, record)| *record)
    }

    /// Returns the number of entries before an internal key.
    fn before(&self, internal: &[u8]) -> usize {
        self.entries.partition_point(|(_, record)| key::compare(record.parts().0, internal).is_lt())
    }

    fn go(&mut self, at: Option<usize>) -> Result<()> {
        self.at = at;
        Ok(())
    }
}

/// Sorts entries whose zero-padded keys share their first `shared` bytes.
fn sort(entries: &mut [(u64, Record<'_>)], shared: usize) {
    if entries.len() <= FEW || shared >= BYTES_AS_NUMBERS {
        return entries.sort_unstable_by(|(_, a), (_, b)| key::compare(a.parts().0, b.parts().0));
    }
    for (number, record) in &mut *entries {
        *number = prefix(record.key().0.get(shared..).unwrap_or_default());
    }
    entries.sort_unstable_by_key(|(number, _)| *number);
    for equal in entries.chunk_by_mut(|(a, _), (b, _)| a == b) {
        sort(equal, shared + size_of::<u64>());
    }
}

impl Cursor for Sorted<'_> {
    fn first(&mut self) -> Result<()> {
        self.go(Some(0))
    }

    fn last(&mut self) -> Result<()> {
        self.go(self.entries.len().checked_sub(1))
    }

    fn seek(&mut self, internal: &[u8]) -> Result<()> {
        self.go(Some(self.before(internal)))
    }

    fn seek_before(&mut self, internal: &[u8]) -> Result<()> {
        self.go(self.before(internal).checked_sub(1))
    }

    fn next(&mut self) -> Result<()> {
        self.go(self.at.map(|at| at + 1))
    }

    fn prev(&mut self) -> Result<()> {
        self.go(self.at.and_then(|at| at.checked_sub(1)))
    }

    fn entry(&self) -> Option<(&[u8], &[u8])> {
        self.entries.get(self.at?).map(|(_, record)| record.parts())
    }
}
