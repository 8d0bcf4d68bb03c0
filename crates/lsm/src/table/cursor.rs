//! A bidirectional table cursor, with readahead for forward scans.

mod scan;
mod values;

use core::ops::Range;
use std::sync::Arc;

pub(crate) use self::scan::Scan;
use super::block::BlockCursor;
use super::frame::Handle;
use super::partition::Partition;
use super::reader::{Reach, Table};
use crate::cursor::Cursor;
use crate::error::Result;
use crate::key;

/// The initial and maximum readahead size in bytes.
const MIN_READAHEAD: usize = 16 << 10;
const MAX_READAHEAD: usize = 256 << 10;
/// A merge has a buffer for each table, and a small memory budget makes dozens of small tables. So
/// a buffer beyond this size takes at most this part of its table.
const SMALL_READAHEAD: u64 = 64 << 10;
const READAHEAD_DIVISOR: u64 = 64;
/// Number of sequential block reads after which readahead starts.
const SCAN: u32 = 2;

/// A cursor over the entries of a table. After an error it is unpositioned.
pub(crate) struct TableCursor {
    table: Table,
    /// The partition and the block that `entries` is in.
    partition: Option<(usize, Arc<Partition>)>,
    block: usize,
    entries: BlockCursor,
    /// Whether blocks read from disk are added to the cache.
    caching: bool,
    ahead: Readahead,
    share: Option<Share>,
}

/// A cursor's part in a scan.
struct Share {
    scan: Arc<Scan>,
    /// The progress of the scan when the cursor joined it.
    start: u64,
    /// The stored size of the blocks entered since.
    used: u64,
}

/// The readahead buffer and state.
struct Readahead {
    bytes: Vec<u8>,
    offset: u64,
    /// The offset at which the next sequential block starts. `run` counts the sequential blocks so
    /// far.
    expected: u64,
    run: u32,
    /// Size of the next readahead.
    window: usize,
}

impl TableCursor {
    pub(super) fn new(table: Table, caching: bool) -> Self {
        let (run, window) = if caching { (0, MIN_READAHEAD) } else { (SCAN, MAX_READAHEAD) };
        let ahead = Readahead { bytes: Vec::new(), offset: 0, expected: 0, run, window };
        Self {
            table,
            partition: None,
            block: 0,
            entries: BlockCursor::default(),
            caching,
            ahead,
            share: None,
        }
    }

    fn verifies(&self) -> bool {
        self.share.as_ref().is_some_and(|share| share.scan.verifies)
    }

    /// Checks the metadata after the last entry of a partition's first and last block. A paged pass
    /// may enter a block often, but steps over each entry once. Either end suffices, in case the
    /// pass leaves out the other.
    fn verify_metadata(&self) -> Result<()> {
        match &self.partition {
            Some((number, partition))
                if self.block == 0 || self.block + 1 == partition.blocks() =>
            {
                self.table.0.layout.verify_metadata(*number)
            }
            _ => Ok(()),
        }
    }

    /// Enters a partition. Returns `false` if it does not exist.
    fn enter_partition(&mut self, number: usize) -> Result<bool> {
        if number >= self.table.0.partition_count() {
            return Ok(false);
        }
        if self.partition.as_ref().is_none_or(|(here, _)| *here != number) {
            self.partition = None;
            self.partition = Some((number, self.table.0.partition(number)?));
        }
        Ok(true)
    }

    /// Enters a block of the current partition, leaving the cursor unpositioned.
    fn enter_block(&mut self, number: usize) -> Result<()> {
        let opened = &*self.table.0;
        let (_, partition) =
            self.partition.as_ref().expect("a partition is entered before its blocks");
        let handle = partition.handle(number);
        let scan = self.ahead.follows(handle);
        let in_memory = if self.caching {
            opened.block_in_memory(partition, number, Reach::Disk)
        } else if self.verifies() {
            None
        } else {
            partition.slot(number).get()
        };
        let caching = self.caching
            && self.share.as_ref().is_none_or(|share| share.scan.caches(handle.frame_bytes()));
        let block = match in_memory {
            Some(block) => block,
            None if scan => {
                let trim = |window| {
                    self.share
                        .as_ref()
                        .map_or(window, |share| share.trim(window, partition, number))
                };
                let raw = self.ahead.read(&self.table, handle, trim)?;
                opened.new_block(partition, number, raw, caching, Reach::Disk)?
            }
            None => opened.read_block(partition, number, caching)?,
        };
        if let Some(share) = &mut self.share {
            share.used += handle.frame_bytes() as u64;
        }
        self.block = number;
        self.entries.enter(block);
        Ok(())
    }

    /// Moves within the block.
    fn step(
        &mut self,
        step: impl FnOnce(&mut BlockCursor) -> Result<(), super::corruption::Corruption>,
    ) -> Result<()> {
        step(&mut self.entries).or_else(|corruption| {
            self.entries.leave();
            let (_, partition) =
                self.partition.as_ref().expect("a cursor at an entry is in a partition");
            self.table.0.layout.source.check(partition.handle(self.block).offset, Err(corruption))
        })
    }

    /// Moves to the first entry of the next block.
    fn next_block(&mut self) -> Result<()> {
        let (number, partition) =
            self.partition.as_ref().expect("a cursor at an entry is in a partition");
        if self.block + 1 < partition.blocks() {
            self.enter_block(self.block + 1)?;
        } else if self.enter_partition(number + 1)? {
            self.enter_block(0)?;
        } else {
            return Ok(());
        }
        self.step(BlockCursor::first)
    }

    /// Moves to the last entry of the previous block.
    fn prev_block(&mut self) -> Result<()> {
        let (number, _) = self.partition.as_ref().expect("a cursor at an entry is in a partition");
        if self.block > 0 {
            self.enter_block(self.block - 1)?;
        } else if *number > 0 {
            self.enter_partition(number - 1)?;
            let (_, partition) = self.partition.as_ref().expect("entered above");
            self.enter_block(partition.blocks() - 1)?;
        } else {
            return Ok(());
        }
        self.step(BlockCursor::last)
    }

    /// Enters the block that may hold an internal key. Returns `false` if all blocks are before it.
    fn enter_block_of(&mut self, internal: &[u8]) -> Result<bool> {
        let (user_key, trailer) = key::split(internal);
        let number = self.table.0.layout.directory.separators.find(user_key, trailer);
        if !self.enter_partition(number)? {
            return Ok(false);
        }
        let (_, partition) = self.partition.as_ref().expect("entered above");
        let block = partition.separators.find(user_key, trailer);
        // Only in a corrupt table can the directory point to a partition without such a block.
        if block == partition.blocks() {
            return Ok(false);
        }
        self.enter_block(block)?;
        Ok(true)
    }
}

impl Table {
    /// Like [`cursor`](Self::cursor), but reads ahead only as far as `scan` is likely to get.
    pub(crate) fn scan_cursor(&self, scan: &Arc<Scan>) -> TableCursor {
        let share = Share { scan: scan.clone(), start: scan.progress(), used: 0 };
        TableCursor { caching: !scan.verifies, share: Some(share), ..self.cursor() }
    }

    /// Calls `each` for the entries of about `blocks` evenly spaced blocks, bypassing the cache.
    pub(crate) fn sample(&self, blocks: u64, mut each: impl FnMut(&[u8], &[u8])) -> Result<()> {
        let step = usize::try_from(self.properties().blocks.div_ceil(blocks)).unwrap_or(1).max(1);
        let mut cursor = self.bulk_cursor();
        let (mut number, mut block) = (0, step / 2);
        while cursor.enter_partition(number)? {
            let count = cursor.partition.as_ref().map_or(0, |(_, partition)| partition.blocks());
            while block < count {
                // Readahead would fetch the blocks that are skipped.
                cursor.ahead.run = 0;
                cursor.enter_block(block)?;
                cursor.visit_block(&mut each)?;
                block += step;
            }
            (number, block) = (number + 1, block - count);
        }
        Ok(())
    }

    /// Visits the entry at `offset` in the data blocks, and one at every `stride` bytes after that.
    /// A large entry may be visited several times.
    pub(crate) fn sample_bytes(
        &self,
        mut offset: u64,
        stride: u64,
        mut each: impl FnMut(&[u8], &[u8]),
    ) -> Result<()> {
        let mut cursor = self.bulk_cursor();
        while let Some(block) = cursor.enter_block_at(offset)? {
            let mut entry_bytes = 0;
            cursor.visit_block(|internal, value| entry_bytes += internal.len() + value.len())?;

            // The block may be compressed, so each entry gets its share of the stored size.
            let mut passed = 0;
            cursor.visit_block(|internal, value| {
                passed += internal.len() + value.len();
                let share = (block.end - block.start) * passed as u64 / entry_bytes as u64;
                while offset < block.start + share {
                    each(internal, value);
                    offset += stride;
                }
            })?;
            offset = offset.max(block.end);
        }
        Ok(())
    }
}

impl TableCursor {
    /// Enters the first block that ends after an offset, and returns its place in the file.
    fn enter_block_at(&mut self, offset: u64) -> Result<Option<std::ops::Range<u64>>> {
        let mut candidates = 0..self.table.0.partition_count();
        while candidates.len() > 1 {
            let middle = candidates.start + candidates.len() / 2;
            if self.table.0.partition(middle)?.handle(0).offset <= offset {
                candidates.start = middle;
            } else {
                candidates.end = middle;
            }
        }
        self.enter_partition(candidates.start)?;
        let (_, partition) = self.partition.as_ref().expect("a table has partitions");
        let mut handles = (0..partition.blocks()).map(|block| (block, partition.handle(block)));
        let Some((block, handle)) = handles.find(|(_, handle)| offset < handle.end()) else {
            return Ok(None);
        };
        // Readahead would fetch the blocks that are skipped.
        self.ahead.run = 0;
        self.enter_block(block)?;
        Ok(Some(handle.offset..handle.end()))
    }

    fn visit_block(&mut self, mut each: impl FnMut(&[u8], &[u8])) -> Result<()> {
        self.step(BlockCursor::first)?;
        while let Some((internal, value)) = self.entries.entry() {
            each(internal, value);
            self.step(BlockCursor::next)?;
        }
        Ok(())
    }
}

impl Cursor for TableCursor {
    fn first(&mut self) -> Result<()> {
        self.entries.leave();
        if self.enter_partition(0)? {
            self.enter_block(0)?;
            self.step(BlockCursor::first)?;
        }
        Ok(())
    }

    fn last(&mut self) -> Result<()> {
        self.entries.leave();
        self.enter_partition(self.table.0.partition_count() - 1)?;
        let (_, partition) = self.partition.as_ref().expect("a table has partitions");
        self.enter_block(partition.blocks() - 1)?;
        self.step(BlockCursor::last)
    }

    fn seek(&mut self, internal: &[u8]) -> Result<()> {
        self.entries.leave();
        if self.enter_block_of(internal)? {
            self.step(|entries| entries.seek(internal))?;
            // A separator may be greater than the last entry of its block.
            if self.entries.entry().is_none() {
                self.next_block()?;
            }
        }
        Ok(())
    }

    fn seek_before(&mut self, internal: &[u8]) -> Result<()> {
        self.entries.leave();
        if !self.enter_block_of(internal)? {
            return self.last();
        }
        self.step(|entries| entries.seek_before(internal))?;
        if self.entries.entry().is_none() {
            self.prev_block()?;
        }
        Ok(())
    }

    #[inline]
    fn next(&mut self) -> Result<()> {
        assert!(self.entries.entry().is_some(), "`next` requires a positioned cursor");
        self.step(BlockCursor::next)?;
        if self.entries.entry().is_none() {
            if self.verifies() {
                self.verify_metadata()?;
            }
            self.next_block()?;
        }
        Ok(())
    }

    fn prev(&mut self) -> Result<()> {
        assert!(self.entries.entry().is_some(), "`prev` requires a positioned cursor");
        self.step(BlockCursor::prev)?;
        if self.entries.entry().is_none() {
            self.prev_block()?;
        }
        Ok(())
    }

    #[inline]
    fn entry(&self) -> Option<(&[u8], &[u8])> {
        self.entries.entry()
    }
}

impl Share {
    /// Shortens a readahead from block `first` to whole blocks that the scan is likely to need.
    fn trim(&self, window: usize, partition: &Partition, first: usize) -> usize {
        let limit = self.scan.readahead(self.used, self.start).min(window as u64);
        let last =
            self.scan.end.as_ref().map_or(usize::MAX, |end| partition.separators.find(end, 0));
        let offset = partition.handle(first).offset;
        let blocks = first..=last.min(partition.blocks() - 1);
        let lengths = blocks.map(|block| partition.handle(block).end() - offset);
        lengths.take_while(|len| *len <= limit).last().unwrap_or(0) as usize
    }
}

impl Readahead {
    /// Records a block access, and returns whether the access pattern is sequential.
    fn follows(&mut self, handle: Handle) -> bool {
        let scanned = self.run >= SCAN;
        if handle.offset == self.expected {
            self.run = self.run.saturating_add(1);
        } else if self.expected != 0 {
            (self.run, self.window) = (0, MIN_READAHEAD);
        }
        self.expected = handle.end();
        scanned && self.run >= SCAN
    }

    /// Returns a frame's contents from the readahead buffer, refilling it if necessary.
    fn read(
        &mut self,
        table: &Table,
        handle: Handle,
        trim: impl FnOnce(usize) -> usize,
    ) -> Result<Vec<u8>> {
        let layout = &table.0.layout;
        let wanted = handle.offset..handle.end();
        if handle.frame_bytes() >= MAX_READAHEAD {
            // The buffer would only keep a second copy.
            let frame = layout.source.read(handle.offset, handle.frame_bytes())?;
            return layout.source.unframe(frame, handle.offset);
        }
        if !self.holds(&wanted) {
            let left = (layout.data_end - handle.offset).min(usize::MAX as u64) as usize;
            let affordable = (layout.data_end / READAHEAD_DIVISOR).max(SMALL_READAHEAD);
            let window = affordable.min(self.window as u64) as usize;
            let len = trim(window).max(handle.frame_bytes()).min(left);
            self.bytes = layout.source.read(handle.offset, len)?;
            self.offset = handle.offset;
            self.window = (self.window * 2).min(MAX_READAHEAD);
        }
        let start = (handle.offset - self.offset) as usize;
        layout
            .source
            .unframe(self.bytes[start..start + handle.frame_bytes()].to_vec(), handle.offset)
    }

    fn holds(&self, wanted: &Range<u64>) -> bool {
        self.offset <= wanted.start && wanted.end <= self.offset + self.bytes.len() as u64
    }
}
