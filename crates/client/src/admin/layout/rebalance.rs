//! The state of rebalancing: whether it is stuck, how long it will take, and waiting for its end.

use core::time::Duration;

use kvorum_wire::v1;
use tokio::time::Instant;

use crate::admin::calls;
use crate::{
    Client, Error, Layout, LayoutNode, NodeChange, NodeChangeOptions, Problem, RebalanceEstimate,
    Workload,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A layout with a forecast for its moves.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LayoutReport {
    /// The layout.
    pub layout: Layout,
    /// The estimated duration. `None` if no data needs to move, rebalancing is stuck, or the rates
    /// are unknown.
    pub estimate: Option<RebalanceEstimate>,
    /// Whether rebalancing cannot finish; the layout's warnings give the reason.
    pub is_stuck: bool,
    /// What the nodes lead and serve; empty if that is unknown.
    pub workload: Workload,
}

/// Why [`Client::wait_for_rebalance`] gave up. Rebalancing itself is not cancelled.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum RebalanceError {
    /// The named node is being decommissioned, and is down with undelivered hints.
    #[error("{0} is down, and holds hints that other nodes are waiting for")]
    NodeDown(String),
    /// The named node kept responding with an older layout.
    #[error("{0} has not seen the change yet")]
    StaleLayout(String),
    /// No node responded.
    #[error(transparent)]
    Request(Error),
}

impl Client {
    /// Adds a forecast to the cluster's current layout.
    pub async fn layout_report(&self, layout: Layout) -> LayoutReport {
        let is_stuck = self.is_stuck(&layout).await;
        let current = calls::layout(&self.core().routes, self.timeout()).await.ok();
        let current = current.filter(|response| response.epoch >= layout.epoch);
        let workload = current.as_ref().map_or_default(Workload::of);
        let forecast = current.and_then(|response| response.forecast);
        LayoutReport { workload, ..self.report(layout, is_stuck, forecast).await }
    }

    /// What a change would do to the data and to the nodes' work, without applying it.
    ///
    /// # Errors
    /// The same as for the change itself.
    pub async fn forecast(
        &self,
        change: NodeChange,
        options: NodeChangeOptions,
    ) -> Result<LayoutReport, Error> {
        let planned = self.ask_for_nodes(change, options, true).await?;
        let workload = Workload::of(&planned);
        Ok(LayoutReport { workload, ..self.plan_report(planned.into()).await })
    }

    /// Adds a forecast to a layout from [`Client::plan_nodes`].
    pub async fn plan_report(&self, layout: Layout) -> LayoutReport {
        let is_stuck = needs_a_down_node(&layout);
        self.report(layout, is_stuck, None).await
    }

    /// Waits until no replica moves and all decommissions are complete, and returns that layout.
    /// `progress` gets each unfinished layout, starting with `layout`, and whether it is stuck.
    ///
    /// # Errors
    /// If a decommission waits for a node that is down, or no current layout could be read for the
    /// client's timeout.
    pub async fn wait_for_rebalance(
        &self,
        mut layout: Layout,
        mut progress: impl FnMut(&Layout, bool),
    ) -> Result<Layout, RebalanceError> {
        let mut last_response = Instant::now();
        while !is_settled(&layout) {
            if let Some(node) =
                leaving(&layout).filter(|it| it.state == "down" && layout.moves.is_empty())
            {
                return Err(RebalanceError::NodeDown(node.name.clone()));
            }
            let is_stuck = self.is_stuck(&layout).await;
            progress(&layout, is_stuck);
            tokio::time::sleep(POLL_INTERVAL).await;
            let error = match self.layout().await {
                Ok(next) if next.epoch >= layout.epoch => {
                    layout = next;
                    last_response = Instant::now();
                    continue;
                }
                Ok(stale) => RebalanceError::StaleLayout(stale.answered_by),
                Err(error) => RebalanceError::Request(error),
            };
            if last_response.elapsed() > self.timeout() {
                return Err(error);
            }
        }
        Ok(layout)
    }

    async fn report(
        &self,
        layout: Layout,
        is_stuck: bool,
        forecast: Option<v1::MoveForecast>,
    ) -> LayoutReport {
        let estimate =
            if is_stuck { None } else { RebalanceEstimate::ask(self, &layout, forecast).await };
        LayoutReport { layout, estimate, is_stuck, workload: Workload::default() }
    }

    async fn is_stuck(&self, layout: &Layout) -> bool {
        if is_settled(layout) {
            return false;
        }
        match self.admin().health().await {
            Ok(health) => health.problems.iter().any(Problem::blocks_rebalancing),
            Err(_) => needs_a_down_node(layout),
        }
    }
}

fn is_settled(layout: &Layout) -> bool {
    layout.moves.is_empty() && leaving(layout).is_none()
}

/// A node that is being decommissioned and still holds replicas or hints.
fn leaving(layout: &Layout) -> Option<&LayoutNode> {
    layout.nodes.iter().find(|node| node.weight == 0 && !matches!(&*node.state, "left" | "removed"))
}

/// An approximation for planned layouts and for nodes of an earlier version.
fn needs_a_down_node(layout: &Layout) -> bool {
    let is_down = |node: &LayoutNode| matches!(&*node.state, "down" | "unreachable");
    !layout.moves.is_empty() && layout.nodes.iter().any(is_down)
}
