//! The keys that take a large share of a cluster's requests.

use std::time::Duration;

use bytes::Bytes;

use crate::Respondent;
#[cfg(feature = "serde")]
use crate::json;

/// The hot keys of a cluster, estimated from a sample of the requests.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct HotKeys {
    /// At most 20 for reads and 20 for writes, the highest rate first. Empty under even load.
    pub keys: Vec<HotKey>,
    /// The time that the figures cover: 10 to 20 seconds, or less after a start.
    #[cfg_attr(feature = "serde", serde(rename = "window_ms", serialize_with = "json::millis"))]
    pub window: Duration,
    /// The members, sorted by name. Requests to those that did not answer are not counted.
    #[cfg_attr(feature = "serde", serde(rename = "silent", serialize_with = "json::silent"))]
    pub members: Vec<Respondent>,
    /// The name of the node that responded.
    #[cfg_attr(feature = "serde", serde(rename = "seen_by"))]
    pub answered_by: String,
}

/// The reads, or the writes, of one hot key.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct HotKey {
    /// The name of the key's keyspace.
    pub keyspace: String,
    /// The first 256 bytes of the key; `None` unless the user may read the keyspace.
    pub key: Option<Bytes>,
    /// Whether the key is longer than `key`.
    pub truncated: bool,
    /// `read` or `write`.
    pub access: String,
    /// Estimated requests per second.
    pub per_second: f64,
    /// The bound on that estimate's error, in either direction.
    pub error_per_second: f64,
    /// The key's share of all reads, or of all writes, from 0 to 1.
    pub share: f64,
    /// Estimated bytes per second.
    pub bytes_per_second: f64,
    /// The key's partition.
    pub partition: u32,
    /// The names of the key's replicas, in order of preference.
    pub replicas: Vec<String>,
}
