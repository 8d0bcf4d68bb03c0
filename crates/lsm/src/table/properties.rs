//! Table properties: summary statistics stored in each table.

use super::corruption::{Checked, Corruption};
use super::varint::{self, Reader};
use crate::key::{self, Kind, Sequence};

/// The counts and key bounds of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Properties {
    pub(crate) entries: u64,
    /// Number of tombstones.
    pub(crate) tombstones: u64,
    pub(crate) smallest_sequence: Sequence,
    pub(crate) largest_sequence: Sequence,
    /// Total size of the internal keys. `value_bytes` is that of the values.
    pub(crate) key_bytes: u64,
    pub(crate) value_bytes: u64,
    /// Number of data blocks.
    pub(crate) blocks: u64,
    /// The first and the last internal key.
    pub(crate) smallest: Vec<u8>,
    pub(crate) largest: Vec<u8>,
    /// Marks a value table. Its entries may be outdated or deleted, and only the tree tells which.
    pub(crate) holds_values: bool,
}

/// Ends the properties of a value table.
const VALUE_TABLE_MARK: u64 = 1;

impl Properties {
    /// Returns the properties of an empty table.
    pub(super) fn empty() -> Self {
        Self {
            entries: 0,
            tombstones: 0,
            smallest_sequence: key::LAST_SEQUENCE,
            largest_sequence: 0,
            key_bytes: 0,
            value_bytes: 0,
            blocks: 0,
            smallest: Vec::new(),
            largest: Vec::new(),
            holds_values: false,
        }
    }

    /// Counts an entry.
    pub(super) fn add(&mut self, internal: &[u8], trailer: u64, value: &[u8]) {
        let sequence = trailer >> 8;
        self.entries += 1;
        self.tombstones += u64::from(trailer as u8 == Kind::Delete as u8);
        self.smallest_sequence = self.smallest_sequence.min(sequence);
        self.largest_sequence = self.largest_sequence.max(sequence);
        self.key_bytes += internal.len() as u64;
        self.value_bytes += value.len() as u64;
    }

    /// Encodes the numbers in field order, followed by the two length-prefixed keys, and by a
    /// mark if this is a value table.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let numbers = [
            self.entries,
            self.tombstones,
            self.smallest_sequence,
            self.largest_sequence,
            self.key_bytes,
            self.value_bytes,
            self.blocks,
        ];
        numbers.iter().for_each(|number| varint::put(*number, &mut bytes));
        for internal in [&self.smallest, &self.largest] {
            varint::put(internal.len() as u64, &mut bytes);
            bytes.extend_from_slice(internal);
        }
        if self.holds_values {
            varint::put(VALUE_TABLE_MARK, &mut bytes);
        }
        bytes
    }

    pub(super) fn decode(bytes: &[u8]) -> Checked<Self> {
        let mut reader = Reader::new(bytes);
        let mut numbers = [0; 7];
        for number in &mut numbers {
            *number = reader.number()?;
        }
        let [
            entries,
            tombstones,
            smallest_sequence,
            largest_sequence,
            key_bytes,
            value_bytes,
            blocks,
        ] = numbers;
        let mut internal = || -> Checked<Vec<u8>> {
            let len = reader.number32()? as usize;
            let bytes = reader.bytes(len)?;
            let valid = bytes
                .last_chunk::<{ key::TRAILER }>()
                .is_some_and(|trailer| Kind::from_byte(trailer[0]).is_some());
            if valid {
                Ok(bytes.to_vec())
            } else {
                Err(Corruption("the bounds of a table are malformed"))
            }
        };
        let (smallest, largest) = (internal()?, internal()?);
        let holds_values = reader.left() > 0;
        if holds_values && reader.number()? != VALUE_TABLE_MARK {
            return Err(Corruption("the properties of a table have an unknown mark"));
        }
        reader.end()?;
        let valid = entries > 0 && tombstones <= entries && smallest_sequence <= largest_sequence;
        if !valid
            || largest_sequence > key::LAST_SEQUENCE
            || key::compare(&smallest, &largest).is_gt()
        {
            return Err(Corruption("the properties of a table contradict each other"));
        }
        Ok(Self {
            entries,
            tombstones,
            smallest_sequence,
            largest_sequence,
            key_bytes,
            value_bytes,
            blocks,
            smallest,
            largest,
            holds_values,
        })
    }
}
