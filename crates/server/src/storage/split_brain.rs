//! Handles split brain: a node bootstrapped its own cluster while its real cluster was unreachable.
//! It rejoins automatically if it has stored no data.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_node::control::SavedState;
use kvorum_node::{ClusterId, KeyRange};
use tokio::sync::watch;

use crate::engine::Engine;
use crate::storage::data_dir::Run;

/// Discards the node's own cluster and restarts the node if its store is empty. Otherwise logs
/// instructions for the operator. The node already rejects writes.
pub(crate) fn rejoin(
    cluster: ClusterId,
    engine: Arc<dyn Engine>,
    saves: Run,
    restart: watch::Sender<bool>,
) {
    let everything = KeyRange { start: Bytes::new(), after_start: false, end: None };
    tokio::task::spawn_blocking(move || {
        let is_empty = engine.scan(&everything, 1).is_ok_and(|page| page.rows.is_empty());
        if is_empty && saves.save_state(&SavedState::default()).is_ok() {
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
