//! The largest and the fastest-growing keys of a cluster.

use bytes::Bytes;

use crate::Respondent;
#[cfg(feature = "serde")]
use crate::json;

/// The big keys of a cluster, which its nodes follow as they store them.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct BigKeys {
    /// The 20 largest and the 20 fastest-growing of each keyspace, the largest first.
    pub keys: Vec<BigKey>,
    /// The members, sorted by name. Those that did not answer are not covered.
    #[cfg_attr(feature = "serde", serde(rename = "silent", serialize_with = "json::silent"))]
    pub members: Vec<Respondent>,
    /// The name of the node that responded.
    #[cfg_attr(feature = "serde", serde(rename = "seen_by"))]
    pub answered_by: String,
}

/// A key of at least 1 KiB. Its figures may be ten seconds old.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct BigKey {
    /// The name of the key's keyspace.
    pub keyspace: String,
    /// `None` unless the user may read the keyspace.
    pub key: Option<Bytes>,
    /// `string`, `list`, `hash`, `set`, `zset` or `stream`.
    pub value_type: String,
    /// The number of elements; `None` for a string.
    pub length: Option<u64>,
    /// The size of one copy, without compression.
    pub bytes: u64,
    /// The growth of `length` over the last 30 to 60 seconds; negative if the key shrinks.
    pub elements_per_second: f64,
    /// The growth of `bytes` over the same time.
    pub bytes_per_second: f64,
    /// A stream's consumer groups; `None` if the key is hidden, or its leader has not answered.
    pub groups: Option<Vec<StreamGroup>>,
}

/// A consumer group, as in `XINFO GROUPS`.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct StreamGroup {
    /// The first 256 bytes of the group's name.
    pub name: Bytes,
    /// The number of its consumers.
    pub consumers: u64,
    /// The entries that were delivered, and are not acknowledged.
    pub pending: u64,
    /// The entries that are not delivered yet; `None` if deletions have made that unknown.
    pub lag: Option<u64>,
}
