//! The entries of a run's index: everything about a key but the bytes of its values.

use bytes::Bytes;
use kvorum_client::{ValueType, Version};

/// One key of a run, stored as a length-delimited protobuf message.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct IndexEntry {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    /// Changes whenever the key is written, or one of its siblings expires.
    #[prost(fixed64, tag = "2")]
    pub(crate) digest: u64,
    /// Newest first. Empty if the key was deleted since the earlier runs.
    #[prost(message, repeated, tag = "3")]
    pub(crate) values: Vec<ValueInfo>,
    /// The tag of the values' type.
    #[prost(uint32, tag = "4")]
    pub(crate) value_type: u32,
}

/// The size and the expiry of a value in a backup.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
#[non_exhaustive]
pub struct ValueInfo {
    /// The size in bytes.
    #[prost(uint32, tag = "1")]
    pub len: u32,
    /// The expiry time in milliseconds since the Unix epoch; `None` if the value never expires.
    #[prost(uint64, optional, tag = "2")]
    pub expires_at_ms: Option<u64>,
}

impl IndexEntry {
    /// The entry of a key that was read with its values. Without versions, it is a deletion.
    pub(crate) fn of(key: Bytes, value_type: ValueType, versions: &[Version]) -> IndexEntry {
        let info = |it: &Version| ValueInfo {
            len: it.value.len() as u32,
            expires_at_ms: it.expires_at_ms,
        };
        IndexEntry {
            key,
            digest: if versions.is_empty() { 0 } else { digest(value_type, versions) },
            values: versions.iter().map(info).collect(),
            value_type: value_type.tag().into(),
        }
    }

    pub(crate) fn type_of_values(&self) -> ValueType {
        ValueType::from_tag(u8::try_from(self.value_type).unwrap_or(u8::MAX))
    }

    pub(crate) fn is_deletion(&self) -> bool {
        self.values.is_empty()
    }

    pub(crate) fn value_bytes(&self) -> u64 {
        self.values.iter().map(|value| u64::from(value.len)).sum()
    }

    /// The size of the key and all values.
    pub(crate) fn bytes(&self) -> u64 {
        self.key.len() as u64 + self.value_bytes()
    }

    /// The size that a keyspace's limit must allow.
    pub(crate) fn largest_pair(&self) -> u32 {
        let value = self.values.iter().map(|value| value.len).max().unwrap_or(0);
        value.saturating_add(self.key.len() as u32)
    }
}

/// A digest of the dots of a key's versions, which a keys-only scan also returns. It is compared
/// only with the previous digest of the same key, so 64 bits suffice.
///
/// It also covers the bytes of a root: a conversion keeps versions, but need not keep extents.
pub(crate) fn digest(value_type: ValueType, versions: &[Version]) -> u64 {
    let mut hasher = blake3::Hasher::new();
    for version in versions {
        let fields = [version.actor, version.timestamp.0, version.expires_at_ms.unwrap_or(0)];
        hasher.update(fields.map(u64::to_le_bytes).as_flattened());
        if value_type.is_root() {
            hasher.update(&version.value);
        }
    }
    let mut digest = [0; 8];
    digest.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
    u64::from_le_bytes(digest)
}
