//! Temporary runs, for sorting more than fits in memory.

use bytes::Bytes;

use super::merged::Merged;
use super::packs::PackWriter;
use super::writer::RunWriter;
use crate::format::index::IndexEntry;
use crate::format::manifest::Run;
use crate::{BackupId, Error, Repository, Storage};

/// The number of runs that are merged at a time.
pub(crate) const FAN_IN: usize = 16;
/// The memory that a value needs beyond its bytes and those of its key.
pub(crate) const VALUE_OVERHEAD_BYTES: usize = 256;

/// The output of one pass. Its storage is freed with the last clone of `repository`.
pub(crate) struct Spill {
    pub(crate) repository: Repository,
    pub(crate) packs: PackWriter,
    runs: Vec<Run>,
}

impl Spill {
    pub(crate) fn new(storage: Storage, sealed_like: &Repository, backup: BackupId) -> Spill {
        let repository = sealed_like.with_storage(storage);
        let packs = PackWriter::new(&repository, backup);
        Spill { repository, packs, runs: Vec::new() }
    }

    /// Adds a run of these entries, each with its concatenated values.
    pub(crate) async fn add_sorted(
        &mut self,
        mut rows: Vec<(IndexEntry, Bytes)>,
    ) -> Result<(), Error> {
        rows.sort_unstable_by(|(a, _), (b, _)| a.key.cmp(&b.key));
        let mut writer = RunWriter::new(&self.packs);
        for (entry, values) in rows {
            writer.push(&entry, &[values]).await?;
        }
        self.runs.extend(writer.finish().await?);
        self.packs.flush().await
    }

    /// Reads all runs as one. Of a key's entries, the one that was added last counts.
    pub(crate) async fn into_merged(mut self) -> Result<Merged, Error> {
        while self.runs.len() > FAN_IN {
            self = self.merge_pass().await?;
        }
        Ok(Merged::new(&self.repository, &self.runs))
    }

    async fn merge_pass(self) -> Result<Spill, Error> {
        let mut output = Spill::new(Storage::temporary()?, &self.repository, self.packs.backup);
        for runs in self.runs.chunks(FAN_IN) {
            let mut merged = Merged::new(&self.repository, runs);
            let mut writer = RunWriter::new(&output.packs);
            merged.advance().await?;
            while let Some(entry) = merged.entry().cloned() {
                writer.push(&entry, &merged.values().await?).await?;
                merged.advance().await?;
            }
            output.runs.extend(writer.finish().await?);
        }
        output.packs.flush().await?;
        Ok(output)
    }
}
