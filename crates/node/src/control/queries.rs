//! The read-only methods of [`Control`]. Each delegates to the component that has the answer.

use core::time::Duration;
use std::sync::Arc;

use kvorum_ring::PartitionId;

use super::consensus::joining::why_not_admitted;
use super::consensus::layout_requests::plan_layout;
use super::status::Inspector;
use super::topology::Topology;
use super::{
    ChangeError, ClusterStatus, Control, EventLog, Figures, Health, LayoutRequest, NodeChange,
    Problem, Status,
};
use crate::{Agreement, Cluster, HintQueue, Layout, NodeId, RepairProgress};

impl Control {
    /// Whether this node can answer requests, if only by saying that the cluster waits for nodes.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.inspector().is_serving()
    }

    /// Whether this node serves data: it has the layout, and its store works.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.inspector().is_ready()
    }

    /// Why this node serves no data; none when it does.
    #[must_use]
    pub fn not_ready_because(&self) -> Option<String> {
        self.inspector().not_ready_because()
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

    /// What is agreed on, as this node knows it.
    #[must_use]
    pub fn cluster_status(&self) -> ClusterStatus {
        self.inspector().cluster_status()
    }

    /// What a shell may want to show.
    #[must_use]
    pub fn figures(&self) -> Figures {
        self.inspector().figures()
    }

    /// The cluster state that this node uses, once it has one.
    #[must_use]
    pub fn cluster_state(&self) -> Option<Arc<Cluster>> {
        self.consensus.state().held().cloned()
    }

    /// The peer protocol that the cluster uses, once that is agreed on.
    #[must_use]
    pub fn protocol(&self) -> Option<u32> {
        self.consensus.state().held().map(|held| held.protocol).filter(|protocol| *protocol > 0)
    }

    /// The layout that would follow on a change.
    ///
    /// # Errors
    /// The same as for the change itself.
    pub fn plan(&self, change: &NodeChange) -> Result<Arc<Layout>, ChangeError> {
        self.plan_layout(&change.clone().into())
    }

    /// As [`Control::plan`], for a request with options.
    ///
    /// # Errors
    /// The same as for the request itself.
    pub fn plan_layout(&self, request: &LayoutRequest) -> Result<Arc<Layout>, ChangeError> {
        plan_layout(self.topology(), request)
    }

    /// Why this node gets no data until an operator acts, with the commands that do so. `None` if
    /// it holds data, is about to join, or was started with `--join manual`.
    #[must_use]
    pub fn not_admitted_because(&self) -> Option<String> {
        why_not_admitted(self.topology(), self.members.me(), self.members.own())
    }

    /// The live node whose name this node shares while it is not in the layout itself. The caller
    /// must persist it, and pass it to [`Control::restore_duplicate_of`] after a restart.
    #[must_use]
    pub fn duplicate_of(&self) -> Option<NodeId> {
        self.identity.duplicate_name().duplicate_of(self.topology())
    }

    /// What has happened to the members since the start.
    #[must_use]
    pub fn events(&self) -> &EventLog {
        self.members.events()
    }

    /// How many entries of contexts this node has pruned since it started.
    #[must_use]
    pub fn pruned(&self) -> u64 {
        self.reports.pruned()
    }

    /// What this node keeps for others, one entry for each, and how many hints it has refused or
    /// dropped.
    #[must_use]
    pub fn hints(&self) -> (Vec<HintQueue>, u64) {
        self.reports.hints()
    }

    /// What this node has compared with others, and since when each of its partitions has been in
    /// step with that of each other replica. The run is the last that all shards have begun.
    #[must_use]
    pub fn repairs(&self) -> (RepairProgress, Vec<Agreement>) {
        self.reports.repairs()
    }

    /// Since when each partition of this node has been in step with all other replicas, in
    /// milliseconds since the Unix epoch; none where it was not found to be.
    #[must_use]
    pub fn in_step(&self) -> Arc<[(PartitionId, Option<u64>)]> {
        self.reports.in_step()
    }

    fn topology(&self) -> Topology<'_> {
        Topology::new(&self.members, self.consensus.state(), &self.cx)
    }

    fn inspector(&self) -> Inspector<'_> {
        Inspector {
            cx: &self.cx,
            topo: self.topology(),
            clock: &self.clock,
            identity: &self.identity,
            consensus: &self.consensus,
            reports: &self.reports,
            publisher: &self.publisher,
        }
    }
}
