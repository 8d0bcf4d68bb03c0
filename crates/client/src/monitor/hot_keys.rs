//! The keys that take a large share of a cluster's requests.

use core::time::Duration;

use bytes::Bytes;
use kvorum_wire::v1;

use super::{Respondent, Service, convert_all};
#[cfg(feature = "serde")]
use crate::json::field;
use crate::{Client, Error};

/// The hot keys of a cluster, estimated from a sample of the requests.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct HotKeys {
    /// At most 20 for reads and 20 for writes, the highest rate first. Empty under even load.
    pub keys: Vec<HotKey>,
    /// The time that the figures cover: 10 to 20 seconds, or less after a start.
    #[cfg_attr(feature = "serde", serde(rename = "window_ms", serialize_with = "field::millis"))]
    pub window: Duration,
    /// The members, sorted by name. Requests to those that did not answer are not counted.
    #[cfg_attr(feature = "serde", serde(rename = "silent", serialize_with = "field::silent"))]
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

impl Client {
    /// Returns the hot keys of all keyspaces. Needs the right `monitor`, and `read` on a keyspace
    /// to see the names of its keys.
    ///
    /// # Errors
    /// As [`Client::stats`].
    pub async fn hot_keys(&self) -> Result<HotKeys, Error> {
        let call = async |mut node: Service| node.hot_keys(v1::HotKeysRequest {}).await;
        let response = self.monitor(call).await?;
        Ok(HotKeys {
            answered_by: response.answered_by,
            members: convert_all(response.members),
            window: Duration::from_secs(response.window_seconds.into()),
            keys: convert_all(response.keys),
        })
    }
}

impl From<v1::HotKey> for HotKey {
    fn from(key: v1::HotKey) -> Self {
        Self {
            keyspace: key.keyspace,
            key: key.key,
            truncated: key.truncated,
            access: key.access,
            per_second: key.per_second,
            error_per_second: key.error_per_second,
            share: key.share,
            bytes_per_second: key.bytes_per_second,
            partition: key.partition,
            replicas: key.replicas,
        }
    }
}
