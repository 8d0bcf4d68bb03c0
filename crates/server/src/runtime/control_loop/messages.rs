//! Requests to the control thread, and the snapshot that it publishes.

use std::sync::Arc;
use std::time::Duration;

use kvorum_node::control::{
    ChangeError, ChangeOutcome, ClusterStatus, Figures, Health, LayoutRequest, MemberEvent,
    Problem, Status,
};
use kvorum_node::{
    Address, Agreement, CatalogChange, Cluster, HintQueue, Layout, NodeId, RepairProgress, Secret,
    View,
};
use kvorum_ring::PartitionId;
use tokio::sync::{oneshot, watch};

use crate::storage::scrub::Progress;

/// A request to the control thread, from an operator or from the seed resolver.
#[derive(Debug)]
pub(crate) enum ControlEvent {
    /// The current addresses of a seed's host name.
    SeedResolved { seed: Address, addresses: Vec<Address> },
    /// An operator asks for the status.
    Status(oneshot::Sender<Status>),
    /// An operator asks for the cluster's problems.
    Health(oneshot::Sender<Health>),
    /// An operator asks what blocks the moves of a current or planned layout.
    Stalls { layout: Arc<Layout>, reply: oneshot::Sender<Vec<Problem>> },
    /// An operator asks what has become of the members after the event with this number.
    Events { after: u64, reply: oneshot::Sender<Result<Vec<MemberEvent>, u64>> },
    /// An operator asks how replicas are repaired, and may have everything compared now, or change
    /// the pace.
    Repair { change: RepairChange, reply: oneshot::Sender<RepairStatus> },
    /// An operator asks what is kept for others.
    Hints(oneshot::Sender<Vec<HintQueue>>),
    /// An operator asks to check the store; none if that is being done.
    Verify(oneshot::Sender<Option<watch::Receiver<Progress>>>),
    /// An operator asks what the nodes have agreed on.
    ClusterStatus(oneshot::Sender<ClusterStatus>),
    /// Most of the voters are lost.
    Recover { is_forced: bool, secret: Secret, reply: oneshot::Sender<Result<(), String>> },
    /// An operator asks for a change of the keyspaces.
    ChangeCatalog {
        change: CatalogChange,
        timeout: Duration,
        reply: oneshot::Sender<ChangeOutcome>,
    },
    /// An operator asks for a change of who holds data.
    ChangeNodes { change: LayoutRequest, timeout: Duration, reply: oneshot::Sender<ChangeOutcome> },
    /// An operator asks what would follow on that.
    PlanNodes { change: LayoutRequest, reply: oneshot::Sender<Result<Arc<Layout>, ChangeError>> },
}

/// Changes to anti-entropy repair on this node. A rate of 0 uses the capacity that requests leave.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RepairChange {
    /// Compare all partitions now.
    pub(crate) start: bool,
    pub(crate) bytes_per_second: Option<u64>,
    /// The rate at which partitions are streamed to this node.
    pub(crate) transfer_bytes_per_second: Option<u64>,
}

/// The state of anti-entropy repair on this node, with rates as in [`RepairChange`].
#[derive(Debug)]
pub(crate) struct RepairStatus {
    pub(crate) progress: RepairProgress,
    pub(crate) agreements: Vec<Agreement>,
    /// The number of the latest run that an operator has started.
    pub(crate) run: u64,
    pub(crate) bytes_per_second: u64,
    pub(crate) transfer_bytes_per_second: u64,
}

/// What the rest of the node may know of the control part at any time.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) view: Arc<View>,
    /// Requests are answered, if only by saying what is missing.
    pub(crate) serving: bool,
    /// Data is served.
    pub(crate) ready: bool,
    /// Why not, if it is not.
    pub(crate) not_ready_because: Option<Arc<str>>,
    /// The peer protocol that the cluster uses, once it is known.
    pub(crate) protocol: Option<u32>,
    pub(crate) figures: Figures,
    /// The cluster state, once this node has one.
    pub(crate) cluster: Option<Arc<Cluster>>,
    /// See [`kvorum_node::Control::duplicate_of`].
    pub(crate) duplicate_of: Option<NodeId>,
    /// Since when partitions have been in step, see [`kvorum_node::Control::in_step`].
    pub(crate) in_step: Arc<[(PartitionId, Option<u64>)]>,
}

impl Snapshot {
    /// Before the control part has told anything.
    pub(crate) fn of_nothing(view: &Arc<View>) -> Self {
        let (serving, ready, not_ready_because) = (false, false, None);
        let (view, figures) = (Arc::clone(view), Figures::default());
        let in_step = Arc::default();
        let protocol = None;
        Self {
            view,
            serving,
            ready,
            not_ready_because,
            protocol,
            figures,
            in_step,
            cluster: None,
            duplicate_of: None,
        }
    }
}
