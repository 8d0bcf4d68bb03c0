//! Owns the cluster's health, as a node judges it.

use kvorum_wire::v1;

use crate::admin::calls;
use crate::{Client, Error};

/// The health of the cluster, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Empty if the cluster is healthy.
    pub problems: Vec<Problem>,
    /// The number of members that are up.
    pub nodes_up: u32,
    /// The number of partitions; 0 before there is a layout.
    pub partitions: u32,
    /// The number of replicas that have yet to move.
    pub moves: u32,
    /// The name of the node that answered.
    pub answered_by: String,
}

/// A condition that needs an operator's attention.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// Its category, such as `node_down` or `rebalance_stuck`. Later versions may add more.
    pub kind: String,
    /// The name of the node to look at, if there is a single one.
    pub node: Option<String>,
    /// A description for people.
    pub message: String,
}

impl Problem {
    /// Whether it keeps rebalancing from finishing.
    #[must_use]
    pub fn blocks_rebalancing(&self) -> bool {
        self.kind == "rebalance_stuck"
    }
}

impl Client {
    /// The health of the cluster, as one of the endpoints sees it. `None` if that node runs an
    /// earlier version without this call; [`Client::status`] works there.
    ///
    /// # Errors
    /// As [`Client::status`].
    pub async fn health(&self) -> Result<Option<Health>, Error> {
        let core = self.core();
        Ok(calls::health(&core.routes, core.config.timeout).await?.map(Health::from))
    }
}

impl From<v1::ShowHealthResponse> for Health {
    fn from(response: v1::ShowHealthResponse) -> Self {
        let problem = |problem: v1::Problem| Problem {
            kind: problem.kind,
            node: Some(problem.node).filter(|name| !name.is_empty()),
            message: problem.message,
        };
        Self {
            problems: response.problems.into_iter().map(problem).collect(),
            nodes_up: response.nodes_up,
            partitions: response.partitions,
            moves: response.moves,
            answered_by: response.answered_by,
        }
    }
}
