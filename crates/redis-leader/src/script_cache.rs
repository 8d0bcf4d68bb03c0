//! The scripts that a node knows by their SHA-1 digests.

use bytes::Bytes;
use kvorum_cluster::View;
use kvorum_record::KeyspaceId;
use moka::policy::EvictionPolicy;
use moka::sync::Cache;

use crate::database::Database;

/// A script counts as at least this large towards the capacity, which bounds the number of scripts.
const MIN_SCRIPT_BYTES: usize = 4 << 10;

/// The generation of the keyspace that stores scripts. `SCRIPT FLUSH` truncates that keyspace, and
/// so changes the generation, which invalidates the cached scripts on every node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Storage {
    /// The keyspace's storage id since the last `SCRIPT FLUSH`; `None` if there has been none.
    flushed: Option<KeyspaceId>,
}

impl Storage {
    pub fn of(view: &View) -> Self {
        let keyspace = view.catalog.by_name(Database::new(0).scripts().keyspace());
        let first_id = keyspace.map(|keyspace| keyspace.id);
        let id = first_id.and_then(|id| view.catalog.storage_id(id));
        Self { flushed: id.filter(|_| id != first_id) }
    }
}

/// Script sources by digest. A full cache evicts the least recently used script.
pub struct ScriptCache(Cache<String, Cached>);

#[derive(Clone)]
struct Cached {
    source: Bytes,
    /// The generation in which the script was cached. It is not returned in any other.
    storage: Storage,
}

impl ScriptCache {
    pub fn new(bytes: usize) -> Self {
        let weight = |_: &String, cached: &Cached| {
            u32::try_from(cached.source.len().max(MIN_SCRIPT_BYTES)).unwrap_or(u32::MAX)
        };
        // Moka's default policy, TinyLFU, may refuse to admit a new script. `EVALSHA` would then
        // fail right after `EVAL`.
        let builder = Cache::builder().eviction_policy(EvictionPolicy::lru());
        Self(builder.max_capacity(bytes as u64).weigher(weight).build())
    }

    /// The source of a script, unless it is not cached, or was cached before a `SCRIPT FLUSH`.
    pub fn get(&self, digest: &str, storage: Storage) -> Option<Bytes> {
        self.0.get(digest).filter(|cached| cached.storage == storage).map(|cached| cached.source)
    }

    pub fn insert(&self, digest: &str, source: &[u8], storage: Storage) {
        let source = Bytes::copy_from_slice(source);
        self.0.insert(digest.to_owned(), Cached { source, storage });
        // Evicts now, so that a burst of large scripts cannot exceed the capacity.
        self.0.run_pending_tasks();
    }

    /// The memory that counts towards the capacity.
    pub fn bytes(&self) -> u64 {
        self.0.weighted_size()
    }

    pub fn count(&self, storage: Storage) -> usize {
        self.0.iter().filter(|(_, cached)| cached.storage == storage).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_invalidates_scripts() {
        let cache = ScriptCache::new(1 << 20);
        let missing = Storage::default();
        let flushed = Storage { flushed: Some(KeyspaceId(9)) };
        cache.insert("a", b"return 1", missing);
        assert!(cache.get("a", missing).is_some());
        assert_eq!((cache.get("a", flushed), cache.count(flushed)), (None, 0));
    }

    #[test]
    fn the_least_recently_used_scripts_make_room() {
        for (size, fit) in [(1, 256), (1 << 18, 4)] {
            let cache = ScriptCache::new(1 << 20);
            let storage = Storage::default();
            for number in 0..=fit {
                cache.insert(&number.to_string(), &vec![0; size], storage);
                assert!(cache.get("0", storage).is_some());
            }
            assert_eq!((cache.count(storage), cache.get("1", storage)), (fit, None));
        }
    }
}
