//! A table partition: the index and filter that must be in memory to search a run of data blocks.

use core::ops::Range;

use super::block::Block;
use super::corruption::{Checked, Corruption};
use super::filter::Filter;
use super::frame::{Handle, TRAILER};
use super::separators::{self, Separators};
use super::slot::{Slot, Uses};

/// The index and filter of a run of blocks, with slots for the cached ones.
pub(crate) struct Partition {
    pub(super) separators: Separators,
    /// The offset of each block, followed by the end of the last one.
    offsets: Box<[u64]>,
    slots: Box<[Slot<Block>]>,
    filter: Option<Filter>,
    uses: Uses,
}

impl Partition {
    /// Decodes a filter and an index whose blocks must exactly fill `data`.
    pub(super) fn decode(index: &[u8], filter: Option<&[u8]>, data: Range<u64>) -> Checked<Self> {
        let mut offsets = vec![data.start];
        let mut end = data.start;
        let separators = separators::decode(index, |numbers| {
            end += u64::from(numbers.number32()?) + TRAILER as u64;
            offsets.push(end);
            Ok(())
        })?;
        if end != data.end {
            return Err(Corruption("the blocks of an index do not fill their part of the file"));
        }
        Ok(Self {
            slots: (0..separators.len()).map(|_| Slot::empty()).collect(),
            separators,
            offsets: offsets.into(),
            filter: filter.map(Filter::decode).transpose()?,
            uses: Uses::default(),
        })
    }

    /// Returns whether the filter may contain a key. Always `true` without a filter.
    #[inline]
    pub(super) fn may_contain(&self, hash: u64) -> bool {
        self.filter.as_ref().is_none_or(|filter| filter.may_contain(hash))
    }

    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        if let Some(filter) = &self.filter {
            filter.prefetch(hash);
        }
    }

    pub(super) fn has_filter(&self) -> bool {
        self.filter.is_some()
    }

    /// Returns the number of blocks, which is at least one.
    pub(super) fn blocks(&self) -> usize {
        self.slots.len()
    }

    /// Returns the location of a block.
    #[inline]
    pub(super) fn handle(&self, block: usize) -> Handle {
        let (offset, end) = (self.offsets[block], self.offsets[block + 1]);
        Handle { offset, len: (end - offset - TRAILER as u64) as u32 }
    }

    #[inline]
    pub(super) fn slot(&self, block: usize) -> &Slot<Block> {
        &self.slots[block]
    }

    /// Returns the offsets of the blocks that are in memory.
    pub(super) fn in_memory(&self) -> impl Iterator<Item = u64> {
        self.offsets
            .iter()
            .zip(&self.slots)
            .filter(|(_, slot)| slot.get().is_some())
            .map(|(offset, _)| *offset)
    }

    #[inline]
    pub(super) fn count_use(&self) -> bool {
        self.uses.count()
    }

    /// Returns the memory footprint in bytes.
    pub(crate) fn weight(&self) -> usize {
        let slots = self.slots.len() * (size_of::<Slot<Block>>() + size_of::<u64>());
        size_of::<Self>()
            + slots
            + self.separators.weight()
            + self.filter.as_ref().map_or(0, Filter::weight)
    }
}
