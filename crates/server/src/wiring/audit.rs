//! Opens the audit log, and runs the tasks around the API's observer.

use std::path::Path;
use std::sync::Arc;

use tokio::sync::watch;

use super::server::ServerError;
use crate::api::{AuditLog, Gate};
use crate::host::clock::Clock;
use crate::host::reload::{Reload, Reloads};
use crate::runtime::control_loop::Snapshot;

pub(super) fn open(path: &Path, node: &str, clock: Clock) -> Result<Arc<AuditLog>, ServerError> {
    let log = AuditLog::open(path, node, clock);
    log.map(Arc::new).map_err(|source| ServerError::AuditLog { path: path.to_owned(), source })
}

/// Subscribes at once, so that no signal is missed before the task first runs.
pub(super) fn reopen_on_hangup(log: Arc<AuditLog>) -> impl Future<Output = ()> {
    let mut reloads = Reloads::subscribe();
    async move {
        loop {
            if reloads.next().await == Reload::Hangup {
                log.reopen();
            }
        }
    }
}

/// Logs the exposure warning, if it applies, once the node has published what it knows of the
/// cluster.
pub(super) async fn warn_if_exposed(gate: Arc<Gate>, mut snapshots: watch::Receiver<Snapshot>) {
    if let Ok(snapshot) = snapshots.wait_for(|it| it.view.layout.is_some() || it.serving).await
        && let Some(warning) = gate.observer().exposure(snapshot.view.catalog.security())
    {
        tracing::warn!("{warning}");
    }
}
