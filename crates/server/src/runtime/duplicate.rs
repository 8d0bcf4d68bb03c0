//! Persists that this node was started with the name of a live member, so that it does not take
//! over that member's id after a restart of its own. The marker is a file of its own because older
//! versions reject unknown fields in `identity.toml`.

use std::time::Duration;

use kvorum_record::NodeId;
use tokio::sync::watch;

use crate::runtime::control_loop::Snapshot;
use crate::storage::data_dir::Run;

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Writes the marker whenever the node finds that it duplicates a member other than `saved`.
pub(crate) async fn record(
    mut snapshots: watch::Receiver<Snapshot>,
    saves: Run,
    mut saved: Option<NodeId>,
) {
    loop {
        let is_new = |it: &Snapshot| it.duplicate_of.is_some() && it.duplicate_of != saved;
        let found = snapshots.wait_for(is_new).await.map(|it| it.duplicate_of);
        let Ok(Some(member)) = found else { return };
        let saves = saves.clone();
        match tokio::task::spawn_blocking(move || saves.save_duplicate_of(member)).await {
            Ok(Ok(())) => saved = Some(member),
            Ok(Err(error)) => {
                tracing::error!(
                    "cannot record that this node has a duplicate name: {error}; check the data \
                     directory, and do not restart this node with the same --name"
                );
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(_) => return,
        }
    }
}
