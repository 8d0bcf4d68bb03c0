//! Writes the output of a compaction to new tables. A new table starts when the current one has
//! about the target size or overlaps too much of the level below. All versions of a key stay in one
//! table.

use std::sync::Arc;

use crate::error::Result;
use crate::key;
use crate::table::{TableBuilder, TableMeta};
use crate::version::{File, FileMeta};

/// Limits at which the output is split into tables.
pub(crate) struct SplitLimits<'a> {
    /// Target table size.
    pub(crate) table_bytes: u64,
    /// The tables of the level below, in key order. An output table may overlap `overlap` bytes of
    /// them.
    pub(crate) below: &'a [Arc<File>],
    pub(crate) overlap: u64,
    /// The id of the latest dropped range that has been applied to the output.
    pub(crate) cleaned: u64,
}

impl SplitLimits<'_> {
    /// Splits by size alone.
    pub(crate) fn by_size(table_bytes: u64) -> Self {
        Self { table_bytes, below: &[], overlap: u64::MAX, cleaned: 0 }
    }
}

/// Writes a sequence of output tables.
pub(crate) struct Outputs<'a, B: FnMut() -> Result<(u64, TableBuilder)>> {
    splits: SplitLimits<'a>,
    /// Creates a table with a new file number.
    begin: B,
    current: Option<(u64, TableBuilder)>,
    /// The most recently added user key.
    last: Vec<u8>,
    /// Number of tables in `below` that end before the current key. `overlapped` is the size of
    /// those that the current output table overlaps.
    passed: usize,
    overlapped: u64,
    done: Vec<FileMeta>,
}

impl<'a, B: FnMut() -> Result<(u64, TableBuilder)>> Outputs<'a, B> {
    pub(crate) fn new(splits: SplitLimits<'a>, begin: B) -> Self {
        Self {
            splits,
            begin,
            current: None,
            last: Vec::new(),
            passed: 0,
            overlapped: 0,
            done: Vec::new(),
        }
    }

    /// Appends an entry, starting a new table first if necessary.
    pub(crate) fn add(&mut self, internal: &[u8], value: &[u8]) -> Result<()> {
        let (user_key, _) = key::split(internal);
        if self.last != user_key {
            let passed_before = self.passed;
            while let Some(file) =
                self.splits.below.get(self.passed).filter(|file| file.meta.last() < user_key)
            {
                self.overlapped += file.meta.size;
                self.passed += 1;
            }
            // A table below that overlaps two output tables would be rewritten for each of them.
            // So end where one below ends, within half of the target size.
            let target = self.splits.table_bytes;
            let limit = if self.passed == self.splits.below.len() {
                target
            } else if self.passed > passed_before {
                target / 2
            } else {
                target.saturating_add(target / 2)
            };
            let full = |table: &TableBuilder| table.size() >= limit;
            if self.current.as_ref().is_some_and(|(_, table)| full(table))
                || self.overlapped > self.splits.overlap
            {
                self.close()?;
            }
            self.last.clear();
            self.last.extend_from_slice(user_key);
        }
        if self.current.is_none() {
            self.overlapped = 0;
            self.current = Some((self.begin)()?);
        }
        let (_, table) = self.current.as_mut().expect("created above");
        table.add(internal, value)
    }

    /// Returns whether this is another version of the key that was added last.
    pub(crate) fn repeats(&self, internal: &[u8]) -> bool {
        self.last == key::split(internal).0
    }

    /// Returns the number of tables started so far.
    pub(crate) fn tables(&self) -> usize {
        self.done.len() + usize::from(self.current.is_some())
    }

    /// Returns the approximate number of bytes written so far.
    pub(crate) fn bytes(&self) -> u64 {
        let done: u64 = self.done.iter().map(|meta| meta.size).sum();
        done + self.current.as_ref().map_or(0, |(_, table)| table.size())
    }

    /// Finishes the last table and returns all of them. Their contents are durable, but the
    /// directory is not synced.
    pub(crate) fn finish(mut self) -> Result<Vec<FileMeta>> {
        self.close()?;
        Ok(self.done)
    }

    fn close(&mut self) -> Result<()> {
        if let Some((number, table)) = self.current.take() {
            self.done.push(file_meta(number, table.finish()?, self.splits.cleaned));
        }
        Ok(())
    }
}

/// Builds the manifest entry for a new table.
pub(crate) fn file_meta(number: u64, meta: TableMeta, cleaned: u64) -> FileMeta {
    FileMeta {
        number,
        size: meta.size,
        entries: meta.entries,
        tombstones: meta.tombstones,
        oldest: meta.smallest_sequence,
        newest: meta.largest_sequence,
        cleaned,
        smallest: meta.smallest.into(),
        largest: meta.largest.into(),
    }
}
