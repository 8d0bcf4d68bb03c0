//! What the data directories of a cluster hold.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::Respondent;
#[cfg(feature = "serde")]
use crate::json;

/// The disk usage of a cluster.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct DiskUsage {
    /// All members that have answered, and have measured their directory.
    pub nodes: Vec<NodeDisk>,
    /// The sum for the node and the keyspace that were asked for.
    pub total: DiskParts,
    /// That sum over time, the oldest first. It is reset when one of its nodes restarts.
    pub history: Vec<DiskPoint>,
    /// By the name of a part: what will free it, and when.
    pub freed_by: BTreeMap<String, String>,
    /// The members, sorted by name. Those that did not answer are not covered.
    #[cfg_attr(feature = "serde", serde(rename = "silent", serialize_with = "json::silent"))]
    pub members: Vec<Respondent>,
    /// The name of the node that responded.
    #[cfg_attr(feature = "serde", serde(rename = "seen_by"))]
    pub answered_by: String,
}

/// The data directory of one node.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct NodeDisk {
    /// The node's name.
    pub node: String,
    /// Their sum is what `du` reports.
    pub parts: DiskParts,
    /// The shares of the keyspaces; empty unless the engine is `lsm`.
    pub keyspaces: BTreeMap<String, DiskParts>,
    /// The free space of the file system.
    pub free_bytes: Option<u64>,
    /// The part of the free space that writes may not use.
    pub kept_free_bytes: Option<u64>,
    /// The bytes of the parts that are in value tables; `None` unless the engine is `lsm`.
    pub value_table_bytes: Option<u64>,
    /// The bytes that the store has written for each byte submitted since the node started; `None`
    /// unless the engine is `lsm`.
    pub write_amplification: Option<f64>,
}

/// Bytes on disk, estimated from a sample. Keyspaces have only the first four.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct DiskParts {
    /// Current values, including those that are only in the write-ahead log so far.
    pub live: u64,
    /// Overwritten, deleted and expired values in tables, and tombstones.
    pub garbage: u64,
    /// The entries that journals retain for watches and retries.
    pub journal: u64,
    /// The other writes in the write-ahead log.
    pub log: u64,
    /// Writes that are held for other nodes.
    pub hints: u64,
    /// Space that is allocated for the write-ahead log, and not in use.
    pub reserve: u64,
    /// Metadata, quarantined files, and copies of journals that are set aside.
    pub other: u64,
}

/// An earlier measurement.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct DiskPoint {
    /// How long ago it was.
    #[cfg_attr(feature = "serde", serde(rename = "age_ms", serialize_with = "json::millis"))]
    pub age: Duration,
    /// The parts at that time.
    pub parts: DiskParts,
}

impl DiskParts {
    /// Each part with its name.
    pub fn by_name(self) -> impl Iterator<Item = (&'static str, u64)> {
        [
            ("live", self.live),
            ("garbage", self.garbage),
            ("journal", self.journal),
            ("log", self.log),
            ("hints", self.hints),
            ("reserve", self.reserve),
            ("other", self.other),
        ]
        .into_iter()
    }

    /// The sum of all parts.
    #[must_use]
    pub fn total(self) -> u64 {
        self.by_name().map(|(_, bytes)| bytes).fold(0, u64::saturating_add)
    }
}
