//! The scripts that a node knows by their SHA-1 digests.

use std::collections::{HashMap, VecDeque};
use std::sync::Mutex;

use bytes::Bytes;
use kvorum_node::{KeyspaceId, View};

use super::lock;
use crate::api::database::Database;

const MAX_SCRIPTS: usize = 4096;
const MAX_BYTES: usize = 16 << 20;

/// The state of the keyspace of the scripts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Storage {
    /// The storage id that the last `SCRIPT FLUSH` has given it.
    flushed: Option<KeyspaceId>,
}

impl Storage {
    pub(super) fn of(view: &View) -> Self {
        let keyspace = view.catalog.by_name(Database::new(0).scripts().keyspace());
        let first_id = keyspace.map(|keyspace| keyspace.id);
        let id = first_id.and_then(|id| view.catalog.storage_id(id));
        Self { flushed: id.filter(|_| id != first_id) }
    }
}

/// When it is full, the oldest scripts leave it.
#[derive(Default)]
pub(super) struct ScriptCache(Mutex<Scripts>);

#[derive(Default)]
struct Scripts {
    by_digest: HashMap<String, Cached>,
    oldest_first: VecDeque<String>,
    bytes: usize,
}

struct Cached {
    source: Bytes,
    /// The state when the script was cached.
    storage: Storage,
}

impl ScriptCache {
    /// The source of a script, unless it has been flushed.
    pub(super) fn get(&self, digest: &str, storage: Storage) -> Option<Bytes> {
        let scripts = lock(&self.0);
        let cached = scripts.by_digest.get(digest)?;
        (cached.storage.flushed == storage.flushed).then(|| cached.source.clone())
    }

    pub(super) fn insert(&self, digest: &str, source: &[u8], storage: Storage) {
        let cached = Cached { source: Bytes::copy_from_slice(source), storage };
        let scripts = &mut *lock(&self.0);
        if scripts.by_digest.insert(digest.to_owned(), cached).is_none() {
            scripts.oldest_first.push_back(digest.to_owned());
            scripts.bytes += source.len();
        }
        while (scripts.bytes > MAX_BYTES || scripts.oldest_first.len() > MAX_SCRIPTS)
            && let Some(oldest) = scripts.oldest_first.pop_front()
        {
            scripts.bytes -= scripts.by_digest.remove(&oldest).map_or(0, |it| it.source.len());
        }
    }

    pub(super) fn count(&self, storage: Storage) -> usize {
        lock(&self.0).by_digest.values().filter(|it| it.storage.flushed == storage.flushed).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_invalidates_scripts() {
        let (cache, missing) = (ScriptCache::default(), Storage::default());
        let flushed = Storage { flushed: Some(KeyspaceId(9)) };
        cache.insert("a", b"return 1", missing);
        assert!(cache.get("a", missing).is_some());
        assert_eq!((cache.get("a", flushed), cache.count(flushed)), (None, 0));
    }

    #[test]
    fn the_oldest_scripts_make_room() {
        for (size, fit) in [(1, MAX_SCRIPTS), (MAX_BYTES / 4, 4)] {
            let (cache, storage) = (ScriptCache::default(), Storage::default());
            for number in 0..=fit {
                cache.insert(&number.to_string(), &vec![0; size], storage);
            }
            assert_eq!((cache.count(storage), cache.get("0", storage)), (fit, None));
        }
    }
}
