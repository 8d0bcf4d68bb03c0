//! The top-level index of a table. For each partition, it holds the last key and the locations of
//! the data blocks, filter and index.

use core::ops::Range;

use super::corruption::{Checked, Corruption};
use super::frame::{Handle, TRAILER};
use super::separators::{self, SeparatorEncoder, Separators};

/// The partitions of a table. There is at least one.
pub(super) struct Directory {
    pub(super) separators: Separators,
    pub(super) locations: Box<[PartitionLocation]>,
}

/// The location of a partition. The filter immediately precedes the index.
#[derive(Clone, Debug)]
pub(super) struct PartitionLocation {
    pub(super) data: Range<u64>,
    pub(super) filter: Option<Handle>,
    pub(super) index: Handle,
}

impl PartitionLocation {
    /// Returns the byte range of the filter and index together.
    pub(super) fn range(&self) -> Range<u64> {
        self.filter.unwrap_or(self.index).offset..self.index.end()
    }
}

impl Directory {
    /// Appends a partition's entry: the size of its data, and the stored sizes of its filter (0 for
    /// none) and index.
    pub(super) fn push(
        encoder: &mut SeparatorEncoder,
        key: (&[u8], u64),
        data: u64,
        filter: u32,
        index: u32,
    ) {
        encoder.push(key.0, key.1, &[data, u64::from(filter), u64::from(index)]);
    }

    /// Decodes a directory. The data blocks span `0..data_end`, and the filters and indexes
    /// `data_end..end`.
    pub(super) fn decode(bytes: &[u8], data_end: u64, end: u64) -> Checked<Self> {
        let (mut data, mut meta) = (0_u64, data_end);
        let mut locations = Vec::new();
        let outside = Corruption("a partition lies outside its section");
        let separators = separators::decode(bytes, |numbers| {
            let (data_len, filter_len, index_len) =
                (numbers.number()?, numbers.number32()?, numbers.number32()?);
            let start = data;
            data = data.checked_add(data_len).filter(|data| *data <= data_end).ok_or(outside)?;
            let mut frame = |len: u32| {
                let handle = Handle { offset: meta, len };
                meta = meta
                    .checked_add(u64::from(len) + TRAILER as u64)
                    .filter(|meta| *meta <= end)
                    .ok_or(outside)?;
                Ok(handle)
            };
            let filter = if filter_len == 0 { None } else { Some(frame(filter_len)?) };
            locations.push(PartitionLocation {
                data: start..data,
                filter,
                index: frame(index_len)?,
            });
            Ok(())
        })?;
        if (data, meta) != (data_end, end) {
            return Err(Corruption("the partitions do not fill their sections"));
        }
        Ok(Self { separators, locations: locations.into() })
    }
}
