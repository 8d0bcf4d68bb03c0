//! Truncation. In a strong keyspace it must be linearizable, so it is complete only once no quorum
//! of its partitions can still serve the old keys.

use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::{KeyspaceChange, View};
use kvorum_control::ChangeErrorKind;
use tokio::time::{Instant, timeout_at};

use super::changes::MAX_TIMEOUT;
use super::{Admin, AdminError, NodeHandle};

impl Admin {
    /// Removes all keys of the keyspaces. Returns the names of the members that have not confirmed.
    pub(crate) async fn truncate_keyspaces(
        &self,
        names: Vec<Arc<str>>,
        timeout: Duration,
    ) -> Result<Vec<String>, AdminError> {
        if names.is_empty() {
            return Err(AdminError::invalid("there is nothing to truncate: name a keyspace"));
        }
        let deadline = Instant::now() + timeout.min(MAX_TIMEOUT);
        let change = KeyspaceChange::Truncate { names: names.clone() };
        let version = self.change_catalog(change, timeout).await?.version;
        self.node.complete_truncation(&names, version, deadline).await
    }
}

impl NodeHandle {
    /// Waits until the truncation in this catalog version is complete. Returns the names of the
    /// members that have not confirmed it.
    pub(super) async fn complete_truncation(
        &self,
        names: &[Arc<str>],
        version: u64,
        deadline: Instant,
    ) -> Result<Vec<String>, AdminError> {
        let mut snapshot = self.snapshot.clone();
        let complete = snapshot.wait_for(|it| is_complete(&it.view, names, version));
        let is_complete = matches!(timeout_at(deadline, complete).await, Ok(Ok(_)));
        if is_complete {
            // Each truncation of a keyspace with ranges restarts the agreement that its writes wait
            // for. So a client that truncates in a loop must let it end.
            let has_ended = snapshot.wait_for(|it| !is_pending(&it.view, names));
            let _ = timeout_at(deadline, has_ended).await;
            return Ok(self.unconfirmed(version));
        }
        let message = format!(
            "the truncation is agreed, but a strong keyspace may still serve its old keys, because \
             too few replicas have confirmed it. It completes by itself once these nodes are \
             reachable: {}",
            self.unconfirmed(version).join(", ")
        );
        Err(AdminError::change(ChangeErrorKind::Indeterminate, message))
    }
}

/// Whether the truncation in this catalog version may be reported as a success.
fn is_complete(view: &View, names: &[Arc<str>], version: u64) -> bool {
    names.iter().all(|name| match view.catalog.by_name(name) {
        Some(keyspace) if !view.catalog.is_strong(keyspace.id) => true,
        Some(keyspace) => view.keyspace_has_catalog(keyspace.id, version),
        // The keyspace was dropped meanwhile, so its partitions are unknown.
        None => view.quorums_have_catalog(version),
    })
}

fn is_pending(view: &View, names: &[Arc<str>]) -> bool {
    let mut keyspaces = names.iter().filter_map(|name| view.catalog.by_name(name));
    keyspaces.any(|keyspace| view.catalog.pending_truncation(keyspace.id).is_some())
}
