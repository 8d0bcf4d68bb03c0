//! Handles corrupt tables. If other nodes have the same data, this node continues without the
//! table:
//!
//! It first records in `identity.toml` that it is recovering and which table is corrupt. The run
//! then ends, and the next one sets the table aside and resyncs. Until then the table stays in
//! place, so that no older value becomes visible. If no other node has the data, the table is kept.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use kvorum_node::{Layout, NodeId};
use kvorum_ring::PartitionId;
use tokio::sync::watch;

use crate::engine::Damage;
use crate::storage::data_dir::{DataDir, DataDirError};
use crate::storage::data_loss;
use crate::storage::store_failure::Pauses;

/// The retry interval when the identity cannot be saved, or no other node has the data yet.
const RETRY: Duration = Duration::from_secs(10);

/// The corruption that this process has found, across all runs of its node.
#[derive(Debug, Default)]
pub(crate) struct Damages {
    /// Corrupt tables that are still in the store, by name.
    found: watch::Sender<BTreeMap<String, Found>>,
    count: AtomicU64,
    pauses: Mutex<Pauses>,
}

#[derive(Debug)]
struct Found {
    what: String,
    /// Whether other nodes had the data when this was last logged.
    told: Option<bool>,
}

impl Damages {
    /// Records corruption. Only the first report for each table counts.
    pub(crate) fn note(&self, damage: &Damage) {
        let Some(table) = &damage.table else { return };
        self.found.send_if_modified(|found| {
            let is_new = !found.contains_key(table);
            if is_new {
                self.count.fetch_add(1, Ordering::Relaxed);
                let what = damage.what.clone();
                found.insert(table.clone(), Found { what, told: None });
            }
            is_new
        });
    }

    /// Number of corrupt tables found.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Completes when the run should end, so that corrupt tables can be set aside.
    pub(crate) async fn to_set_aside(&self, data_dir: &DataDir) {
        let mut found = self.found.subscribe();
        loop {
            found.mark_unchanged();
            match self.mark(data_dir) {
                Ok(heals) => {
                    self.tell(heals);
                    if heals {
                        break;
                    }
                    // Other nodes may get the data later.
                    let _ = tokio::time::timeout(RETRY, found.changed()).await;
                }
                Err(error) => {
                    tracing::error!("a table is corrupt, and that cannot be recorded: {error}");
                    tokio::time::sleep(RETRY).await;
                }
            }
        }
        if self.count() > 1 {
            let pause = self.pauses.lock().unwrap_or_else(PoisonError::into_inner).next();
            tracing::warn!(
                "tables are repeatedly found corrupt: continuing without them in {pause:?}"
            );
            tokio::time::sleep(pause).await;
        }
        // Include tables found in the meantime. If that fails, they are detected again later.
        let _ = self.mark(data_dir);
    }

    /// After a failure to open the store: marks newly found corrupt tables to be set aside, and
    /// returns whether opening should be retried.
    pub(crate) fn is_why_it_did_not_open(&self, data_dir: &DataDir) -> bool {
        let is_new = self.found.borrow().values().any(|found| found.told.is_none());
        let heals = is_new && self.mark(data_dir).unwrap_or(false);
        if heals {
            self.tell(true);
        }
        heals
    }

    /// Records that the store was opened without these tables.
    pub(crate) fn are_set_aside(&self, tables: &[String]) {
        self.found.send_modify(|found| found.retain(|table, _| !tables.contains(table)));
    }

    /// Records the corrupt tables in the identity if they can be set aside, and returns whether it
    /// did.
    fn mark(&self, data_dir: &DataDir) -> Result<bool, DataDirError> {
        let tables: Vec<String> = self.found.borrow().keys().cloned().collect();
        if tables.is_empty() {
            return Ok(false);
        }
        let layout = data_dir.state()?.cluster.and_then(|cluster| cluster.layout.clone());
        let identity = data_dir.identity()?;
        let heals = layout
            .zip(identity)
            .is_some_and(|(layout, identity)| others_hold_the_same(&layout, identity.node()));
        if heals {
            data_dir.change_identity(|identity| data_loss::tables_are_damaged(identity, tables))?;
        }
        Ok(heals)
    }

    /// Logs each corrupt table once, with the consequence.
    fn tell(&self, heals: bool) {
        let comes_of_it = if heals {
            "the table is set aside, and its data is resynced from the other replicas; check the \
             disk if this happens again"
        } else {
            "no other node holds this data, so the table is kept and its corrupt part cannot be \
             read; stop the node and restore its data directory from a backup; without one, `kvctl \
             get` still reads all other keys"
        };
        self.found.send_if_modified(|found| {
            for it in found.values_mut().filter(|it| it.told != Some(heals)) {
                it.told = Some(heals);
                tracing::error!("{}: {comes_of_it}", it.what);
            }
            false
        });
    }
}

/// Whether each of this node's partitions has another complete replica.
fn others_hold_the_same(layout: &Layout, me: NodeId) -> bool {
    let Some(index) = layout.index_of(me) else { return false };
    let mut rows = layout.table().rows();
    let is_held = |(partition, replicas): (PartitionId, &[u16])| {
        let row = layout.row(partition);
        let is_whole = |place| !row.silent.contains(place) && !row.joining.contains(place);
        let stays = |other: u16| {
            let member = layout.members().get(usize::from(other));
            other != index && member.is_some_and(|member| !layout.is_removed(member.id))
        };
        let mut others = (0..).zip(replicas).filter(|(_, other)| stays(**other));
        !replicas.contains(&index) || others.any(|(place, _)| is_whole(place))
    };
    layout.share(me) > 0 && rows.all(is_held)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use kvorum_node::control::SavedState;

    use super::*;
    use crate::codec::cluster::tests::cluster;

    /// The data directory of node 1, in a cluster with this replication factor.
    fn data_dir(place: &tempfile::TempDir, replicas: u8) -> DataDir {
        let data_dir = DataDir::open(place.path()).unwrap();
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
    async fn what_others_hold_is_set_aside_once_the_identity_says_so_and_never_in_a_tight_loop() {
        let place = tempfile::tempdir().unwrap();
        let (data_dir, damages) = (data_dir(&place, 2), Damages::default());
        let begun = std::time::Instant::now();
        for (number, seconds) in [(1, 0), (2, 1)] {
            let table = format!("{number:06}.table");
            (0..3).for_each(|_| damages.note(&damage(&table)));
            damages.to_set_aside(&data_dir).await;
            assert!(begun.elapsed().as_secs() >= seconds);
            let identity = data_dir.identity().unwrap().unwrap();
            assert_eq!(identity.in_doubt.as_deref(), Some("a table of its store was corrupt"));
            assert_eq!(identity.damaged, std::slice::from_ref(&table));
            data_dir.change_identity(|identity| identity.damaged.clear()).unwrap();
            damages.are_set_aside(&[table]);
            assert_eq!(damages.count(), number);
        }
    }

    #[tokio::test]
    async fn what_nobody_else_holds_stays() {
        let place = tempfile::tempdir().unwrap();
        let (data_dir, damages) = (data_dir(&place, 1), Damages::default());
        damages.note(&damage("000001.table"));
        assert!(!damages.is_why_it_did_not_open(&data_dir));
        let waited =
            tokio::time::timeout(Duration::from_millis(50), damages.to_set_aside(&data_dir));
        assert!(waited.await.is_err());
        let identity = data_dir.identity().unwrap().unwrap();
        assert_eq!((identity.in_doubt, identity.damaged.len()), (None, 0));
        assert_eq!(damages.count(), 1);
    }

    #[test]
    fn who_is_given_up_or_may_lack_something_holds_nothing_to_rely_on() {
        use kvorum_node::{LayoutChange, RowVersion};

        let layout = cluster(2).layout.clone().unwrap();
        let (me, now) = (NodeId(1), RowVersion(99));
        assert!(others_hold_the_same(&layout, me));
        let others = || layout.members().iter().map(|member| member.id).filter(|id| *id != me);
        let lost = others().fold((*layout).clone(), |layout, id| layout.with_lost(id, now));
        assert!(!others_hold_the_same(&lost, me));
        let node = others().next().unwrap();
        let removed = layout.changed(&LayoutChange::Remove { node, is_forced: true }, now).unwrap();
        assert!(!others_hold_the_same(&removed, me));
    }

    #[test]
    fn a_store_that_does_not_open_for_the_same_damage_again_is_given_up() {
        let place = tempfile::tempdir().unwrap();
        let (data_dir, damages) = (data_dir(&place, 2), Damages::default());
        assert!(!damages.is_why_it_did_not_open(&data_dir), "no table is corrupt");
        damages.note(&damage("000001.table"));
        assert!(damages.is_why_it_did_not_open(&data_dir));
        damages.note(&damage("000001.table"));
        assert!(!damages.is_why_it_did_not_open(&data_dir));
    }
}
