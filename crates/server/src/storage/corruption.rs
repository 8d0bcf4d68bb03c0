//! Handles corrupt tables. The node lists them in `identity.toml`, and ends its run. The next run
//! keeps their intact blocks, and records the partitions of the others (`lost_keys.rs`). Until then
//! a table stays in place, so that no older value becomes visible.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use kvorum_cluster::{Cluster, Layout, SAFE_DEFAULTS_PROTOCOL};
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;
use tokio::sync::watch;

use crate::storage::data_dir::{DataDir, DataDirError};
use crate::storage::data_loss;
use crate::storage::store_failure::ReopenBackoff;
use kvorum_engine::Damage;

/// The retry interval when the identity cannot be saved, or a table cannot be set aside yet.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The corruption that this process has found, across all runs of its node.
#[derive(Debug, Default)]
pub(crate) struct CorruptTables {
    /// Corrupt tables that are still in the store, by name.
    found: watch::Sender<BTreeMap<String, CorruptTable>>,
    count: AtomicU64,
    backoff: Mutex<ReopenBackoff>,
}

#[derive(Debug)]
struct CorruptTable {
    what: String,
    /// Whether the table could be set aside when this was last logged.
    logged: Option<bool>,
}

impl CorruptTables {
    /// Records corruption. Only the first report for each table counts.
    pub(crate) fn note(&self, damage: &Damage) {
        let Some(table) = &damage.table else { return };
        self.found.send_if_modified(|found| {
            let is_new = !found.contains_key(table);
            if is_new {
                self.count.fetch_add(1, Ordering::Relaxed);
                let what = damage.what.clone();
                found.insert(table.clone(), CorruptTable { what, logged: None });
            }
            is_new
        });
    }

    /// Number of corrupt tables found.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Whether a corrupt table is still in the store.
    pub(crate) fn is_any_in_store(&self) -> bool {
        !self.found.borrow().is_empty()
    }

    /// Completes when the run should end, so that corrupt tables can be set aside.
    pub(crate) async fn wait_to_set_aside(&self, data_dir: &DataDir) {
        let mut found = self.found.subscribe();
        loop {
            found.mark_unchanged();
            match self.mark(data_dir, can_set_aside) {
                Ok(is_marked) => {
                    self.log(is_marked);
                    if is_marked {
                        break;
                    }
                    // Other nodes may get the data later, or the cluster may finish its upgrade.
                    let _ = tokio::time::timeout(RETRY_INTERVAL, found.changed()).await;
                }
                Err(error) => {
                    tracing::error!("a table is corrupt, and that cannot be recorded: {error}");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
        }
        if self.count() > 1 {
            let pause = self.backoff.lock().unwrap_or_else(PoisonError::into_inner).next();
            tracing::warn!(
                "tables are repeatedly found corrupt: continuing without them in {pause:?}"
            );
            tokio::time::sleep(pause).await;
        }
        // Include tables found in the meantime. If that fails, they are detected again later.
        let _ = self.mark(data_dir, can_set_aside);
    }

    /// After a failure to open the store: marks newly found corrupt tables to be set aside, and
    /// returns whether opening should be retried. Such a table is missing, and may only be
    /// misplaced, so the last copy of a partition is not given up for it.
    pub(crate) fn mark_after_failed_open(&self, data_dir: &DataDir) -> bool {
        let is_new = self.found.borrow().values().any(|found| found.logged.is_none());
        let can_resync = is_new && self.mark(data_dir, is_replicated).unwrap_or(false);
        if can_resync {
            self.log(true);
        }
        can_resync
    }

    /// Records that the store was opened without these tables.
    pub(crate) fn on_set_aside(&self, tables: &[String]) {
        self.found.send_modify(|found| found.retain(|table, _| !tables.contains(table)));
    }

    /// Records the corrupt tables in the identity if `allows` holds for this node, and returns
    /// whether it did.
    fn mark(
        &self,
        data_dir: &DataDir,
        allows: fn(&Cluster, NodeId) -> bool,
    ) -> Result<bool, DataDirError> {
        let tables: Vec<String> = self.found.borrow().keys().cloned().collect();
        if tables.is_empty() {
            return Ok(false);
        }
        let cluster = data_dir.state()?.cluster;
        let identity = data_dir.identity()?;
        let is_allowed = cluster
            .zip(identity)
            .is_some_and(|(cluster, identity)| allows(&cluster, identity.node()));
        if is_allowed {
            data_dir
                .change_identity(|identity| data_loss::record_corrupt_tables(identity, tables))?;
        }
        Ok(is_allowed)
    }

    /// Logs each corrupt table once, with the consequence.
    fn log(&self, is_set_aside: bool) {
        let consequence = if is_set_aside {
            "the table is set aside; its intact blocks are kept, and the keys of the others are \
             resynced if another replica has them; see `kvctl health`, and check the disk"
        } else {
            "no other node holds this data, so the table is kept and its corrupt part cannot be \
             read; load a backup into a new cluster with `kvctl restore`; without one, `kvctl \
             get` still reads all other keys"
        };
        self.found.send_if_modified(|found| {
            for it in found.values_mut().filter(|it| it.logged != Some(is_set_aside)) {
                it.logged = Some(is_set_aside);
                tracing::error!("{}: {consequence}", it.what);
            }
            false
        });
    }
}

/// Whether the node can go on without the corrupt blocks. Before the switch, the layout cannot say
/// that a partition's last copy lacks keys, so its reads would not find them instead of failing.
fn can_set_aside(cluster: &Cluster, me: NodeId) -> bool {
    cluster.layout.is_some() && cluster.protocol >= SAFE_DEFAULTS_PROTOCOL
        || is_replicated(cluster, me)
}

fn is_replicated(cluster: &Cluster, me: NodeId) -> bool {
    cluster.layout.as_ref().is_some_and(|layout| has_other_replicas(layout, me))
}

/// Whether each of this node's partitions has another complete replica.
fn has_other_replicas(layout: &Layout, me: NodeId) -> bool {
    let Some(index) = layout.index_of(me) else { return false };
    let mut rows = layout.table().rows();
    let is_held = |(partition, replicas): (PartitionId, &[u16])| {
        let row = layout.row(partition);
        let is_complete = |slot| !row.silent.contains(slot) && !row.joining.contains(slot);
        let stays = |other: u16| {
            let member = layout.members().get(usize::from(other));
            other != index && member.is_some_and(|member| !layout.is_removed(member.id))
        };
        let mut others = (0..).zip(replicas).filter(|(_, other)| stays(**other));
        !replicas.contains(&index) || others.any(|(slot, _)| is_complete(slot))
    };
    layout.share(me) > 0 && rows.all(is_held)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvorum_control::SavedState;

    use super::*;
    use crate::codec::cluster::tests::cluster;

    /// The data directory of node 1, in a cluster with this replication factor.
    fn data_dir(slot: &tempfile::TempDir, replicas: u8) -> DataDir {
        let data_dir = DataDir::open(slot.path()).unwrap();
        let identity = DataDir::new_identity(NodeId(1), "lsm".to_owned());
        data_dir.save_identity(&identity).unwrap();
        let cluster = Some(Arc::new(cluster(replicas)));
        let state = SavedState { cluster, ..SavedState::default() };
        data_dir.save_state(&state).unwrap();
        data_dir
    }

    fn damage(table: &str) -> Damage {
        Damage { table: Some(table.to_owned()), what: format!("{table} is corrupt at byte 7") }
    }

    #[tokio::test]
    async fn replicated_tables_are_recorded_and_set_aside_with_backoff() {
        let slot = tempfile::tempdir().unwrap();
        let (data_dir, corrupt_tables) = (data_dir(&slot, 2), CorruptTables::default());
        let started = std::time::Instant::now();
        for (number, seconds) in [(1, 0), (2, 1)] {
            let table = format!("{number:06}.table");
            (0..3).for_each(|_| corrupt_tables.note(&damage(&table)));
            corrupt_tables.wait_to_set_aside(&data_dir).await;
            assert!(started.elapsed().as_secs() >= seconds);
            let identity = data_dir.identity().unwrap().unwrap();
            assert_eq!(identity.in_doubt, None, "only the next start knows what is lost");
            assert_eq!(identity.damaged, std::slice::from_ref(&table));
            data_dir.change_identity(|identity| identity.damaged.clear()).unwrap();
            corrupt_tables.on_set_aside(&[table]);
            assert_eq!(corrupt_tables.count(), number);
        }
    }

    #[tokio::test]
    async fn a_table_without_other_replicas_is_kept_until_the_switch() {
        let slot = tempfile::tempdir().unwrap();
        let (data_dir, corrupt_tables) = (data_dir(&slot, 1), CorruptTables::default());
        corrupt_tables.note(&damage("000001.table"));
        assert!(!corrupt_tables.mark_after_failed_open(&data_dir));
        let waited = tokio::time::timeout(
            Duration::from_millis(50),
            corrupt_tables.wait_to_set_aside(&data_dir),
        );
        assert!(waited.await.is_err());
        let identity = data_dir.identity().unwrap().unwrap();
        assert_eq!((identity.in_doubt, identity.damaged.len()), (None, 0));
        assert_eq!(corrupt_tables.count(), 1);

        let cluster = Some(Arc::new(Cluster { protocol: SAFE_DEFAULTS_PROTOCOL, ..cluster(1) }));
        data_dir.save_state(&SavedState { cluster, ..SavedState::default() }).unwrap();
        corrupt_tables.note(&damage("000002.table"));
        assert!(!corrupt_tables.mark_after_failed_open(&data_dir), "the file may be misplaced");
        corrupt_tables.wait_to_set_aside(&data_dir).await;
        assert_eq!(data_dir.identity().unwrap().unwrap().damaged.len(), 2);
    }

    #[test]
    fn removed_and_recovering_replicas_do_not_count() {
        use kvorum_cluster::LayoutChange;
        use kvorum_record::RowVersion;

        let layout = cluster(2).layout.clone().unwrap();
        let (me, now) = (NodeId(1), RowVersion(99));
        assert!(has_other_replicas(&layout, me));
        let others = || layout.members().iter().map(|member| member.id).filter(|id| *id != me);
        let lost = others().fold((*layout).clone(), |layout, id| layout.with_lost(id, now));
        assert!(!has_other_replicas(&lost, me));
        let node = others().next().unwrap();
        let removed = layout.changed(&LayoutChange::Remove { node, is_forced: true }, now).unwrap();
        assert!(!has_other_replicas(&removed, me));
    }

    #[test]
    fn opening_is_retried_only_once_per_corrupt_table() {
        let slot = tempfile::tempdir().unwrap();
        let (data_dir, corrupt_tables) = (data_dir(&slot, 2), CorruptTables::default());
        assert!(!corrupt_tables.mark_after_failed_open(&data_dir), "no table is corrupt");
        corrupt_tables.note(&damage("000001.table"));
        assert!(corrupt_tables.mark_after_failed_open(&data_dir));
        corrupt_tables.note(&damage("000001.table"));
        assert!(!corrupt_tables.mark_after_failed_open(&data_dir));
    }
}
