//! Requests to the control thread, and the snapshot that it publishes.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::{
    Address, Agreement, Cluster, GcStatus, HintQueue, JournalCopy, KeyspaceChange, Layout,
    RepairProgress, StoreError, View,
};
use kvorum_control::{
    ChangeError, ChangeOutcome, ClusterStatus, ControlInput, ConversionStatus, Figures, Health,
    LayoutRequest, MemberEvent, MoveForecast, NodeWorkload, Problem, ProblemKind, Proposal,
    RelocationStatus, Status, VerifyStatus,
};
use kvorum_node::strong::history::HistoryChoice;
use kvorum_node::{ScanPage, ScanSince};
use kvorum_record::{NodeId, Secret};
use kvorum_ring::PartitionId;
use tokio::sync::{oneshot, watch};

use super::upgrade::PendingHold;
use crate::storage::scrub::Progress;

/// A request to the control thread, from an operator or from the seed resolver.
#[derive(Debug)]
pub(crate) enum ControlEvent {
    /// An input that has no reply.
    Input(Box<ControlInput>),
    MoveForecast(oneshot::Sender<Option<MoveForecast>>),
    Workloads {
        layout: Arc<Layout>,
        reply: oneshot::Sender<BTreeMap<NodeId, NodeWorkload>>,
    },
    /// Checks a change without proposing it.
    Check(KeyspaceChange, oneshot::Sender<Result<(), ChangeError>>),
    /// Passes a decision to all shards.
    ChooseHistory(HistoryChoice, oneshot::Sender<()>),
    /// Reads a page of the store, on another thread.
    Scan(ScanSince, oneshot::Sender<Result<ScanPage, StoreError>>),
    /// Reports the status.
    Status(oneshot::Sender<Status>),
    /// Reports the cluster state, and the progress of the conversion in that state.
    Conversion(oneshot::Sender<(Option<Arc<Cluster>>, Option<ConversionStatus>)>),
    /// Reports on the replicas of the keyspace with this name, if it exists.
    Relocation(Arc<str>, oneshot::Sender<Option<RelocationState>>),
    /// Reports the cluster's problems.
    Health(oneshot::Sender<Health>),
    /// Reports the problems that block rebalancing in a current or planned layout.
    Stalls {
        layout: Arc<Layout>,
        reply: oneshot::Sender<Vec<Problem>>,
    },
    /// Returns the membership events after this number, or how many of them are no longer retained.
    Events {
        after: u64,
        reply: oneshot::Sender<Result<Vec<MemberEvent>, u64>>,
    },
    /// Reports the state of anti-entropy repair, optionally starting a full run or changing the
    /// rates.
    Repair {
        change: RepairChange,
        reply: oneshot::Sender<RepairStatus>,
    },
    /// Reports the hints stored for other nodes.
    Hints(oneshot::Sender<Vec<HintQueue>>),
    /// Starts a scrub. Replies with `None` if one is already running.
    Verify(oneshot::Sender<Option<watch::Receiver<Progress>>>),
    /// Reports the agreed cluster state.
    ClusterStatus(oneshot::Sender<ClusterStatus>),
    /// Recovers from the loss of a majority of voters.
    Recover {
        is_forced: bool,
        secret: Secret,
        reply: oneshot::Sender<Result<(), String>>,
    },
    /// Holds or finishes an upgrade.
    HoldUpgrade {
        is_held: bool,
        reply: oneshot::Sender<Result<PendingHold, ChangeError>>,
    },
    /// Changes the agreed cluster state.
    Propose {
        proposal: Box<Proposal>,
        timeout: Duration,
        reply: oneshot::Sender<ChangeOutcome>,
    },
    /// Computes the layout that a change would produce, without applying it.
    PlanNodes {
        change: LayoutRequest,
        reply: oneshot::Sender<Result<Arc<Layout>, ChangeError>>,
    },
}

impl From<ControlInput> for ControlEvent {
    fn from(input: ControlInput) -> Self {
        Self::Input(Box::new(input))
    }
}

/// Changes to anti-entropy repair on this node. A rate of 0 uses the capacity that client requests
/// leave free.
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

/// The control plane's latest state, readable from any thread.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub(crate) view: Arc<View>,
    /// The node responds to requests, if only with the reason why it is not ready.
    pub(crate) serving: bool,
    /// The node serves data.
    pub(crate) ready: bool,
    /// The reason, if `ready` is false.
    pub(crate) not_ready_because: Option<Arc<str>>,
    /// Why probes fail even if `ready` is true. Once the peers have reached this node it stays
    /// `None`, so that a node that outlives them keeps its clients.
    pub(crate) unreached_because: Option<Arc<str>>,
    /// The peer protocol that the cluster uses, once it is known.
    pub(crate) protocol: Option<u32>,
    pub(crate) figures: Figures,
    /// Refreshed every few seconds, and for each [`ControlEvent::Status`].
    pub(crate) gc: Option<GcStatus>,
    /// Refreshed with `gc`.
    pub(crate) verification: Arc<VerifyStatus>,
    /// This node's copies of journals that are disputed, or set aside.
    pub(crate) journal_copies: Arc<[JournalCopy]>,
    /// The cluster state, once this node has one.
    pub(crate) cluster: Option<Arc<Cluster>>,
    /// See [`kvorum_control::Control::duplicate_of`].
    pub(crate) duplicate_of: Option<NodeId>,
    /// Since when each partition has been in sync; see [`kvorum_control::Control::in_step`].
    pub(crate) in_step: Arc<[(PartitionId, Option<u64>)]>,
    /// The kind of each of the cluster's problems. Refreshed every few seconds.
    pub(crate) problems: Arc<[ProblemKind]>,
    /// The peer addresses whose control connection is down, which shows a crash before gossip.
    pub(crate) disconnected: BTreeSet<Address>,
}

impl Snapshot {
    /// Whether a load balancer may send clients here, and a rollout may stop the next node.
    pub(crate) fn passes_probes(&self) -> bool {
        self.ready && self.unreached_because.is_none()
    }

    /// The snapshot before the control plane has published any state.
    pub(crate) fn initial(view: &Arc<View>) -> Self {
        let (serving, ready, not_ready_because) = (false, false, None);
        let (view, figures) = (Arc::clone(view), Figures::default());
        let in_step = Arc::default();
        let protocol = None;
        Self {
            view,
            serving,
            ready,
            not_ready_because,
            unreached_because: Some("this node is starting".into()),
            protocol,
            figures,
            in_step,
            gc: None,
            verification: Arc::default(),
            journal_copies: Arc::default(),
            problems: Arc::default(),
            cluster: None,
            disconnected: BTreeSet::new(),
            duplicate_of: None,
        }
    }
}

/// A cluster state, and the change of one keyspace's replicas in that state.
#[derive(Debug)]
pub(crate) struct RelocationState {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) status: Option<RelocationStatus>,
    /// Warnings about the copies that no change deletes.
    pub(crate) lasting_copies: Vec<String>,
}
