//! The content of a manifest. It names every block that its backup needs, so that backups do not
//! depend on each other.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_client::CacheSettings;
use kvorum_ring::Placement;
use serde::{Deserialize, Serialize};

use super::boundaries;
use super::index::IndexEntry;
use super::pack::Block;
use crate::id::{BackupId, PackId};
use crate::placement;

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

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Keyspace {
    pub(crate) name: String,
    /// Tells a keyspace from an earlier one with the same name.
    pub(crate) id: u32,
    pub(crate) mode: String,
    #[serde(default, with = "placement", skip_serializing_if = "placement::is_key")]
    pub(crate) placement: Placement,
    /// With placement `range`, the first key of each range but the first.
    #[serde(default, with = "boundaries", skip_serializing_if = "Vec::is_empty")]
    pub(crate) boundaries: Vec<Bytes>,
    /// With placement `range`; 0 is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) split_size_bytes: Option<u64>,
    pub(crate) replication: String,
    pub(crate) read: Option<String>,
    pub(crate) write: Option<String>,
    pub(crate) min_read: u32,
    pub(crate) min_write: u32,
    pub(crate) ttl_ms: Option<u64>,
    pub(crate) is_strict: bool,
    /// Whether a user has chosen sloppy quorums. Older versions ignore it: that is their default.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_sloppy: bool,
    pub(crate) max_pair_bytes: Option<u32>,
    /// Redis's `notify-keyspace-events`, if the cluster reported it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) notifications: Option<String>,
    /// These three likewise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) max_size_bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) eviction: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) max_value_bytes: Option<u32>,
    /// In a strong keyspace, the highest version that is known to have been issued.
    pub(crate) highest_version: u64,
    /// The partitions that have keys.
    pub(crate) partitions: BTreeMap<u32, Partition>,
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

impl Keyspace {
    pub(crate) fn cache(&self) -> CacheSettings {
        let mut settings = CacheSettings::default();
        settings.max_size_bytes = self.max_size_bytes;
        settings.eviction.clone_from(&self.eviction);
        settings.max_value_bytes = self.max_value_bytes;
        settings
    }

    /// The oldest format whose readers ignore none of the keyspace's values and settings.
    /// `max_value_bytes` does not count, since every new Redis database has it.
    fn format(&self) -> u16 {
        if self.notifications.as_ref().is_some_and(|flags| !flags.is_empty())
            || matches!(self.placement, Placement::Range(_))
            || self.max_size_bytes > Some(0)
            || self.partitions.values().any(|partition| partition.live.string_roots > 0)
        {
            3
        } else if self.placement != Placement::Key {
            2
        } else {
            1
        }
    }

    /// As [`Manifest::packs`], for some keyspaces.
    pub(crate) fn packs<'a>(keyspaces: impl Iterator<Item = &'a Self>) -> BTreeMap<PackId, u64> {
        let mut packs = BTreeMap::new();
        let partitions = keyspaces.flat_map(|keyspace| keyspace.partitions.values());
        for block in partitions.flat_map(Partition::blocks) {
            let size: &mut u64 = packs.entry(block.pack).or_default();
            *size = block.range().end.max(*size);
        }
        packs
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
