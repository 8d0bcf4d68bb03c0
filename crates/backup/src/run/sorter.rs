//! Sorts entries with one value at most: in memory if they are few, and otherwise in a [`Spill`].

use std::collections::BTreeMap;

use bytes::Bytes;

use super::merged::Merged;
use super::packs::Content;
use super::spill::{Spill, VALUE_OVERHEAD_BYTES};
use crate::format::index::IndexEntry;
use crate::{BackupId, Error, Repository, Storage, StorageError};

/// Entries are spilled once they take the memory of this many blocks.
const BUFFERED_BLOCKS: usize = 4;

/// The latest entry of each key.
pub(crate) struct Sorter {
    sealed_like: Repository,
    backup: BackupId,
    buffer: BTreeMap<Bytes, (IndexEntry, Bytes)>,
    buffered_bytes: usize,
    spill: Option<Spill>,
}

impl Sorter {
    pub(crate) fn new(sealed_like: &Repository, backup: BackupId) -> Sorter {
        let sealed_like = sealed_like.clone();
        Sorter { sealed_like, backup, buffer: BTreeMap::new(), buffered_bytes: 0, spill: None }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.buffer.is_empty() && !self.has_spilled()
    }

    pub(crate) fn has_spilled(&self) -> bool {
        self.spill.is_some()
    }

    pub(crate) async fn insert(
        &mut self,
        mut entry: IndexEntry,
        value: &[u8],
    ) -> Result<(), Error> {
        // Copies, so that they do not keep their response or block in memory.
        entry.key = Bytes::copy_from_slice(&entry.key);
        let value = Bytes::copy_from_slice(value);
        self.buffered_bytes += entry.bytes() as usize + VALUE_OVERHEAD_BYTES;
        if let Some((replaced, _)) = self.buffer.insert(entry.key.clone(), (entry, value)) {
            self.buffered_bytes -= replaced.bytes() as usize + VALUE_OVERHEAD_BYTES;
        }
        if self.buffered_bytes >= BUFFERED_BLOCKS * Content::Values.block_bytes() {
            self.spill = Some(self.drain(Storage::temporary).await?);
        }
        Ok(())
    }

    pub(crate) async fn into_merged(mut self) -> Result<Merged, Error> {
        self.drain(|| Ok(Storage::in_memory())).await?.into_merged().await
    }

    /// Takes the spill, or starts one in `storage`, and moves the buffer into it.
    async fn drain(
        &mut self,
        storage: fn() -> Result<Storage, StorageError>,
    ) -> Result<Spill, Error> {
        let mut spill = match self.spill.take() {
            Some(spill) => spill,
            None => Spill::new(storage()?, &self.sealed_like, self.backup),
        };
        self.buffered_bytes = 0;
        spill.add_sorted(std::mem::take(&mut self.buffer).into_values().collect()).await?;
        Ok(spill)
    }
}
