//! What the data directories of a cluster hold.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_wire::v1;

use super::{Respondent, Service, convert_all};
#[cfg(feature = "serde")]
use crate::json::field;
use crate::{Client, Error};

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
    #[cfg_attr(feature = "serde", serde(rename = "silent", serialize_with = "field::silent"))]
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
    #[cfg_attr(feature = "serde", serde(rename = "age_ms", serialize_with = "field::millis"))]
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

impl Client {
    /// Returns the disk usage. `node` and `keyspace` restrict its total and its history. Needs the
    /// right `monitor`.
    ///
    /// # Errors
    /// As [`Client::stats`], and if the node or the keyspace does not exist.
    pub async fn disk_usage(
        &self,
        node: Option<&str>,
        keyspace: Option<&str>,
    ) -> Result<DiskUsage, Error> {
        let request = v1::DiskRequest {
            node: node.unwrap_or_default().to_owned(),
            keyspace: keyspace.unwrap_or_default().to_owned(),
        };
        let call = async |mut node: Service| node.disk(request.clone()).await;
        let response = self.monitor(call).await?;
        let point = |point: v1::DiskPoint| DiskPoint {
            age: Duration::from_millis(point.age_ms),
            parts: parts(point.parts.unwrap_or_default()),
        };
        Ok(DiskUsage {
            answered_by: response.answered_by,
            members: convert_all(response.members),
            nodes: response.nodes.into_iter().map(node_disk).collect(),
            total: parts(response.total.unwrap_or_default()),
            history: response.history.into_iter().map(point).collect(),
            freed_by: response.freed_by.into_iter().collect(),
        })
    }
}

fn node_disk(disk: v1::NodeDisk) -> NodeDisk {
    NodeDisk {
        node: disk.node,
        parts: parts(disk.parts.unwrap_or_default()),
        keyspaces: disk.keyspaces.into_iter().map(|(name, own)| (name, parts(own))).collect(),
        free_bytes: disk.free_bytes,
        kept_free_bytes: disk.kept_free_bytes,
    }
}

fn parts(parts: v1::DiskParts) -> DiskParts {
    let v1::DiskParts { live, garbage, journal, log, hints, reserve, other } = parts;
    DiskParts { live, garbage, journal, log, hints, reserve, other }
}
