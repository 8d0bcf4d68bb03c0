//! Checks and starts the change of a keyspace's replicas, and reports its progress.
//! `kvorum-control` drives it.

use std::time::Duration;

use kvorum_cluster::{CatalogError, Keyspace, KeyspaceChange, OwnReplication};
use kvorum_control::{ChangeError, ChangeErrorKind, ClusterChange, Proposal};
use kvorum_frontend::Right;
use tokio::time::Instant;

use super::copy_duration_ms;
use crate::api::admin::{Action, Admin, AdminError, NodeHandle, layout_of};
use crate::runtime::control_loop::{ControlEvent, RelocationState};

/// A keyspace and the change of its replicas, as of one cluster state.
pub(crate) struct ReplicationReport {
    pub(crate) state: RelocationState,
    pub(crate) keyspace: Keyspace,
    /// The estimated size of one copy, if the request starts a conversion, or would.
    pub(crate) copied_bytes: Option<u64>,
}

impl ReplicationReport {
    /// For how long writes are rejected.
    pub(crate) fn duration_ms(&self) -> u64 {
        self.copied_bytes.map_or(0, copy_duration_ms)
    }
}

impl Admin {
    /// Starts to give a keyspace these replicas.
    pub(crate) async fn replicate_keyspace(
        &self,
        name: &str,
        replication: OwnReplication,
        may_reject_writes: bool,
        timeout: Duration,
    ) -> Result<ReplicationReport, AdminError> {
        let deadline = Instant::now() + timeout;
        let target = replication.factors.to_string();
        let action = action(name).on(&target);
        let change =
            KeyspaceChange::Replicate { name: name.into(), replication, may_reject_writes };
        let proposal =
            Proposal::new(ClusterChange::Keyspace(change.clone()), self.requester(&[action]));
        self.administer(action, async |node| {
            let copied_bytes = node.check_copy(&change).await?;
            let left = deadline.saturating_duration_since(Instant::now());
            let changed = node.propose(proposal, left).await?;
            match node.replication_report(name, copied_bytes).await {
                Ok(report) if report.state.cluster.version.number >= changed.version => Ok(report),
                // Never a rejection, because the change has been made.
                _ => {
                    let message = "this node has not saved the change yet; see `kvctl status`";
                    Err(AdminError::change(ChangeErrorKind::Indeterminate, message))
                }
            }
        })
        .await
    }

    /// The dry run of [`Self::replicate_keyspace`]. Without replicas, it only has the progress.
    pub(crate) async fn plan_replication(
        &self,
        name: &str,
        replication: Option<OwnReplication>,
        timeout: Duration,
    ) -> Result<ReplicationReport, AdminError> {
        let deadline = Instant::now() + timeout / 2;
        let node = self.authorize(action(name))?;
        let mut copied_bytes = None;
        if let Some(replication) = replication {
            let name = name.into();
            let change = KeyspaceChange::Replicate { name, replication, may_reject_writes: true };
            node.ask(|reply| ControlEvent::Check(change.clone(), reply)).await??;
            copied_bytes = node.check_copy(&change).await?;
        }
        let report = node.replication_report(name, copied_bytes).await?;
        if report.state.status.is_none() {
            // A client that sees the end expects every node to know the new replicas.
            node.wait_until_known(report.state.cluster.catalog.version(), deadline).await;
        }
        Ok(report)
    }
}

impl NodeHandle {
    async fn replication_report(
        &self,
        name: &str,
        copied_bytes: Option<u64>,
    ) -> Result<ReplicationReport, AdminError> {
        layout_of(&self.view())?;
        let state = self.ask(|reply| ControlEvent::Relocation(name.into(), reply)).await?;
        let missing = || ChangeError::from(CatalogError::missing(name));
        let state = state.ok_or_else(missing)?;
        let keyspace = state.cluster.catalog.by_name(name).ok_or_else(missing)?.clone();
        Ok(ReplicationReport { state, keyspace, copied_bytes })
    }
}

fn action(name: &str) -> Action<'_> {
    Action::new("keyspace.replicate", Right::Admin).on_keyspace(name)
}
