//! Keeps the estimated sizes of the keyspaces up to date. An estimate may read from disk, so
//! scrapes and statistics use the latest one.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kvorum_node::Catalog;
use tokio::sync::watch;

use crate::engine::Engine;
use crate::runtime::control_loop::Snapshot;
use crate::runtime::usage::Usage;

const INTERVAL: Duration = Duration::from_secs(5);

/// Measures at intervals, and when the catalog changes. Runs until the task is aborted.
pub(crate) async fn measure(
    engine: Weak<dyn Engine>,
    mut snapshot: watch::Receiver<Snapshot>,
    usage: Arc<Usage>,
) {
    while let Some(engine) = engine.upgrade() {
        let catalog = Arc::clone(&snapshot.borrow().view.catalog);
        let version = catalog.version();
        let sizes = tokio::task::spawn_blocking(move || sizes(&*engine, &catalog)).await;
        usage.set_keyspace_bytes(sizes.ok().flatten());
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
