//! Verifies a whole table from disk, bypassing the block cache. It checks every checksum, and the
//! structural invariants that checksums do not cover.

use std::sync::Arc;

use super::block::{Block, BlockCursor};
use super::corruption::{Checked, Corruption};
use super::hash::hash;
use super::layout::Layout;
use super::partition::Partition;
use super::properties::Properties;
use super::reader::Table;
use crate::error::Result;
use crate::key;

/// Read size in bytes.
const CHUNK: usize = 1 << 20;

impl Table {
    /// Reads every byte, and reports the first corruption with its offset.
    ///
    /// # Errors
    /// Fails on corruption and I/O errors.
    pub(crate) fn verify(&self) -> Result<()> {
        self.verify_at(&mut |_| Ok(()))
    }

    /// Like `verify`, but calls `pace` with the size of each data read beforehand. An error from
    /// `pace` stops the check.
    ///
    /// # Errors
    /// Fails on corruption, I/O errors and errors from `pace`.
    pub(crate) fn verify_at(&self, pace: &mut dyn FnMut(u64) -> Result<()>) -> Result<()> {
        let layout = Layout::read(self.0.layout.source.duplicate())?;
        let entries = BlockCursor::default();
        let holds_values = layout.properties.holds_values;
        let found = Properties { holds_values, ..Properties::empty() };
        let mut check = Check { layout: &layout, pace, entries, found };
        for (number, location) in layout.directory.locations.iter().enumerate() {
            check.partition(number, &layout.read_partition(location)?)?;
        }
        let matches = check.found == layout.properties;
        let checked = matches
            .then_some(())
            .ok_or(Corruption("the properties of a table do not match its entries"));
        layout.source.check(layout.properties_at, checked)
    }
}

/// The state of a running verification.
struct Check<'a> {
    layout: &'a Layout,
    pace: &'a mut dyn FnMut(u64) -> Result<()>,
    entries: BlockCursor,
    /// The properties of the entries so far. `largest` is the last key seen.
    found: Properties,
}

impl Check<'_> {
    fn partition(&mut self, number: usize, partition: &Partition) -> Result<()> {
        let source = &self.layout.source;
        let (mut chunk, mut chunk_at) = (Vec::new(), 0);
        for block in 0..partition.blocks() {
            let handle = partition.handle(block);
            if chunk_at + (chunk.len() as u64) < handle.end() || chunk.is_empty() {
                let left = (self.layout.data_end - handle.offset).min(CHUNK as u64) as usize;
                let wanted = left.max(handle.frame_bytes());
                (self.pace)(wanted as u64)?;
                chunk = source.read(handle.offset, wanted)?;
                chunk_at = handle.offset;
            }
            let start = (handle.offset - chunk_at) as usize;
            let raw = source
                .unframe(chunk[start..start + handle.frame_bytes()].to_vec(), handle.offset)?;
            let last = block + 1 == partition.blocks();
            let checked =
                Block::parse(raw).and_then(|parsed| self.block(partition, block, Arc::new(parsed)));
            source.check(handle.offset, checked)?;
            let directory = &self.layout.directory.separators;
            let (user_key, trailer) = key::split(&self.found.largest);
            if last && directory.compare_whole(number, user_key, trailer).is_lt() {
                return source.check(
                    handle.offset,
                    Err(Corruption("an entry is past the end of its partition")),
                );
            }
        }
        Ok(())
    }

    fn block(&mut self, partition: &Partition, number: usize, block: Arc<Block>) -> Checked<()> {
        self.found.blocks += 1;
        let mut left = block.entries();
        self.entries.enter(block.clone());
        self.entries.first()?;
        while let Some((internal, value)) = self.entries.entry() {
            let (user_key, trailer) = key::split(internal);
            let first = self.found.entries == 0;
            if !first && key::compare(&self.found.largest, internal).is_ge() {
                return Err(Corruption("entries are not in order"));
            }
            let separators = &partition.separators;
            let behind =
                number > 0 && separators.compare_whole(number - 1, user_key, trailer).is_ge();
            if behind || separators.compare_whole(number, user_key, trailer).is_lt() {
                return Err(Corruption("an entry is outside its block's separators"));
            }
            let hash = hash(user_key);
            if !partition.may_contain(hash) {
                return Err(Corruption("an entry is missing from its filter"));
            }
            let found = block.search(user_key, hash, trailer)?;
            if found.is_none_or(|(found, range)| {
                found != trailer || block.bytes()[range.0 as usize..range.1 as usize] != *value
            }) {
                return Err(Corruption("a lookup does not find an existing entry"));
            }
            self.found.add(internal, trailer, value);
            if first {
                self.found.smallest = internal.to_vec();
            }
            self.found.largest.clear();
            self.found.largest.extend_from_slice(internal);
            left -= 1;
            self.entries.next()?;
        }
        if left == 0 { Ok(()) } else { Err(Corruption("a block has fewer entries than its count")) }
    }
}
