//! Finds the shard threads that are busy, and gossips that.

use std::sync::Arc;
use std::time::Duration;

use kvorum_control::ControlInput;
use kvorum_frontend::lock;
use kvorum_record::ShardIndex;
use kvorum_split::BUSY_THREADS_LABEL;
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::api::admin::NodeHandle;

/// A thread is busy if it has had work for over half of this time.
const INTERVAL: Duration = Duration::from_secs(10);

/// Runs on each shard thread.
pub(crate) async fn watch_thread(node: Arc<NodeHandle>, index: ShardIndex) {
    let index = usize::from(index.0);
    let worked = || Handle::current().metrics().worker_total_busy_duration(0);
    lock(&node.busy_threads).set(index, false);
    loop {
        let before = worked();
        sleep(INTERVAL).await;
        let view = node.view();
        let has_ranges = view
            .catalog
            .keyspaces()
            .iter()
            .any(|keyspace| view.catalog.ranges(keyspace.id).is_some());
        let is_busy = has_ranges && worked().saturating_sub(before) > INTERVAL / 2;
        let changed = lock(&node.busy_threads).set(index, is_busy);
        if let Some(label) = changed {
            let _ = node.control.send(ControlInput::Label(BUSY_THREADS_LABEL, label).into()).await;
        }
    }
}
