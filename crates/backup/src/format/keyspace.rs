//! A keyspace in a backup: its form in a manifest, its public description, and the conversions from
//! the cluster's description to the first, and from there to the second.
//!
//! A keyspace setting appears here and in `restore/settings.rs`. A new field of [`Keyspace`] needs
//! a default, because earlier manifests lack it.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kvorum_client::{CacheSettings, Consistency, Level};
use kvorum_ring::Placement;
use serde::{Deserialize, Serialize};

use super::boundaries;
use super::manifest::{Partition, Totals};
use crate::id::PackId;
use crate::placement;

/// A keyspace in a backup. The settings are those of [`kvorum_client::Keyspace`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyspaceInfo {
    /// Its name.
    pub name: String,
    /// Its id in the cluster that was backed up.
    pub id: u32,
    /// `lww`, `causal` or `strong`.
    pub mode: String,
    /// Which keys share a partition, in the backup too. With `range`, the backup has all keys in
    /// the [first partition](Placement::first_partition).
    pub placement: Placement,
    /// With placement `range`, the first key of each range but the first. Otherwise empty.
    pub boundaries: Vec<Bytes>,
    /// Those of them that the nodes have chosen, and may remove by a merge.
    pub automatic_boundaries: Vec<Bytes>,
    /// With placement `range`, the size at which its journals split; 0 if they do not.
    pub split_size_bytes: Option<u64>,
    /// The replication factor per data centre.
    pub replication: String,
    /// Whether that replication is the keyspace's own, and not the cluster's.
    pub has_own_replication: bool,
    /// The default read consistency level.
    pub read: Option<Level>,
    /// The default write consistency level.
    pub write: Option<Level>,
    /// The minimum R.
    pub min_read: u32,
    /// The minimum W.
    pub min_write: u32,
    /// The default TTL.
    pub ttl: Option<Duration>,
    /// The kind of quorum, if a user has chosen one.
    pub consistency: Option<Consistency>,
    /// The size limit of a key and its value; `None` if the cluster was too old to report it.
    pub max_pair_bytes: Option<u32>,
    /// Redis's `notify-keyspace-events`; `None` if the cluster did not report it.
    pub notifications: Option<String>,
    /// Its size limit and eviction.
    pub cache: CacheSettings,
    /// Whether it refuses to be flushed, truncated or dropped.
    pub is_protected: bool,
    /// In a strong keyspace, the highest version that the backup saw; otherwise 0.
    pub highest_version: u64,
    /// The number of keys.
    pub keys: u64,
    /// The size of the keys and values, uncompressed.
    pub bytes: u64,
    /// The size of the largest key with one of its values.
    pub largest_pair: u32,
}

/// A keyspace as a manifest stores it.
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
    /// Those that are not pinned. Older versions ignore it, and never merge ranges.
    #[serde(default, with = "boundaries", skip_serializing_if = "Vec::is_empty")]
    pub(crate) automatic_boundaries: Vec<Bytes>,
    /// With placement `range`; 0 is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) split_size_bytes: Option<u64>,
    pub(crate) replication: String,
    /// Older versions would ignore it, and restore the keys to any data centre.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_own_replication: bool,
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
    /// Older versions ignore it, because they cannot protect a keyspace.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_protected: bool,
    /// In a strong keyspace, the highest version that is known to have been issued.
    pub(crate) highest_version: u64,
    /// The partitions that have keys. With its own replication, the number of the only partition
    /// of a `single` or `range` keyspace is above the cluster's count.
    pub(crate) partitions: BTreeMap<u32, Partition>,
}

impl Keyspace {
    /// The settings of a keyspace in a cluster, with no partitions yet.
    pub(crate) fn of_cluster(keyspace: kvorum_client::Keyspace) -> Keyspace {
        let automatic = keyspace.ranges.iter().filter(|range| range.is_automatic);
        Keyspace {
            automatic_boundaries: automatic.map(|range| range.from.clone()).collect(),
            has_own_replication: keyspace.has_own_replication(),
            name: keyspace.name,
            id: keyspace.id,
            mode: keyspace.mode,
            placement: keyspace.placement,
            boundaries: keyspace.ranges.into_iter().filter_map(|range| range.to).collect(),
            split_size_bytes: keyspace.split_size_bytes,
            replication: keyspace.replication,
            read: keyspace.read.map(|level| level.to_string()),
            write: keyspace.write.map(|level| level.to_string()),
            min_read: keyspace.min_read,
            min_write: keyspace.min_write,
            ttl_ms: keyspace.ttl.map(|ttl| u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX)),
            is_strict: keyspace.consistency == Some(Consistency::Strict),
            is_sloppy: keyspace.consistency == Some(Consistency::Sloppy),
            max_pair_bytes: Some(keyspace.max_pair_bytes),
            notifications: keyspace.notifications,
            max_size_bytes: keyspace.cache.max_size_bytes,
            eviction: keyspace.cache.eviction,
            max_value_bytes: keyspace.cache.max_value_bytes,
            is_protected: keyspace.is_protected,
            highest_version: keyspace.version_floor,
            partitions: Default::default(),
        }
    }

    fn cache(&self) -> CacheSettings {
        let mut settings = CacheSettings::default();
        settings.max_size_bytes = self.max_size_bytes;
        settings.eviction.clone_from(&self.eviction);
        settings.max_value_bytes = self.max_value_bytes;
        settings
    }

    /// The oldest format whose readers ignore none of the keyspace's values and settings.
    /// `max_value_bytes` does not count, since every new Redis database has it.
    pub(super) fn format(&self) -> u16 {
        if self.has_own_replication {
            4
        } else if self.notifications.as_ref().is_some_and(|flags| !flags.is_empty())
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

    /// As [`super::manifest::Manifest::packs`], for some keyspaces.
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

impl KeyspaceInfo {
    pub(crate) fn of(keyspace: &Keyspace) -> KeyspaceInfo {
        let mut totals = Totals::default();
        for partition in keyspace.partitions.values() {
            totals.add(partition.live);
            totals.bytes = totals.bytes.saturating_add(partition.pages().live.bytes);
        }
        let level = |text: &Option<String>| text.as_ref().and_then(|text| text.parse().ok());
        KeyspaceInfo {
            name: keyspace.name.clone(),
            id: keyspace.id,
            mode: keyspace.mode.clone(),
            placement: keyspace.placement,
            boundaries: keyspace.boundaries.clone(),
            automatic_boundaries: keyspace.automatic_boundaries.clone(),
            split_size_bytes: keyspace.split_size_bytes,
            replication: keyspace.replication.clone(),
            has_own_replication: keyspace.has_own_replication,
            read: level(&keyspace.read),
            write: level(&keyspace.write),
            min_read: keyspace.min_read,
            min_write: keyspace.min_write,
            ttl: keyspace.ttl_ms.map(Duration::from_millis),
            consistency: match (keyspace.is_strict, keyspace.is_sloppy) {
                (true, _) => Some(Consistency::Strict),
                (false, true) => Some(Consistency::Sloppy),
                (false, false) => None,
            },
            max_pair_bytes: keyspace.max_pair_bytes,
            notifications: keyspace.notifications.clone(),
            cache: keyspace.cache(),
            is_protected: keyspace.is_protected,
            highest_version: keyspace.highest_version,
            keys: totals.keys,
            bytes: totals.bytes,
            largest_pair: totals.largest_pair,
        }
    }
}
