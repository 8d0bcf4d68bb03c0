//! Rearranges a keyspace for another placement, with an external merge sort.
//!
//! Each pass writes ordinary runs to a temporary file, sealed like the backup. Until the last pass,
//! every key starts with the number of its new partition.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use kvorum_ring::{Partitions, Placement};

use super::Backup;
use crate::format::keyspace::Keyspace;
use crate::format::manifest::{Manifest, Partition, Totals};
use crate::run::merged::Merged;
use crate::run::packs::{Content, PackWriter};
use crate::run::spill::{FAN_IN, Spill, VALUE_OVERHEAD_BYTES};
use crate::run::writer::RunWriter;
use crate::{Error, Storage};

impl Backup {
    /// A temporary backup with only the keys of `keyspace` that start with `prefix`, in the
    /// partitions that `placement` gives them. It has no pages.
    pub(crate) async fn sorted(
        &self,
        keyspace: &str,
        prefix: &[u8],
        placement: Placement,
        partitions: Partitions,
    ) -> Result<Backup, Error> {
        let mut input = Spill::new(Storage::temporary()?, &self.repository, self.info.id);
        let mut rows = Vec::new();
        let mut bytes = 0;
        for number in self.partitions(keyspace) {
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
        let merged = input.into_merged().await?;
        let output = Spill::new(Storage::temporary()?, &self.repository, self.info.id);
        let sorted = split(merged, &output.packs).await?;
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

/// Writes one run for each partition.
async fn split(mut merged: Merged, packs: &PackWriter) -> Result<BTreeMap<u32, Partition>, Error> {
    let mut partitions = BTreeMap::new();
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
        partitions.insert(u32::from(number), Partition::new(live, runs));
    }
    packs.flush().await?;
    Ok(partitions)
}
