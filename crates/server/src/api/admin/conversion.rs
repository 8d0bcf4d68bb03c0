//! Checks, starts and aborts the conversion of a keyspace. `kvorum-node` carries it out.

mod replication;

use std::sync::Arc;
use std::time::Duration;

use bytesize::ByteSize;
use kvorum_cluster::{ChangeId, Cluster, Conversion, Keyspace, KeyspaceChange, Layout};
use kvorum_control::{ChangeError, ChangeErrorKind, ClusterChange, ConversionStatus, Proposal};
use kvorum_engine::Shares;
use kvorum_frontend::Right;
use kvorum_monitor::{MemberStats, NodeGauges};
use kvorum_record::NodeId;
use kvorum_ring::{PartitionId, Placement};
use tokio::time::Instant;

use super::{Action, Admin, AdminError, NodeHandle, layout_of};
use crate::runtime::control_loop::ControlEvent;
use crate::storage::disk_space::{DiskSpace, Reading};

/// The rate that the estimate of a conversion's duration assumes.
const COPY_BYTES_PER_SECOND: u64 = 10 << 20;

/// A keyspace and its conversion, as of one cluster state.
pub(crate) struct ConversionReport {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) keyspace: Keyspace,
    pub(crate) status: Option<ConversionStatus>,
    /// The estimated size of one copy; 0 unless the request starts a conversion, or would.
    pub(crate) bytes: u64,
}

impl ConversionReport {
    /// For how long writes are rejected.
    pub(crate) fn duration_ms(&self) -> u64 {
        copy_duration_ms(self.bytes)
    }
}

/// Even an empty keyspace has to pass through the phases.
fn copy_duration_ms(bytes: u64) -> u64 {
    (1 + bytes.div_ceil(COPY_BYTES_PER_SECOND)) * 1000
}

impl Admin {
    /// Starts a conversion to `goal`. Without one, aborts the keyspace's conversion.
    pub(crate) async fn convert_keyspace(
        &self,
        name: &str,
        goal: Option<Placement>,
        timeout: Duration,
    ) -> Result<ConversionReport, AdminError> {
        let deadline = Instant::now() + timeout;
        let change = change(name, goal);
        let proposal = Proposal::new(ClusterChange::Keyspace(change.clone()), self.requester(&[]));
        self.administer(action(name, goal), async |node| {
            let bytes = node.check_copy(&change).await?.unwrap_or(0);
            let left = deadline.saturating_duration_since(Instant::now());
            let changed = node.propose(proposal, left).await?;
            let (cluster, status) = node.conversion_of(name).await?;
            let is_known = cluster.catalog.version() >= changed.version;
            let Some(keyspace) = changed.keyspace.filter(|_| is_known) else {
                let message = "this node has not saved the change yet; see `kvctl status`";
                return Err(AdminError::change(ChangeErrorKind::Indeterminate, message));
            };
            let placement = cluster.catalog.placement(keyspace.id);
            if status.is_none() && goal.is_some_and(|goal| goal.name() != placement.name()) {
                let aborted = "the conversion was aborted at once, or the keyspace was truncated";
                let message = cluster
                    .catalog
                    .conversion_failure(keyspace.id)
                    .unwrap_or_else(|| aborted.to_owned());
                return Err(AdminError::change(ChangeErrorKind::Refused, message));
            }
            Ok(ConversionReport { cluster, keyspace, status, bytes })
        })
        .await
    }

    /// The dry run of [`Self::convert_keyspace`]. Clients also poll it for the progress.
    pub(crate) async fn plan_conversion(
        &self,
        name: &str,
        goal: Option<Placement>,
        timeout: Duration,
    ) -> Result<ConversionReport, AdminError> {
        let deadline = Instant::now() + timeout / 2;
        let node = self.authorize(action(name, goal))?;
        let change = change(name, goal);
        node.ask(|reply| ControlEvent::Check(change.clone(), reply)).await??;
        let bytes = node.check_copy(&change).await?.unwrap_or(0);
        let (cluster, status) = node.conversion_of(name).await?;
        let (_, keyspace) = cluster.catalog.apply(&change).map_err(ChangeError::from)?;
        if status.is_none() {
            // A client that sees the end of a conversion expects every node to take its writes.
            node.wait_until_known(cluster.catalog.version(), deadline).await;
        }
        Ok(ConversionReport { cluster, keyspace, status, bytes })
    }
}

impl NodeHandle {
    async fn conversion_of(
        &self,
        name: &str,
    ) -> Result<(Arc<Cluster>, Option<ConversionStatus>), AdminError> {
        // Never a rejection, because a change may have been made.
        let missing = || AdminError::Internal("cannot read the cluster state".to_owned());
        let (cluster, status) = self.ask(ControlEvent::Conversion).await.map_err(|_| missing())?;
        Ok((cluster.ok_or_else(missing)?, status.filter(|status| &*status.keyspace == name)))
    }

    /// Estimates the size of the copy that a change would start, and checks that it fits. `None` if
    /// it would start none. All members are asked, because this node may hold none of the keyspace.
    async fn check_copy(&self, change: &KeyspaceChange) -> Result<Option<u64>, AdminError> {
        layout_of(&self.view())?;
        let Some(current) = self.snapshot.borrow().cluster.clone() else { return Ok(None) };
        let id = ChangeId { node: self.view().me, ticket: 0 };
        let Ok((next, keyspace)) = current.apply(id, change) else { return Ok(None) };
        let started =
            next.catalog.conversion().filter(|it| current.catalog.conversion() != Some(it));
        let (Some(conversion), Some(layout)) = (started, &next.layout) else { return Ok(None) };
        let name = &keyspace.name;
        let stats = self.monitor.stats(0).await.ok_or_else(AdminError::stopping)?;
        let first = current.catalog.in_pool(keyspace.id, PartitionId(0));
        let replicas = layout.holders(first).len().max(1) as u64;
        if stats.keyspaces.iter().all(|keyspace| keyspace.bytes.is_none()) {
            // The engine only knows its total size, and an upper bound is no reason to refuse.
            let gauges = stats.members.iter().filter_map(|member| member.gauges.as_ref());
            return Ok(Some(gauges.map(|gauges| gauges.store_bytes / replicas).sum()));
        }
        let measured = stats.keyspaces.iter().find(|keyspace| keyspace.name == **name);
        let bytes = measured.and_then(|keyspace| keyspace.bytes).unwrap_or(0) / replicas;
        for MemberStats { member, gauges, .. } in &stats.members {
            let placed = layout.members().iter().find(|placed| placed.id.to_string() == member.id);
            let needed = placed.map_or(0, |placed| share(layout, conversion, placed.id, bytes));
            if let Some(room) = gauges.as_ref().and_then(room).filter(|room| *room < needed) {
                let message = format!(
                    "{} needs about {} of disk space for the copy of `{name}`, but has {} above \
                     its reserve; free some space, or enlarge the disk",
                    member.name,
                    ByteSize(needed),
                    ByteSize(room)
                );
                return Err(AdminError::change(ChangeErrorKind::Refused, message));
            }
        }
        Ok(Some(bytes))
    }
}

fn action(name: &str, goal: Option<Placement>) -> Action<'_> {
    let target = goal.map_or("abort", Placement::name);
    Action::new("keyspace.convert", Right::Admin).on_keyspace(name).on(target)
}

fn change(name: &str, goal: Option<Placement>) -> KeyspaceChange {
    match goal {
        Some(placement) => KeyspaceChange::Convert { name: name.into(), placement },
        None => KeyspaceChange::AbortConversion { name: name.into() },
    }
}

/// The part of a keyspace's `bytes` that a member stores, if tags are spread evenly.
fn share(layout: &Layout, conversion: &Conversion, member: NodeId, bytes: u64) -> u64 {
    let held = layout.whole(member).filter(|held| layout.pool_of(*held) == conversion.pool);
    match conversion.placement {
        Placement::Single(only) if layout.whole(member).any(|held| held == only) => bytes,
        Placement::Single(_) => 0,
        _ => bytes / u64::from(layout.hash_space().count()) * held.count() as u64,
    }
}

/// The bytes that a member can store before it rejects writes.
fn room(gauges: &NodeGauges) -> Option<u64> {
    let total = gauges.disk_bytes?;
    let free = total.saturating_sub(gauges.disk_used_bytes?);
    let space = DiskSpace::for_store(&Shares::of(gauges.memory_budget_bytes));
    space.update(Reading { free, total, free_files: None });
    space.free_and_reserved().map(|(free, reserved)| free.saturating_sub(reserved))
}
