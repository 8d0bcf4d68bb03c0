//! The most recently used objects of a server that cannot read ranges.

use bytes::Bytes;
use moka::policy::EvictionPolicy;

/// The least that an object counts for, which bounds the number of small ones.
const MIN_WEIGHT: u32 = 4 << 10;

pub(super) struct Cache(moka::sync::Cache<String, Bytes>);

impl Cache {
    /// Holds at most `capacity` bytes.
    pub(super) fn new(capacity: u64) -> Self {
        let weight = |_: &String, object: &Bytes| {
            u32::try_from(object.len()).unwrap_or(u32::MAX).max(MIN_WEIGHT)
        };
        // The default policy would keep the packs that have been read, and reject the next one.
        let builder = moka::sync::Cache::builder().eviction_policy(EvictionPolicy::lru());
        Self(builder.max_capacity(capacity).weigher(weight).build())
    }

    pub(super) fn get(&self, name: &str) -> Option<Bytes> {
        self.0.get(name)
    }

    pub(super) fn insert(&self, name: String, object: Bytes) {
        self.0.insert(name, object);
        // moka evicts lazily, and frees an object only two runs later. Packs are too large to wait.
        for _ in 0..3 {
            self.0.run_pending_tasks();
        }
    }

    pub(super) fn remove(&self, name: &str) {
        self.0.invalidate(name);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_objects_make_room() {
        let cache = Cache::new(100_000);
        cache.insert("a".into(), vec![0; 40_000].into());
        cache.insert("b".into(), vec![0; 40_000].into());
        cache.get("a");
        cache.insert("c".into(), vec![0; 40_000].into());
        cache.insert("huge".into(), vec![0; 100_001].into());
        let held = ["a", "b", "c", "huge"].map(|name| cache.get(name).is_some());
        assert_eq!(held, [true, false, true, false]);
    }
}
