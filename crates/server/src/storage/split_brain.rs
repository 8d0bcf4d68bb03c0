//! Handles split brain: a node bootstrapped its own cluster while its real cluster was unreachable.
//! It rejoins automatically if it has stored no data.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_control::SavedState;
use kvorum_record::{ClusterId, HINTS_KEYSPACE, KeyRange, StoredKey};
use tokio::sync::watch;

use crate::storage::data_dir::Run;
use kvorum_engine::Engine;

const PAGE_BYTES: u32 = 64 << 10;

/// Discards the node's own cluster and restarts the node if its store is empty. Otherwise logs
/// instructions for the operator. The node already rejects writes.
pub(crate) fn rejoin(
    cluster: ClusterId,
    engine: Arc<dyn Engine>,
    saves: Run,
    restart: watch::Sender<bool>,
) {
    tokio::task::spawn_blocking(move || {
        if is_empty(&*engine) && saves.save_state(&SavedState::default()).is_ok() {
            tracing::warn!(%cluster, "this node belongs to another cluster, and is rejoining it");
            restart.send_replace(true);
            return;
        }
        tracing::error!(
            %cluster,
            "split brain: this node bootstrapped its own cluster while the cluster that it belongs \
             to was unreachable, and has stored data that the other cluster does not have. It now \
             rejects writes. Copy its data with `kvctl export`, stop it, remove its data \
             directory, start it again with --seeds, and import the copy"
        );
    });
}

fn is_empty(engine: &dyn Engine) -> bool {
    let mut rest = KeyRange { start: Bytes::new(), after_start: true, end: None };
    while let Ok(page) = engine.scan(&rest, PAGE_BYTES)
        && page.rows.iter().all(|(key, _)| is_bookkeeping(key))
    {
        let Some((last, _)) = page.rows.last() else { return true };
        rest.start = last.as_bytes().clone();
    }
    false
}

/// A partition's cursors and the store's openings, which a node writes without any request.
fn is_bookkeeping(key: &StoredKey) -> bool {
    key.keyspace() == HINTS_KEYSPACE && matches!(key.key()[..], [5 | 6])
}

#[cfg(test)]
mod tests {
    use kvorum_cluster::DEFAULT_KEYSPACE;
    use kvorum_node::LogSeq;
    use kvorum_record::{Openings, ShardIndex};
    use kvorum_ring::PartitionId;

    use super::*;
    use kvorum_engine::{Batch, MemoryEngine};

    #[test]
    fn hints_and_values_are_data_even_behind_pages_of_cursors() {
        let record = Openings::new(None, 1, 0).record();
        for keyspace in [HINTS_KEYSPACE, DEFAULT_KEYSPACE] {
            let engine = MemoryEngine::default();
            let store = |key| {
                let changes = vec![(key, Some(record.clone()))];
                engine.submit(Batch { shard: ShardIndex(0), seq: LogSeq(1), changes });
            };
            store(Openings::key());
            for partition in (0..4096).map(PartitionId) {
                store(StoredKey::new(HINTS_KEYSPACE, partition, &[5]));
            }
            assert!(is_empty(&engine));
            store(StoredKey::new(keyspace, PartitionId(4095), &[1, 2]));
            assert!(!is_empty(&engine));
        }
    }
}
