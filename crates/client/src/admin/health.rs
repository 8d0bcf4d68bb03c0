//! The cluster's health, and whether nodes may be stopped.

use std::collections::BTreeMap;

use kvorum_wire::v1;

use crate::admin::calls;
use crate::{Admin, Error};

/// The health of the cluster, as one node sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// Empty if the cluster is healthy.
    pub problems: Vec<Problem>,
    /// What needs an operator's attention, although the cluster works.
    pub warnings: Vec<String>,
    /// The load that more nodes cannot divide.
    pub hotspots: Vec<Hotspot>,
    /// The number of members that are up.
    pub nodes_up: u32,
    /// The number of partitions; 0 before there is a layout.
    pub partitions: u32,
    /// The number of replicas that have yet to move.
    pub moves: u32,
    /// The name of the node that responded.
    pub answered_by: String,
}

/// A condition that needs an operator's attention.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Problem {
    /// The category, such as `node_down` or `rebalance_stuck`. Later versions may add more.
    pub kind: String,
    /// The name of the affected node, if there is a single one.
    pub node: Option<String>,
    /// A human-readable description.
    pub message: String,
}

/// A partition that is most of a node's load. No other node can take over a part of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Hotspot {
    /// The node's name.
    pub node: String,
    /// Whether that load is stored data. Otherwise it is requests.
    pub is_data: bool,
    /// The keyspace's name.
    pub keyspace: String,
    /// The partition.
    pub partition: u32,
    /// Its share of that load, in thousandths.
    pub permille: u32,
    /// The cause and the remedy.
    pub message: String,
}

/// What stopping some nodes would do.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StopCheck {
    /// By keyspace, the number of partitions whose default reads or writes would fail.
    pub without_quorum: BTreeMap<String, u32>,
    /// The other nodes that cannot be counted on.
    pub problems: Vec<Problem>,
    /// The name of the node that responded.
    pub answered_by: String,
}

impl StopCheck {
    /// Whether every keyspace keeps its quorums.
    #[must_use]
    pub fn is_ok(&self) -> bool {
        self.without_quorum.is_empty()
    }
}

impl Health {
    /// Whether there are no problems.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.problems.is_empty()
    }
}

impl Problem {
    /// Whether the problem prevents rebalancing from finishing.
    #[must_use]
    pub fn blocks_rebalancing(&self) -> bool {
        self.kind == "rebalance_stuck"
    }
}

impl Admin<'_> {
    /// Returns the health of the cluster. One of the endpoints asks each member, for up to 1.5 s.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn health(self) -> Result<Health, Error> {
        let core = self.client.core();
        calls::health(&core.routes, core.config.timeout).await.map(Health::from)
    }

    /// Says whether every keyspace keeps its quorums without these nodes. It stops nothing.
    ///
    /// # Errors
    /// As [`Admin::status`], or no node has one of the names.
    pub async fn check_stop(
        self,
        nodes: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<StopCheck, Error> {
        let core = self.client.core();
        let request = v1::CheckStopRequest { nodes: nodes.into_iter().map(Into::into).collect() };
        let response = calls::check_stop(&core.routes, core.config.timeout, request).await?;
        Ok(StopCheck {
            without_quorum: response.without_quorum.into_iter().collect(),
            problems: response.problems.into_iter().map(problem).collect(),
            answered_by: response.answered_by,
        })
    }
}

fn problem(problem: v1::Problem) -> Problem {
    Problem {
        kind: problem.kind,
        node: Some(problem.node).filter(|name| !name.is_empty()),
        message: problem.message,
    }
}

impl From<v1::ShowHealthResponse> for Health {
    fn from(response: v1::ShowHealthResponse) -> Self {
        let hotspot = |v1::Hotspot { node, is_data, keyspace, partition, permille, message }| {
            Hotspot { node, is_data, keyspace, partition, permille, message }
        };
        Self {
            problems: response.problems.into_iter().map(problem).collect(),
            warnings: response.warnings,
            hotspots: response.hotspots.into_iter().map(hotspot).collect(),
            nodes_up: response.nodes_up,
            partitions: response.partitions,
            moves: response.moves,
            answered_by: response.answered_by,
        }
    }
}
