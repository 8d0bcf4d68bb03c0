//! Reads the intact blocks of a corrupt table, and bounds the keys of the others.
//!
//! An index gives the position and the key range of each of its blocks. If it is corrupt, or the
//! footer or directory that leads to it, the blocks are found by their checksums instead. Only a
//! bad block then ends the search, because nothing says where the next one starts.

use core::ops::{Range, RangeInclusive};
use std::path::Path;
use std::sync::Arc;

use crate::disk::Disk;
use crate::disk::descriptors::TableFile;
use crate::error::{Error, Result};
use crate::key;
use crate::table::block::{Block, BlockCursor};
use crate::table::frame::{EndFinder, Handle, TRAILER};
use crate::table::layout::{Layout, Source};

/// The size of each read while the end of a block is searched.
const WINDOW: u64 = 8 << 10;

/// A corrupt table, as the manifest describes it.
pub(crate) struct CorruptTable<'a> {
    pub(crate) path: &'a Path,
    pub(crate) number: u64,
    pub(crate) entries: u64,
    /// The first and the last internal key.
    pub(crate) smallest: &'a [u8],
    pub(crate) largest: &'a [u8],
}

/// Receives an internal key and its value.
type Keep<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<()>;

impl CorruptTable<'_> {
    /// Passes the readable entries to `keep`, in order. Returns ascending ranges of user keys that
    /// contain all other entries.
    ///
    /// # Errors
    /// Fails if the file cannot be opened, needs another build, or `keep` fails.
    pub(crate) fn salvage(
        &self,
        disk: &dyn Disk,
        keep: Keep<'_>,
    ) -> Result<Vec<RangeInclusive<Vec<u8>>>> {
        let file = disk.open(self.path).map_err(|error| Error::io("open", self.path, error))?;
        let len = file.len().map_err(|error| Error::io("measure", self.path, error))?;
        let mut salvage = Salvage {
            table: self,
            source: Source::new(TableFile::Owned(file), self.path, self.number),
            keep,
            last: Vec::new(),
            kept: 0,
            has_misplaced_entry: false,
            lost: Vec::new(),
        };
        let first = key::split(self.smallest).0;
        let last = key::split(self.largest).0;
        match if_intact(Layout::read(salvage.source.duplicate()))? {
            Some(layout) => salvage.read_partitions(&layout)?,
            None => salvage.search_blocks(0..len, first, last)?,
        }
        // Valid checksums over wrong contents leave no bound that could be trusted.
        let is_unexplained = salvage.lost.is_empty() && salvage.kept != self.entries;
        if salvage.has_misplaced_entry || is_unexplained {
            return Ok(vec![first.to_vec()..=last.to_vec()]);
        }
        Ok(salvage.lost)
    }
}

/// The state of a running salvage.
struct Salvage<'a, 'k> {
    table: &'a CorruptTable<'a>,
    source: Source,
    keep: Keep<'k>,
    /// The last internal key that was kept; empty before the first.
    last: Vec<u8>,
    kept: u64,
    /// Whether an entry was out of order, or outside the table's key range.
    has_misplaced_entry: bool,
    lost: Vec<RangeInclusive<Vec<u8>>>,
}

impl Salvage<'_, '_> {
    fn read_partitions(&mut self, layout: &Layout) -> Result<()> {
        // The separator before the next block, which is a lower bound of its user keys.
        let mut lower = key::split(self.table.smallest).0.to_vec();
        for (number, location) in layout.directory.locations.iter().enumerate() {
            let Some(partition) = if_intact(layout.read_partition(location))? else {
                let upper = layout.directory.separators.user_key(number);
                self.search_blocks(location.data.clone(), &lower, &upper)?;
                lower = upper;
                continue;
            };
            for block in 0..partition.blocks() {
                let upper = partition.separators.user_key(block);
                if !self.read_block(partition.handle(block))? {
                    self.lose(&lower, &upper);
                }
                lower = upper;
            }
        }
        Ok(())
    }

    /// Reads the blocks in a part of the file without an index. Their user keys are in
    /// `lower..=upper`.
    fn search_blocks(&mut self, bytes: Range<u64>, lower: &[u8], upper: &[u8]) -> Result<()> {
        let mut offset = bytes.start;
        // Filters and indexes follow the last entry, and have valid checksums too.
        while offset < bytes.end && self.last != self.table.largest {
            match self.find_frame(offset..bytes.end)? {
                Some(handle) if self.read_block(handle)? => offset = handle.end(),
                _ => {
                    self.lose(lower, upper);
                    break;
                }
            }
        }
        Ok(())
    }

    /// Returns the intact frame at the start of `bytes`, if there is one.
    fn find_frame(&self, bytes: Range<u64>) -> Result<Option<Handle>> {
        let mut finder = EndFinder::new(self.table.number, bytes.start);
        let mut offset = bytes.start;
        while bytes.end - offset >= TRAILER as u64 {
            let len = (bytes.end - offset).min(WINDOW) as usize;
            let Some(window) = if_intact(self.source.read(offset, len))? else { break };
            if let Some(handle) = finder.search(&window) {
                return Ok(Some(handle));
            }
            offset += (len - (TRAILER - 1)) as u64;
        }
        Ok(None)
    }

    /// Keeps the entries of a block, and returns whether all of them were readable.
    fn read_block(&mut self, handle: Handle) -> Result<bool> {
        let Some(raw) = if_intact(self.source.read_frame(handle))? else { return Ok(false) };
        let Ok(block) = Block::parse(raw) else { return Ok(false) };
        let mut entries = BlockCursor::default();
        entries.enter(Arc::new(block));
        let mut moved = entries.first();
        while moved.is_ok()
            && let Some((internal, value)) = entries.entry()
        {
            self.keep_entry(internal, value)?;
            moved = entries.next();
        }
        Ok(moved.is_ok())
    }

    fn keep_entry(&mut self, internal: &[u8], value: &[u8]) -> Result<()> {
        let is_in_order = self.last.is_empty() || key::compare(&self.last, internal).is_lt();
        let is_in_range = key::compare(self.table.smallest, internal).is_le()
            && key::compare(internal, self.table.largest).is_le();
        if !is_in_order || !is_in_range {
            self.has_misplaced_entry = true;
            return Ok(());
        }
        self.last.clear();
        self.last.extend_from_slice(internal);
        self.kept += 1;
        (self.keep)(internal, value)
    }

    /// Records that the entries in `lower..=upper` that follow the last kept one are lost.
    fn lose(&mut self, lower: &[u8], upper: &[u8]) {
        let mut first = lower;
        if !self.last.is_empty() {
            first = first.max(key::split(&self.last).0);
        }
        let last = upper.min(key::split(self.table.largest).0).to_vec();
        let first = match self.lost.pop_if(|previous| previous.end().as_slice() >= first) {
            Some(adjacent) => adjacent.into_inner().0,
            None => first.to_vec(),
        };
        self.lost.push(first..=last);
    }
}

/// Turns corruption and failed reads into `None`, and leaves other errors.
fn if_intact<T>(read: Result<T>) -> Result<Option<T>> {
    match read {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.damaged_table().is_some() => Ok(None),
        Err(error) => Err(error),
    }
}
