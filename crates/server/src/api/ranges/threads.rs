//! Finds the shard threads that are busy, and gossips that.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kvorum_frontend::lock;
use kvorum_node::{ControlInput, NodeId, ShardIndex, View};
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::api::admin::NodeHandle;

/// It has a 1 for each thread that is busy and a 0 for each other, or is empty.
const LABEL: &str = "busy-threads";
/// A thread is busy if it has had work for over half of this time.
const INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct BusyThreads(Mutex<Vec<bool>>);

/// Runs on each shard thread.
pub(crate) async fn watch_thread(node: Arc<NodeHandle>, index: ShardIndex) {
    let index = usize::from(index.0);
    let worked = || Handle::current().metrics().worker_total_busy_duration(0);
    node.busy_threads.set(index, false);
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
        if let Some(label) = node.busy_threads.set(index, is_busy) {
            let _ = node.control.send(ControlInput::Label(LABEL, label).into()).await;
        }
    }
}

/// What a member has gossiped about each of its threads. Empty if none is busy.
pub(super) fn busy_threads(view: &View, member: NodeId) -> Vec<bool> {
    view.label(member, LABEL).unwrap_or_default().bytes().map(|digit| digit == b'1').collect()
}

impl BusyThreads {
    /// Returns the new label, if that has changed.
    fn set(&self, index: usize, is_busy: bool) -> Option<String> {
        let mut threads = lock(&self.0);
        if threads.len() <= index {
            threads.resize(index + 1, false);
        }
        if std::mem::replace(&mut threads[index], is_busy) == is_busy {
            return None;
        }
        if !threads.contains(&true) {
            return Some(String::new());
        }
        Some(threads.iter().map(|is_busy| if *is_busy { '1' } else { '0' }).collect())
    }
}
