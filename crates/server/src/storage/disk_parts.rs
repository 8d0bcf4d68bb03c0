//! Divides a data directory into parts that sum to `du`. The file system gives the sizes of the
//! tables and the log, and the engine estimates what they hold.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use bytes::Bytes;
use kvorum_cluster::View;
use kvorum_engine::Space;
use kvorum_journal::ENTRY_PREFIX;
use kvorum_monitor::{DiskParts, NodeDisk};
use kvorum_record::{HINTS_KEYSPACE, KeyRange, KeyspaceId};
use kvorum_ring::Placement;

use crate::report::sum_parts;
use kvorum_engine::Engine;

/// Each journal costs two lookups in the index of a table. The entries of further ones count as
/// live data.
const MAX_JOURNALS: usize = 4096;
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// The allocated sizes of a data directory and of some files in it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Files {
    total: u64,
    tables: u64,
    log: u64,
    /// The files of an engine that cannot tell what they hold.
    opaque: u64,
}

/// What the engine holds.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contents {
    internal: Space,
    keyspaces: BTreeMap<String, KeyspaceContents>,
}

#[derive(Clone, Copy, Debug, Default)]
struct KeyspaceContents {
    values: Space,
    entries: Space,
}

impl Files {
    /// Blocks. A file that disappears meanwhile is left out.
    pub(crate) fn of(data_dir: &Path) -> Self {
        let own_blocks = data_dir.metadata().map_or(0, |metadata| metadata.blocks());
        let mut files = Self { total: own_blocks * BLOCK_BYTES, ..Self::default() };
        let lsm = data_dir.join("lsm");
        let sled = data_dir.join("sled");
        let mut directories = vec![data_dir.to_owned()];
        while let Some(directory) = directories.pop() {
            for entry in directory.read_dir().into_iter().flatten().flatten() {
                let Ok(metadata) = entry.metadata() else { continue };
                let path = entry.path();
                let bytes = metadata.blocks() * BLOCK_BYTES;
                files.total += bytes;
                match path.extension().and_then(OsStr::to_str) {
                    // The store may be a link to another volume.
                    _ if metadata.is_dir() || path == lsm || path == sled => directories.push(path),
                    Some("table") if directory == lsm => files.tables += bytes,
                    Some("log") if directory == lsm => files.log += bytes,
                    _ if directory.starts_with(&sled) => files.opaque += bytes,
                    _ => {}
                }
            }
        }
        files
    }
}

impl Contents {
    /// Blocks. `None` if the engine cannot tell.
    pub(crate) fn of(engine: &dyn Engine, view: &View) -> Option<Self> {
        let catalog = &view.catalog;
        let held: Vec<_> = view.layout.as_ref()?.whole(view.me).collect();
        let mut groups = vec![vec![whole(HINTS_KEYSPACE)]];
        let mut spare_journals = MAX_JOURNALS;
        for keyspace in catalog.keyspaces() {
            let storage_id = catalog.storage_id(keyspace.id)?;
            let used = held.iter().copied().filter(|id| catalog.uses_partition(storage_id, *id));
            let journals = match catalog.placement(keyspace.id) {
                _ if !catalog.has_journals(storage_id) => Vec::new(),
                Placement::Single(_) => catalog.chosen_partitions(keyspace.id),
                // A journal keeps its entries for a while after its last range has left.
                Placement::Range(_) => {
                    let mut journals = catalog.chosen_partitions(keyspace.id);
                    journals.extend(used.take(spare_journals));
                    journals.sort_unstable();
                    journals.dedup();
                    journals
                }
                _ => used.take(spare_journals).collect(),
            };
            spare_journals = spare_journals.saturating_sub(journals.len());

            let mut rest = whole(storage_id);
            let mut values = Vec::new();
            let mut entries = Vec::new();
            for partition in journals {
                let range = KeyRange::of_partition(storage_id, partition, &[ENTRY_PREFIX], None);
                values.push(KeyRange { end: Some(range.start.clone()), ..rest.clone() });
                rest.start = range.end.clone()?;
                entries.push(range);
            }
            values.push(rest);
            groups.extend([values, entries]);
        }

        let mut spaces = engine.space(&groups)?.into_iter();
        let mut contents = Self { internal: spaces.next()?, keyspaces: BTreeMap::new() };
        for keyspace in catalog.keyspaces() {
            let own = KeyspaceContents { values: spaces.next()?, entries: spaces.next()? };
            contents.keyspaces.insert(keyspace.name.to_string(), own);
        }
        Some(contents)
    }

    fn spaces(&self) -> impl Iterator<Item = Space> {
        self.keyspaces.values().flat_map(|own| [own.values, own.entries]).chain([self.internal])
    }
}

/// The parts of a node and of its keyspaces. Without `contents`, all tables count as live.
pub(crate) fn divide(files: Files, contents: Option<&Contents>, hint_bytes: u64) -> NodeDisk {
    let mut disk = NodeDisk::default();
    if let Some(contents) = contents {
        let in_tables = |space: Space| space.table_live_bytes + space.table_garbage_bytes;
        let in_log = |space: Space| space.log_live_bytes + space.log_garbage_bytes;
        let tables =
            Fit { estimated: contents.spaces().map(in_tables).sum(), actual: files.tables };
        let log = Fit { estimated: contents.spaces().map(in_log).sum(), actual: files.log };
        let parts_of = |space: Space| {
            let mut parts = DiskParts::default();
            parts.live = tables.share(space.table_live_bytes) + log.share(space.log_live_bytes);
            parts.garbage = tables.share(space.table_garbage_bytes);
            parts.log = log.share(space.log_garbage_bytes);
            parts
        };

        // Hints share their keyspace with metadata, which goes to `other`.
        disk.parts = parts_of(contents.internal);
        disk.parts.hints = disk.parts.live.min(hint_bytes);
        disk.parts.live = 0;
        for (name, own) in &contents.keyspaces {
            let mut entries = parts_of(own.entries);
            entries.journal = entries.live;
            entries.live = 0;
            let parts = sum_parts(parts_of(own.values), entries);
            disk.parts = sum_parts(disk.parts, parts);
            disk.keyspaces.insert(name.clone(), parts);
        }
        // These tables belong to dropped keyspaces, or to a compaction that is running.
        disk.parts.garbage += tables.rest();
        disk.parts.reserve = log.rest();
    } else {
        disk.parts.live = files.tables + files.opaque;
        disk.parts.log = files.log;
    }
    disk.parts.other = files.total.saturating_sub(disk.parts.total());
    disk
}

/// Estimates exceed their files if a flush has come in between, or the file system compresses.
struct Fit {
    estimated: u64,
    actual: u64,
}

impl Fit {
    fn share(&self, bytes: u64) -> u64 {
        if self.estimated <= self.actual {
            return bytes;
        }
        (u128::from(bytes) * u128::from(self.actual) / u128::from(self.estimated)) as u64
    }

    fn rest(&self) -> u64 {
        self.actual.saturating_sub(self.estimated)
    }
}

fn whole(storage_id: KeyspaceId) -> KeyRange {
    let prefix = |id: u32| Bytes::copy_from_slice(&id.to_be_bytes());
    let end = Some(prefix(storage_id.0.saturating_add(1)));
    KeyRange { start: prefix(storage_id.0), after_start: false, end }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_sum_to_the_directory_whatever_the_estimates() {
        let mut space = Space::default();
        space.table_live_bytes = 400;
        space.table_garbage_bytes = 100;
        space.log_live_bytes = 30;
        space.log_garbage_bytes = 20;
        let db0 = KeyspaceContents { values: space, entries: space };
        let keyspaces = [("db0".to_owned(), db0)].into();
        let contents = Contents { internal: space, keyspaces };

        let files = Files { total: 3000, tables: 1600, log: 1000, opaque: 0 };
        let mut expected = DiskParts::default();
        expected.live = 430;
        expected.garbage = 400;
        expected.journal = 430;
        expected.log = 60;
        expected.hints = 400;
        expected.reserve = 850;
        expected.other = 430;

        assert_eq!(divide(files, Some(&contents), 400).parts, expected);

        let compressed = Files { total: 800, tables: 750, log: 7, opaque: 0 };
        assert_eq!(divide(compressed, Some(&contents), 9000).parts.total(), 800);
        assert_eq!(divide(compressed, None, 0).parts.total(), 800);
    }
}
