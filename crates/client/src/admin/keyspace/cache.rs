//! The settings that make a keyspace a cache.

use kvorum_wire::v1;

/// The size limit of a strong keyspace whose placement is not `key`, and what goes with it.
///
/// A field that is `None` is left as it is. In a [description](super::Keyspace), all are
/// `None` if the keyspace cannot have them, or the node is too old.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CacheSettings {
    /// The limit on all keys and values together; 0 for none.
    pub max_size_bytes: Option<u64>,
    /// What is deleted at that limit: `lru`, `volatile-lru` or `none`.
    pub eviction: Option<String>,
    /// The limit on a Redis or memcached string above the keyspace's entry size, up to 64 MiB; 0 if
    /// there may be none.
    pub max_value_bytes: Option<u32>,
}

impl CacheSettings {
    pub(super) fn of(keyspace: &v1::Keyspace) -> CacheSettings {
        CacheSettings {
            max_size_bytes: keyspace.max_size_bytes,
            eviction: keyspace.eviction.clone(),
            max_value_bytes: keyspace.max_value_bytes,
        }
    }

    /// Returns the names of the fields that it has set.
    pub(super) fn apply(self, keyspace: &mut v1::Keyspace) -> Vec<String> {
        let mut fields = Vec::new();
        if self.max_size_bytes.is_some() {
            keyspace.max_size_bytes = self.max_size_bytes;
            fields.push("max_size_bytes".to_owned());
        }
        if self.eviction.is_some() {
            keyspace.eviction = self.eviction;
            fields.push("eviction".to_owned());
        }
        if self.max_value_bytes.is_some() {
            keyspace.max_value_bytes = self.max_value_bytes;
            fields.push("max_value_bytes".to_owned());
        }
        fields
    }
}
