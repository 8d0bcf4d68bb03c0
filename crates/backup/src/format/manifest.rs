//! The content of a manifest. It names every block that its backup needs, so that backups do not
//! depend on each other.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::index::IndexEntry;
use super::keyspace::Keyspace;
use super::pack::Block;
use crate::id::{BackupId, PackId};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) id: BackupId,
    pub(crate) cluster: String,
    pub(crate) started_ms: u64,
    pub(crate) ended_ms: u64,
    pub(crate) partitions: u32,
    /// The size of the packs that this backup wrote.
    pub(crate) written_bytes: u64,
    /// The cluster's export of its users, in base64.
    pub(crate) users: Option<String>,
    pub(crate) keyspaces: Vec<Keyspace>,
}

/// The state of a running backup: its base, with the partitions that it has finished.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) manifest: Manifest,
    /// All packs of the base. Another backup may have taken an earlier checkpoint as its own base,
    /// so they stay in use even when this backup no longer needs them.
    pub(crate) base_packs: Vec<PackId>,
    /// Whether it uses nothing from complete backups.
    pub(crate) is_full: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Partition {
    pub(crate) live: Totals,
    /// Oldest first. A key's entry in a later run replaces those in earlier ones.
    pub(crate) runs: Vec<Run>,
    /// The pages of its paged values, whose keys are the id of an extent and a number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pages: Option<Box<Partition>>,
}

/// Keys in ascending order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Run {
    /// The size of the keys and values, including the keys of deletions.
    pub(crate) bytes: u64,
    pub(crate) index: Vec<Block>,
    /// The values, concatenated in the order of the index. Those of one key are in one block.
    pub(crate) values: Vec<Block>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Totals {
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
    pub(crate) largest_pair: u32,
    /// The number of keys with paged values.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) roots: u64,
    /// How many of those are strings.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) string_roots: u64,
}

impl Manifest {
    /// The oldest format that can hold the backup.
    pub(crate) fn format(&self) -> u16 {
        self.keyspaces.iter().map(Keyspace::format).max().unwrap_or(1)
    }

    /// The packs that the backup needs, with the size that each must at least have.
    pub(crate) fn packs(&self) -> BTreeMap<PackId, u64> {
        Keyspace::packs(self.keyspaces.iter())
    }
}

impl Partition {
    pub(crate) fn new(live: Totals, runs: Vec<Run>) -> Partition {
        Partition { live, runs, pages: None }
    }

    pub(crate) fn pages(&self) -> Partition {
        self.pages.as_deref().cloned().unwrap_or_default()
    }

    pub(crate) fn with_pages(self, pages: Partition) -> Partition {
        Partition { pages: (!pages.runs.is_empty()).then(|| Box::new(pages)), ..self }
    }

    pub(crate) fn blocks(&self) -> impl Iterator<Item = &Block> {
        let of_pages = self.pages.iter().flat_map(|pages| &pages.runs);
        self.runs.iter().chain(of_pages).flat_map(|run| run.index.iter().chain(&run.values))
    }
}

/// The type of a string that is large, or has memcached's flags.
const STRING_ROOT_TAG: u8 = 0x80;

impl Totals {
    pub(crate) fn count(&mut self, entry: &IndexEntry) {
        self.add(Totals {
            keys: 1,
            bytes: entry.bytes(),
            largest_pair: entry.largest_pair(),
            roots: entry.type_of_values().is_root().into(),
            string_roots: (entry.type_of_values().tag() == STRING_ROOT_TAG).into(),
        });
    }

    pub(crate) fn add(&mut self, other: Totals) {
        self.keys = self.keys.saturating_add(other.keys);
        self.bytes = self.bytes.saturating_add(other.bytes);
        self.largest_pair = self.largest_pair.max(other.largest_pair);
        self.roots = self.roots.saturating_add(other.roots);
        self.string_roots = self.string_roots.saturating_add(other.string_roots);
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}
