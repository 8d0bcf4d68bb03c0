//! Deletes the data of dropped and truncated keyspaces from the store, on a blocking thread.
//!
//! The catalog determines all retired storage ids, so no state is needed: after a crash, the next
//! start finds the same ids and repeats the deletion, which is cheap if no data is left. Each pass
//! covers all of them, so changes that arrive during a pass share the next one.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::{Catalog, ConversionPhase};
use kvorum_record::KeyRange;
use tokio::sync::watch;
use tokio::task::JoinSet;

use kvorum_engine::Engine;

/// The delay before a second deletion pass. By then, writes that were in flight during the change
/// have left the shards' logs. Anything later stays hidden, and is deleted by the next pass.
const SECOND_PASS_DELAY: Duration = Duration::from_secs(10);

/// Ranges of retired storage ids.
type Retired = Vec<RangeInclusive<u32>>;

/// Follows the catalog, and owns the task that deletes the data.
pub(crate) struct DroppedData {
    engine: Arc<dyn Engine>,
    /// The version of the last catalog that was checked.
    version: u64,
    retired: watch::Sender<Retired>,
    /// Aborted on drop, which releases the store. The next start finishes its work.
    task: JoinSet<()>,
}

impl DroppedData {
    pub(crate) fn new(engine: Arc<dyn Engine>) -> Self {
        Self { engine, version: 0, retired: watch::Sender::default(), task: JoinSet::new() }
    }

    /// Starts deleting the data under the storage ids that the catalog has retired.
    pub(crate) fn on_catalog(&mut self, catalog: &Catalog) {
        // A shard may still serve reads from a conversion's old id, until all have switched.
        let phase = catalog.conversion().map(|running| running.phase);
        if catalog.version() == self.version || phase == Some(ConversionPhase::Switching) {
            return;
        }
        self.version = catalog.version();
        let retired = catalog.retired_ids();
        if retired == *self.retired.borrow() {
            return;
        }
        self.retired.send_replace(retired);
        if self.task.is_empty() {
            let (engine, retired) = (Arc::clone(&self.engine), self.retired.subscribe());
            self.task.spawn(follow(engine, retired, SECOND_PASS_DELAY));
        }
    }
}

/// Runs a pass after each change, and another once there has been no change for `again`.
async fn follow(engine: Arc<dyn Engine>, mut retired: watch::Receiver<Retired>, again: Duration) {
    let (mut is_second_pass, mut has_logged) = (false, false);
    loop {
        let ranges: Vec<KeyRange> =
            retired.borrow_and_update().iter().cloned().map(KeyRange::of_storage_ids).collect();
        let engine = Arc::clone(&engine);
        let removed = tokio::task::spawn_blocking(move || engine.drop_ranges(&ranges)).await;
        // This fails only on a panic, which has already been reported.
        let removed = removed.unwrap_or(Ok(false));
        match &removed {
            // Once per series, because some applications truncate many times per second.
            Ok(true) if !std::mem::replace(&mut has_logged, true) => {
                tracing::info!("removed the data of a dropped keyspace, or of a truncated one");
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(
                "cannot remove the data of a dropped or truncated keyspace: {error}; it is hidden, \
                 and the removal will be retried"
            ),
        }
        let is_done = is_second_pass && removed.is_ok();
        has_logged &= !is_done;
        is_second_pass = tokio::select! {
            changed = retired.changed() => if changed.is_ok() { false } else { return },
            () = tokio::time::sleep(again), if !is_done => true,
        };
    }
}

#[cfg(test)]
mod tests {
    use kvorum_cluster::{KeyspaceChange, Mode};
    use kvorum_node::LogSeq;
    use kvorum_record::{ActorId, KeyspaceId, Record, Secret, ShardIndex, StoredKey};
    use kvorum_ring::{PartitionId, Placement};
    use kvorum_vclock::{Dot, Timestamp};

    use super::*;
    use kvorum_engine::{Batch, MemoryEngine};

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
        let create = |name: &str| KeyspaceChange::create(name, Mode::Lww, Placement::Key);
        founded.apply(&create("first")).unwrap().0.apply(&create("second")).unwrap().0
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
        let dropped = catalog().apply(&KeyspaceChange::Drop { name: "first".into() }).unwrap().0;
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
        let (_retired, changes) = watch::channel(vec![RangeInclusive::new(2, 2)]);
        tokio::spawn(follow(Arc::clone(&engine), changes, Duration::from_secs(1)));
        until_gone(&*engine, keyspace).await;
        store(&*engine, keyspace);
        until_gone(&*engine, keyspace).await;
    }

    #[tokio::test]
    async fn truncations_share_one_task_and_spare_live_and_newer_ids() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let truncate = |catalog: &Catalog, name: &str| {
            catalog.apply(&KeyspaceChange::Truncate { names: vec![name.into()] }).unwrap().0
        };
        let (mut dropped, mut catalog) = (DroppedData::new(Arc::clone(&engine)), catalog());
        let mut retired = Vec::new();
        for name in ["first", "second"].into_iter().chain(["default"; 100]) {
            let id = catalog.storage_id(catalog.by_name(name).unwrap().id).unwrap();
            store(&*engine, id);
            retired.push(id);
            catalog = truncate(&catalog, name);
            dropped.on_catalog(&catalog);
        }
        let newer = truncate(&catalog, "default").storage_id(KeyspaceId(1));
        let kept: Vec<_> =
            catalog.storage_ids().chain(newer).chain([0, 4].map(KeyspaceId)).collect();
        kept.iter().for_each(|id| store(&*engine, *id));
        for id in retired {
            until_gone(&*engine, id).await;
        }
        assert!(kept.iter().all(|id| engine.get(&key(*id)).unwrap().is_some()));
        assert_eq!((dropped.task.len(), dropped.retired.borrow().len()), (1, 2));
    }
}
