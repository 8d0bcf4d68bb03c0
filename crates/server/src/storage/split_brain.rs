//! A node that founded a cluster of its own while the one that it belongs to was out of reach. It
//! comes back by itself if it has stored nothing.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_node::control::SavedState;
use kvorum_node::{ClusterId, KeyRange};
use tokio::sync::watch;

use crate::engine::Engine;
use crate::storage::data_dir::Run;

/// Forgets the node's own cluster and starts it anew, or says what to do. The node takes no writes
/// any more.
pub(crate) fn come_back(
    cluster: ClusterId,
    engine: Arc<dyn Engine>,
    saves: Run,
    starts_anew: watch::Sender<bool>,
) {
    let everything = KeyRange { start: Bytes::new(), after_start: false, end: None };
    tokio::task::spawn_blocking(move || {
        let is_empty = engine.scan(&everything, 1).is_ok_and(|page| page.rows.is_empty());
        if is_empty && saves.save_state(&SavedState::default()).is_ok() {
            tracing::warn!(%cluster, "this node belongs to another cluster, and joins that one");
            starts_anew.send_replace(true);
            return;
        }
        tracing::error!(
            %cluster,
            "this node founded a cluster of its own while the one that it belongs to was out of \
             reach, and has stored data that the other one does not have. It takes no more \
             writes. Copy its data with `kvctl export`, stop it, remove its data directory, start \
             it again with --seeds, and import the copy"
        );
    });
}
