//! Rearranges a keyspace for another placement, with an external merge sort.
//!
//! Each pass writes ordinary runs to a temporary file, sealed like the backup. Until the last pass,
//! every key starts with the number of its new partition.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use kvorum_ring::{Partitions, Placement};

use super::Backup;
use crate::format::index::IndexEntry;
use crate::format::manifest::{Keyspace, Manifest, Partition, Run, Totals};
use crate::run::merged::Merged;
use crate::run::packs::{Content, PackWriter};
use crate::run::writer::RunWriter;
use crate::{Error, Repository, Storage};

/// The number of runs that are merged at a time, and of blocks that are sorted in memory.
const FAN_IN: usize = 16;
/// The memory that a value needs beyond its bytes and those of its key.
const VALUE_OVERHEAD_BYTES: usize = 256;

/// The output of one pass. Its file is freed with the last clone of `repository`.
struct Spill {
    repository: Repository,
    packs: PackWriter,
    runs: Vec<Run>,
}

impl Backup {
    /// A temporary backup with only the keys of `keyspace` that start with `prefix`, in the
    /// partitions that `placement` gives them.
    pub(crate) async fn sorted(
        &self,
        keyspace: &str,
        prefix: &[u8],
        placement: Placement,
        partitions: Partitions,
    ) -> Result<Backup, Error> {
        let mut input = Spill::new(self)?;
        let mut rows = Vec::new();
        let mut bytes = 0;
        for number in 0..self.info.partitions {
            let mut source = self.entries(keyspace, number).0;
            source.advance_to_live().await?;
            while let Some(mut entry) = source.entry().cloned() {
                if entry.key.starts_with(prefix) {
                    let target = placement.partition_of(partitions, &entry.key).0.to_be_bytes();
                    entry.key = [&target[..], &entry.key[..]].concat().into();
                    bytes += entry.bytes() as usize + entry.values.len() * VALUE_OVERHEAD_BYTES;
                    // A copy, so that the values do not keep their block in memory.
                    let values = Bytes::from(source.values().await?.concat());
                    rows.push((entry, values));
                } else if entry.key[..] > *prefix {
                    break;
                }
                if bytes >= FAN_IN * Content::Values.block_bytes() {
                    input.add_sorted(std::mem::take(&mut rows)).await?;
                    bytes = 0;
                }
                source.advance_to_live().await?;
            }
        }
        input.add_sorted(rows).await?;
        while input.runs.len() > FAN_IN {
            input = input.merge_into(Spill::new(self)?).await?;
        }
        let output = Spill::new(self)?;
        let sorted = input.split_into(&output.packs).await?;
        let keyspace = Keyspace {
            name: keyspace.into(),
            placement,
            partitions: sorted,
            ..Keyspace::default()
        };
        let manifest = Manifest {
            cluster: self.manifest.cluster.clone(),
            partitions: partitions.count(),
            users: None,
            keyspaces: vec![keyspace],
            ..*self.manifest()
        };
        Backup::new(&output.repository, manifest)
    }
}

impl Spill {
    fn new(backup: &Backup) -> Result<Spill, Error> {
        let repository = Repository::new(Storage::temporary()?, backup.repository.seal().0.clone());
        let packs = PackWriter::new(&repository, backup.info.id);
        Ok(Spill { repository, packs, runs: Vec::new() })
    }

    /// Adds a run of these entries, each with its concatenated values.
    async fn add_sorted(&mut self, mut rows: Vec<(IndexEntry, Bytes)>) -> Result<(), Error> {
        rows.sort_unstable_by(|(a, _), (b, _)| a.key.cmp(&b.key));
        let mut writer = RunWriter::new(&self.packs);
        for (entry, values) in rows {
            writer.push(&entry, &[values]).await?;
        }
        self.runs.extend(writer.finish().await?);
        Ok(())
    }

    async fn merge_into(self, mut output: Spill) -> Result<Spill, Error> {
        self.packs.flush().await?;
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
        Ok(output)
    }

    /// Merges all runs into one for each partition.
    async fn split_into(self, packs: &PackWriter) -> Result<BTreeMap<u32, Partition>, Error> {
        self.packs.flush().await?;
        let mut partitions = BTreeMap::new();
        let mut merged = Merged::new(&self.repository, &self.runs);
        merged.advance().await?;
        while let Some(first) = merged.entry() {
            let number = first.key.clone().get_u16();
            let mut writer = RunWriter::new(packs);
            let mut live = Totals::default();
            while let Some(mut entry) = merged.entry().cloned() {
                // This also removes the number from the key.
                if entry.key.get_u16() != number {
                    break;
                }
                live.count(&entry);
                writer.push(&entry, &merged.values().await?).await?;
                merged.advance().await?;
            }
            let runs = writer.finish().await?.into_iter().collect();
            partitions.insert(u32::from(number), Partition { live, runs });
        }
        packs.flush().await?;
        Ok(partitions)
    }
}
