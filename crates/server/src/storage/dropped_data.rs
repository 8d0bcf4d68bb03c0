//! Deletes the data of dropped keyspaces from the store, on a blocking thread.
//!
//! An id that the catalog has allocated but no longer contains always belongs to a dropped
//! keyspace. No state is therefore needed: after a crash, the next start finds the same ids and
//! repeats the deletion, which is cheap if no data is left.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kvorum_node::{Catalog, KeyspaceId};
use tokio::task::JoinSet;

use crate::engine::Engine;

/// The delay before a second deletion pass. By then, writes that were in flight during the drop
/// have arrived, whether from a shard's log or from a member that had not learned of it. Later
/// writes from a member that was down for longer stay hidden, since ids are never reused, and are
/// deleted at the next start.
const SECOND_PASS_DELAY: Duration = Duration::from_secs(10);

/// Tracks dropped keyspaces and the tasks that delete their data.
pub(crate) struct DroppedData {
    engine: Arc<dyn Engine>,
    /// The version of the last catalog that was checked.
    version: u64,
    gone: BTreeSet<KeyspaceId>,
    /// Aborted on drop, which releases the store. The next start finishes their work.
    tasks: JoinSet<()>,
}

impl DroppedData {
    pub(crate) fn new(engine: Arc<dyn Engine>) -> Self {
        Self { engine, version: 0, gone: BTreeSet::new(), tasks: JoinSet::new() }
    }

    /// Starts deleting the data of keyspaces that are no longer in the catalog.
    pub(crate) fn on_catalog(&mut self, catalog: &Catalog) {
        if catalog.version() == self.version {
            return;
        }
        self.version = catalog.version();
        let allocated = (1..catalog.next_id()).map(KeyspaceId);
        let missing = allocated.filter(|id| catalog.by_id(*id).is_none());
        let dropped: Vec<KeyspaceId> = missing.filter(|id| self.gone.insert(*id)).collect();
        if dropped.is_empty() {
            return;
        }
        self.tasks.spawn(remove_twice(Arc::clone(&self.engine), dropped.into(), SECOND_PASS_DELAY));
    }
}

async fn remove_twice(engine: Arc<dyn Engine>, dropped: Arc<[KeyspaceId]>, again: Duration) {
    for pause in [Duration::ZERO, again] {
        tokio::time::sleep(pause).await;
        let (engine, dropped) = (Arc::clone(&engine), Arc::clone(&dropped));
        // This fails only on a panic, which has already been reported.
        let _ = tokio::task::spawn_blocking(move || remove(&*engine, &dropped)).await;
    }
}

fn remove(engine: &dyn Engine, dropped: &[KeyspaceId]) {
    for keyspace in dropped {
        match engine.drop_keyspace(*keyspace) {
            Ok(true) => tracing::info!(id = keyspace.0, "removed the data of a dropped keyspace"),
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(
                    id = keyspace.0,
                    "cannot remove the data of a dropped keyspace: {error}; it is hidden, and \
                     removed when this node is next started"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_node::{
        ActorId, CatalogChange, LogSeq, Mode, Record, Secret, ShardIndex, StoredKey,
    };
    use kvorum_ring::PartitionId;
    use kvorum_vclock::{Dot, Timestamp};

    use super::*;
    use crate::engine::{Batch, MemoryEngine};

    fn key(keyspace: KeyspaceId) -> StoredKey {
        StoredKey::new(keyspace, PartitionId(1), b"key")
    }

    fn store(engine: &dyn Engine, keyspace: KeyspaceId) {
        let record = Record::lww(
            Dot { time: Timestamp::from_bits(1), actor: ActorId(1) },
            Some(b"value"),
            None,
        );
        engine.submit(Batch {
            shard: ShardIndex(0),
            seq: LogSeq(1),
            changes: vec![(key(keyspace), Some(record))],
        });
    }

    async fn until_gone(engine: &dyn Engine, keyspace: KeyspaceId) {
        let gone = async {
            while engine.get(&key(keyspace)).unwrap().is_some() {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), gone).await.expect("the data is removed");
    }

    fn catalog() -> Catalog {
        let founded = Catalog::found(Secret([1; 32]));
        let create = |name: &str| CatalogChange::Create {
            name: name.into(),
            mode: Mode::Lww,
            settings: Default::default(),
        };
        founded.changed(&create("first")).unwrap().0.changed(&create("second")).unwrap().0
    }

    #[tokio::test]
    async fn dropped_keyspaces_are_deleted_even_after_a_restart() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let [default, first, second] = [1, 2, 3].map(KeyspaceId);
        for keyspace in [default, first, second] {
            store(&*engine, keyspace);
        }
        let mut before = DroppedData::new(Arc::clone(&engine));
        before.on_catalog(&Catalog::default());
        before.on_catalog(&catalog());
        let dropped = catalog().changed(&CatalogChange::Drop { name: "first".into() }).unwrap().0;
        before.on_catalog(&dropped);
        until_gone(&*engine, first).await;
        // The process crashes and leaves data behind.
        store(&*engine, first);
        let mut after = DroppedData::new(Arc::clone(&engine));
        after.on_catalog(&dropped);
        until_gone(&*engine, first).await;
        assert!(
            [default, second].iter().all(|keyspace| engine.get(&key(*keyspace)).unwrap().is_some())
        );
    }

    #[tokio::test]
    async fn late_writes_are_deleted_too() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let keyspace = KeyspaceId(2);
        store(&*engine, keyspace);
        let removal = tokio::spawn(remove_twice(
            Arc::clone(&engine),
            [keyspace].into(),
            Duration::from_secs(1),
        ));
        until_gone(&*engine, keyspace).await;
        store(&*engine, keyspace);
        removal.await.unwrap();
        assert_eq!(engine.get(&key(keyspace)), Ok(None));
    }
}
