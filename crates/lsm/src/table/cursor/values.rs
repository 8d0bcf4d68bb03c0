//! The reads that a scan makes in a value table. They are point lookups, but treat the block cache
//! as the scan's cursors do.

use std::sync::Arc;

use super::Scan;
use crate::error::Result;
use crate::key::{self, Kind, Sequence};
use crate::table::partition::Partition;
use crate::table::{Reach, Table, Value, hash};

/// The block that may hold an entry.
struct Place {
    partition_number: usize,
    partition: Arc<Partition>,
    block: usize,
}

impl Table {
    /// Returns the value that has exactly this key and sequence number.
    pub(crate) fn scan_value(
        &self,
        user_key: &[u8],
        sequence: Sequence,
        scan: &Scan,
    ) -> Result<Option<Value>> {
        let Some(place) = self.place(user_key, sequence)? else { return Ok(None) };
        let Place { partition_number, partition, block: number } = place;
        let opened = &*self.0;
        let handle = partition.handle(number);
        let block = if scan.verifies {
            if number == 0 || number + 1 == partition.blocks() {
                opened.layout.verify_metadata(partition_number)?;
            }
            opened.read_block(&partition, number, false)?
        } else if let Some(block) = opened.block_in_memory(&partition, number, Reach::Disk) {
            block
        } else {
            opened.read_block(&partition, number, scan.caches(handle.frame_bytes()))?
        };
        let found = block.search(user_key, hash(user_key), key::trailer(sequence, Kind::SEEK));
        let found = opened.layout.source.check(handle.offset, found)?;
        let exact = found.filter(|(trailer, _)| trailer >> 8 == sequence);
        Ok(exact.map(|(_, range)| Value::new(block, range)))
    }

    /// Asks the disk to start reading a value that a scan will soon need.
    pub(crate) fn announce_value(&self, user_key: &[u8], sequence: Sequence) -> Result<()> {
        match self.place(user_key, sequence)? {
            Some(Place { partition, block, .. }) if partition.slot(block).get().is_none() => {
                self.0.layout.source.will_read(partition.handle(block))
            }
            _ => Ok(()),
        }
    }

    fn place(&self, user_key: &[u8], sequence: Sequence) -> Result<Option<Place>> {
        let trailer = key::trailer(sequence, Kind::SEEK);
        let partition_number = self.0.layout.directory.separators.find(user_key, trailer);
        if partition_number == self.0.partition_count() {
            return Ok(None);
        }
        let partition = self.0.partition(partition_number)?;
        let block = partition.separators.find(user_key, trailer);
        if block == partition.blocks() || !partition.may_contain(hash(user_key)) {
            return Ok(None);
        }
        Ok(Some(Place { partition_number, partition, block }))
    }
}
