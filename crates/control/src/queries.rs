//! The read-only methods of [`Control`]. Each delegates to the component that owns the state.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::{Agreement, Cluster, GcStatus, HintQueue, Layout, RepairProgress};
use kvorum_record::NodeId;
use kvorum_ring::PartitionId;

use super::consensus::joining::why_not_admitted;
use super::consensus::layout_requests::plan_layout;
use super::status::Inspector;
use super::topology::Topology;
use super::{
    ChangeError, ClusterStatus, Control, EventLog, Figures, Health, LayoutRequest, MoveForecast,
    NodeWorkload, Problem, Status, VerifyStatus,
};

impl Control {
    /// Whether this node responds to requests, if only to report that the cluster is waiting for
    /// nodes.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.inspector().is_serving()
    }

    /// Whether this node serves data: it has the layout, and its store works.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.inspector().is_ready()
    }

    /// Why this node serves no data; `None` if it is ready.
    #[must_use]
    pub fn not_ready_because(&self) -> Option<String> {
        self.inspector().not_ready_because()
    }

    /// Why this process cannot count towards its peers' quorums yet. `None` if every live member of
    /// the layout has responded to it, and at least one has, unless no other member holds data.
    #[must_use]
    pub fn unreached_because(&self) -> Option<String> {
        self.inspector().unreached_because()
    }

    /// The epoch of the layout; 0 while there is none.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.inspector().epoch()
    }

    /// The cluster as this node sees it now.
    #[must_use]
    pub fn status(&self, now: Duration) -> Status {
        self.inspector().status(now)
    }

    /// The health of the cluster, as this node sees it.
    #[must_use]
    pub fn health(&self) -> Health {
        self.inspector().health()
    }

    /// The reasons why the moves of `layout`, which may be a planned one, cannot finish.
    #[must_use]
    pub fn stalls(&self, layout: &Layout) -> Vec<Problem> {
        self.inspector().stalls(layout)
    }

    /// The agreed cluster state and its voters, as this node knows them.
    #[must_use]
    pub fn cluster_status(&self) -> ClusterStatus {
        self.inspector().cluster_status()
    }

    /// The state of garbage collection; `None` without a [grace
    /// period](super::ControlConfig::gc_grace).
    #[must_use]
    pub fn gc_status(&self) -> Option<GcStatus> {
        self.inspector().gc_status()
    }

    /// The state of background verification.
    #[must_use]
    pub fn verify_status(&self) -> VerifyStatus {
        self.inspector().verify_status()
    }

    /// The control plane's metrics.
    #[must_use]
    pub fn figures(&self) -> Figures {
        self.inspector().figures()
    }

    /// The cluster state that this node uses, once it has one.
    #[must_use]
    pub fn cluster_state(&self) -> Option<Arc<Cluster>> {
        self.consensus.state().current().cloned()
    }

    /// The peer protocol that the cluster uses, once that is agreed on.
    #[must_use]
    pub fn protocol(&self) -> Option<u32> {
        self.consensus
            .state()
            .current()
            .map(|current| current.protocol)
            .filter(|protocol| *protocol > 0)
    }

    /// The layout that a change would produce, without applying it.
    ///
    /// # Errors
    /// Fails for the same reasons as the change itself.
    pub fn plan_layout(&self, request: &LayoutRequest) -> Result<Arc<Layout>, ChangeError> {
        plan_layout(self.topology(), request)
    }

    /// When the rebalancing in progress will end; `None` during its first seconds.
    #[must_use]
    pub fn move_forecast(&self) -> Option<MoveForecast> {
        self.inspector().move_forecast(self.move_start.as_ref()?)
    }

    /// What the members of a current or planned layout lead, as far as they hold data.
    #[must_use]
    pub fn workloads(&self, layout: &Layout) -> BTreeMap<NodeId, NodeWorkload> {
        self.inspector().workloads(layout)
    }

    /// Why this node gets no data until an operator acts, with the commands that do so. `None` if
    /// it holds data, is about to join, or was started with `--join manual`.
    #[must_use]
    pub fn not_admitted_because(&self) -> Option<String> {
        why_not_admitted(self.topology(), self.members.me(), self.members.own())
    }

    /// The live node whose name this node shares while it is not in the layout itself. The caller
    /// must persist it, and pass it in the [configuration](super::ControlConfig) after a restart.
    #[must_use]
    pub fn duplicate_of(&self) -> Option<NodeId> {
        self.identity.duplicate_name().duplicate_of(self.topology())
    }

    /// The membership events since startup.
    #[must_use]
    pub fn events(&self) -> &EventLog {
        self.members.events()
    }

    /// The number of causal context entries that this node has pruned since startup.
    #[must_use]
    pub fn pruned(&self) -> u64 {
        self.reports.pruned()
    }

    /// This node's hint queues, one per target node, and the number of hints rejected or dropped.
    #[must_use]
    pub fn hints(&self) -> (Vec<HintQueue>, u64) {
        self.reports.hints()
    }

    /// Anti-entropy progress, and since when each of this node's partitions has been in sync with
    /// each other replica. The run number is the last that all shards have started.
    #[must_use]
    pub fn repairs(&self) -> (RepairProgress, Vec<Agreement>) {
        self.reports.repairs()
    }

    /// Since when each of this node's partitions has been in sync with all other replicas, in Unix
    /// milliseconds; `None` if it is not known to be in sync.
    #[must_use]
    pub fn in_step(&self) -> Arc<[(PartitionId, Option<u64>)]> {
        self.reports.in_step()
    }

    pub(super) fn topology(&self) -> Topology<'_> {
        Topology::new(&self.members, self.consensus.state(), &self.cx)
    }

    fn inspector(&self) -> Inspector<'_> {
        Inspector {
            cx: &self.cx,
            topo: self.topology(),
            clock: &self.clock,
            identity: &self.identity,
            consensus: &self.consensus,
            horizon: &self.horizon,
            imbalance: &self.imbalance,
            verification: &self.verification,
            reports: &self.reports,
            publisher: &self.publisher,
        }
    }
}
