//! Operator actions, one function each. None of them is on the path of a data request.

mod access;
mod backup;
mod causes;
mod changes;
mod compact;
mod conversion;
mod databases;
mod history;
mod inspect;
mod layout;
mod monitor;
mod paged;
mod queues;
mod ranges;
mod security;
#[cfg(test)]
mod tests;
mod truncate;
mod verify;
mod viewer;
mod watch_status;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use kvorum_cluster::{HintQueue, Keyspace, Layout, View};
use kvorum_control::{ChangeError, ChangeErrorKind, ClusterStatus, ConversionStatus, Status};
use kvorum_frontend::{Failure, PortStatus, Refusal, Right, Service};
use kvorum_node::{FailureKind, RequestError};
use kvorum_ring::{PartitionId, Placement};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

pub(crate) use self::inspect::Removal;
use super::{Action, Gate, Principal};
use crate::host::clock::Clock;
use crate::net::certificate::ServerCertificate;
use crate::runtime::control_loop::{ControlEvent, RepairChange, RepairStatus, Snapshot};
use crate::runtime::monitor::{Monitor, held_up, long_locks};
use crate::storage::compaction::Compactor;

pub(crate) use backup::Imported;
pub(crate) use databases::Databases;
pub(crate) use layout::LayoutReport;
pub(crate) use monitor::KeyCounts;
pub(crate) use paged::PagedValue;
pub(crate) use queues::Queue;
pub(crate) use ranges::{Goal, MoveRequest, RangeSizes, RangeStatus};
pub(crate) use security::{IssuedToken, SecurityChanged, SecurityStatus, WhoAmI};
pub(crate) use verify::VerifyProgress;
pub(crate) use viewer::{KeyPage, Reader, Viewer};
pub(crate) use watch_status::StatusUpdate;

/// The longest wait for the next layout.
const LAYOUT_WAIT: Duration = Duration::from_secs(60);
/// Limits clients that wait for a layout, since each holds a connection. Further requests get the
/// current layout immediately.
static LAYOUT_WAITERS: Semaphore = Semaphore::const_new(128);

/// Why an operator action failed.
#[derive(Debug)]
pub(crate) enum AdminError {
    /// A failure of the same kind as for data requests.
    Request(RequestError),
    /// The client may not do this.
    Refused(Refusal),
    /// A change was not made, or its outcome is indeterminate.
    Change(ChangeError),
    /// An internal error on this node.
    Internal(String),
}

impl AdminError {
    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::change(ChangeErrorKind::Invalid, message)
    }

    fn change(kind: ChangeErrorKind, message: impl Into<String>) -> Self {
        Self::Change(ChangeError { kind, message: message.into() })
    }

    fn stopping() -> Self {
        Self::Request(RequestError::new(FailureKind::Rejected, "the node is stopping"))
    }
}

impl From<RequestError> for AdminError {
    fn from(failure: RequestError) -> Self {
        Self::Request(failure)
    }
}

impl From<Refusal> for AdminError {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal)
    }
}

impl From<ChangeError> for AdminError {
    fn from(error: ChangeError) -> Self {
        Self::Change(error)
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Request(failure) => failure.into(),
            AdminError::Refused(refusal) => refusal.into(),
            AdminError::Internal(why) => Self::Indeterminate(why),
            AdminError::Change(error) => match error.kind {
                // The last two mean that this node's catalog was out of date.
                ChangeErrorKind::Rejected | ChangeErrorKind::Exists | ChangeErrorKind::Missing => {
                    Self::Unavailable(error.message)
                }
                ChangeErrorKind::Indeterminate => Self::Indeterminate(error.message),
                ChangeErrorKind::Invalid | ChangeErrorKind::Refused => Self::Invalid(error.message),
            },
        }
    }
}

/// The parts of a running node that operator actions use.
pub(crate) struct NodeHandle {
    pub(crate) name: String,
    pub(crate) gate: Arc<Gate>,
    pub(crate) control: mpsc::Sender<ControlEvent>,
    pub(crate) snapshot: watch::Receiver<Snapshot>,
    pub(crate) clock: Clock,
    /// Warnings about this node's configuration.
    pub(crate) warnings: Vec<String>,
    pub(crate) certificate: Option<ServerCertificate>,
    /// The number of the latest membership event.
    pub(crate) last_event: watch::Receiver<u64>,
    pub(crate) compactor: Compactor,
    pub(crate) monitor: Monitor,
    pub(crate) key_counts: KeyCounts,
    pub(crate) range_sizes: RangeSizes,
    pub(crate) stopped: watch::Receiver<bool>,
    /// Whether the keyspaces with placement `range` have been found whole since the node's start.
    pub(crate) are_ranges_compared: watch::Sender<bool>,
    /// The setting `redis-placement`, which imports follow even without a Redis port.
    pub(crate) database_placement: Option<Placement>,
    pub(crate) busy_threads: std::sync::Mutex<kvorum_split::BusyThreads>,
    /// The protocols by name. They start after this handle, and hold it.
    pub(crate) services: OnceLock<BTreeMap<&'static str, Weak<dyn Service>>>,
}

/// The cluster as this node sees it.
#[derive(Debug)]
pub(crate) struct StatusReport {
    /// Includes the warnings about this node's configuration.
    pub(crate) status: Status,
    pub(crate) snapshot: Snapshot,
    pub(crate) unix_ms: u64,
    pub(crate) conversion: Option<ConversionStatus>,
    pub(crate) redis: Option<PortStatus>,
}

/// One principal's access to a node.
#[derive(Clone)]
pub(crate) struct Admin {
    node: Arc<NodeHandle>,
    principal: Principal,
}

impl Admin {
    pub(crate) fn new(node: Arc<NodeHandle>, principal: Principal) -> Self {
        Self { node, principal }
    }

    pub(crate) fn node_name(&self) -> String {
        self.node.name.clone()
    }

    pub(crate) fn unix_ms(&self) -> u64 {
        self.node.clock.now().unix_ms
    }

    /// Members and layout. Needs no particular right, because every client routes by them. To list
    /// keyspaces, use [`Self::keyspaces`].
    pub(crate) fn view(&self) -> Arc<View> {
        self.node.view()
    }

    /// The keyspaces on which the client has a right.
    pub(crate) fn keyspaces<'a>(&self, view: &'a View) -> impl Iterator<Item = &'a Keyspace> {
        let principal = self.principal.resolve_again();
        view.catalog.keyspaces().iter().filter(move |keyspace| principal.may_see(&keyspace.name))
    }

    /// A keyspace's placement; `key` if it does not exist, or the client has no right on it.
    pub(crate) fn placement(&self, name: &str) -> Placement {
        let view = self.view();
        let found = view.catalog.by_name(name);
        let visible = found.filter(|keyspace| self.principal.may_see(&keyspace.name));
        visible.map_or(Placement::Key, |keyspace| view.catalog.placement(keyspace.id))
    }

    /// A key's partition in `layout`, under the keyspace's [placement](Self::placement).
    pub(crate) fn partition_of(&self, layout: &Layout, keyspace: &str, key: &[u8]) -> PartitionId {
        let placement = self.placement(keyspace);
        if let Placement::Range(_) = placement
            && let Some(ranges) = self.range_map(keyspace)
        {
            return PartitionId(ranges.owner(key) as u16);
        }
        let part = placement.partition_of(layout.hash_space(), key);
        let catalog = &self.view().catalog;
        match catalog.by_name(keyspace).filter(|found| self.may_see(&found.name)) {
            Some(found) => catalog.in_pool(found.id, part),
            None => part,
        }
    }

    /// Whether the client may know that a keyspace exists.
    pub(crate) fn may_see(&self, keyspace: &str) -> bool {
        self.principal.may_see(keyspace)
    }

    /// Waits a limited time for a layout newer than `epoch`. Does not delay a shutdown.
    pub(crate) async fn wait_for_layout_after(&self, epoch: u64) -> Result<(), AdminError> {
        let Ok(_waiting) = LAYOUT_WAITERS.try_acquire() else { return Ok(()) };
        let mut snapshot = self.node.snapshot.clone();
        let is_newer = |it: &Snapshot| it.view.layout.as_ref().is_some_and(|it| it.epoch() > epoch);
        let refused = self.until_refused(Action::new("topology", Right::Connect));
        tokio::select! {
            _ = snapshot.wait_for(is_newer) => {}
            () = self.node.until_stopped() => {}
            () = tokio::time::sleep(LAYOUT_WAIT) => {}
            error = refused => return Err(error),
        }
        Ok(())
    }

    pub(crate) async fn status(&self) -> Result<StatusReport, AdminError> {
        self.authorize(Action::new("status", Right::Monitor))?.status().await
    }

    /// Returns the state that the voters have agreed on.
    pub(crate) async fn cluster(&self) -> Result<ClusterStatus, AdminError> {
        let node = self.authorize(Action::new("cluster.show", Right::Monitor))?;
        node.ask(ControlEvent::ClusterStatus).await
    }

    pub(crate) async fn hints(&self) -> Result<Vec<HintQueue>, AdminError> {
        self.authorize(Action::new("hints", Right::Monitor))?.ask(ControlEvent::Hints).await
    }

    /// Applies `change`, which may be empty, and reports the state of anti-entropy repair.
    pub(crate) async fn repair(&self, change: RepairChange) -> Result<RepairStatus, AdminError> {
        let is_query = change == RepairChange::default();
        let event = |reply| ControlEvent::Repair { change, reply };
        if is_query {
            return self.authorize(Action::new("repair.show", Right::Monitor))?.ask(event).await;
        }
        self.administer(Action::new("repair", Right::Admin), async |node| node.ask(event).await)
            .await
    }
}

impl NodeHandle {
    /// Sends a request to the control thread and waits for its response.
    async fn ask<T>(
        &self,
        request: impl FnOnce(oneshot::Sender<T>) -> ControlEvent,
    ) -> Result<T, AdminError> {
        let (reply, response) = oneshot::channel();
        self.control.send(request(reply)).await.map_err(|_| AdminError::stopping())?;
        response.await.map_err(|_| AdminError::stopping())
    }

    pub(super) fn view(&self) -> Arc<View> {
        Arc::clone(&self.snapshot.borrow().view)
    }

    fn port_status(&self, protocol: &str) -> Option<PortStatus> {
        self.services.get()?.get(protocol)?.upgrade()?.status()
    }

    async fn until_stopped(&self) {
        let _ = self.stopped.clone().wait_for(|stopped| *stopped).await;
    }

    async fn status(&self) -> Result<StatusReport, AdminError> {
        let mut status = self.ask(ControlEvent::Status).await?;
        status.warnings.extend(self.warnings.iter().cloned());
        let about_certificate = self.certificate.iter().flat_map(ServerCertificate::warnings);
        let about_certificate = about_certificate.chain(self.gate.peer_credentials.warning());
        status.warnings.extend(about_certificate.map(|it| format!("{}: {it}", self.name)));
        let snapshot = self.snapshot.borrow().clone();
        status.warnings.extend(self.gate.observer.warnings(snapshot.view.catalog.security()));
        status.warnings.extend(held_up::warnings(&snapshot.view));
        status.warnings.extend(long_locks::warnings(&snapshot.view));
        status.warnings.extend(kvorum_split::warnings(&snapshot.view));
        let mut conversion = None;
        if snapshot.view.catalog.conversion().is_some() {
            (_, conversion) = self.ask(ControlEvent::Conversion).await?;
        }
        Ok(StatusReport {
            conversion,
            status,
            snapshot,
            unix_ms: self.clock.now().unix_ms,
            redis: self.port_status(kvorum_redis_port::NAME),
        })
    }
}

/// The layout of a view, or the reason why the node has none yet.
pub(crate) fn layout_of(view: &View) -> Result<&Arc<Layout>, AdminError> {
    view.layout.as_ref().ok_or_else(|| {
        let message = format!("not ready: {}", view.not_ready_because());
        RequestError::new(FailureKind::Rejected, message).into()
    })
}
