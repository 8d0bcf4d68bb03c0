//! Keeps the estimated sizes of the keyspaces up to date. An estimate may read from disk, so
//! scrapes and statistics use the latest one. It also announces the largest partitions.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use kvorum_cluster::Catalog;
use kvorum_control::{ControlInput, UsageUnit};
use tokio::sync::{mpsc, watch};

use crate::runtime::control_loop::{ControlEvent, Snapshot};
use crate::runtime::usage::Usage;
use crate::storage::sizes::partition_usage;
use kvorum_engine::Engine;

const INTERVAL: Duration = Duration::from_secs(5);

/// Measures at intervals unless the store is unchanged, and when the catalog changes.
/// Runs until the task is aborted.
pub(crate) async fn measure(
    engine: Weak<dyn Engine>,
    mut snapshot: watch::Receiver<Snapshot>,
    usage: Arc<Usage>,
    control: mpsc::Sender<ControlEvent>,
) {
    let mut announced_at: Option<Instant> = None;
    let mut measured_for = None;
    while let Some(engine) = engine.upgrade() {
        let view = Arc::clone(&snapshot.borrow().view);
        let version = view.catalog.version();
        let is_due = announced_at.is_none_or(|at| at.elapsed() >= INTERVAL);
        let epoch = view.layout.as_ref().map(|layout| layout.epoch());
        let state =
            engine.sequence().map(|sequence| (sequence, engine.size_bytes(), version, epoch));
        if state.is_none() || state != measured_for {
            let measured = tokio::task::spawn_blocking(move || {
                let keyspaces = sizes(&*engine, &view.catalog);
                let due = keyspaces.as_ref().filter(|_| is_due);
                (due.and_then(|keyspaces| partition_usage(&*engine, &view, keyspaces)), keyspaces)
            });
            let (partitions, keyspaces) = measured.await.unwrap_or_default();
            usage.set_keyspace_bytes(keyspaces);
            if let Some(partitions) = partitions {
                announced_at = Some(Instant::now());
                measured_for = state;
                drop(control.send(ControlInput::Usage(UsageUnit::Bytes, partitions).into()).await);
            }
        } else {
            drop(engine);
        }
        let changed = snapshot.wait_for(|it| it.view.catalog.version() != version);
        if let Ok(Err(_)) = tokio::time::timeout(INTERVAL, changed).await {
            return;
        }
    }
}

fn sizes(engine: &dyn Engine, catalog: &Catalog) -> Option<BTreeMap<String, u64>> {
    let keyspaces = catalog.keyspaces().iter();
    let ids: Vec<_> =
        keyspaces.clone().map(|it| catalog.storage_id(it.id)).collect::<Option<_>>()?;
    Some(keyspaces.map(|it| it.name.to_string()).zip(engine.keyspace_bytes(&ids)?).collect())
}
