//! What the nodes of a layout lead and serve.

use kvorum_wire::v1;

/// How a layout spreads the requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Workload {
    /// The data centre whose replicas should lead, if an operator has named one.
    pub leading_centre: Option<String>,
    /// Sorted by name. Empty if an older node has responded.
    pub nodes: Vec<NodeWorkload>,
}

/// One node in a [`Workload`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct NodeWorkload {
    /// The node's name.
    pub name: String,
    /// The node's id.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub id: String,
    /// The partitions of which it is the first replica.
    pub leads: u32,
    /// The same after rebalancing.
    pub wanted_leads: u32,
    /// Their estimated share of the cluster's current requests, in thousandths.
    pub permille: u32,
    /// The same after rebalancing.
    pub wanted_permille: u32,
    /// The other nodes with which it shares a partition after rebalancing.
    pub partners: u32,
    /// The requests per second that it serves, for clients and as a replica.
    pub operations: u64,
}

impl Workload {
    pub(super) fn of(response: &v1::ShowLayoutResponse) -> Self {
        let node = |node: &v1::LayoutNode| {
            let workload = node.workload?;
            Some(NodeWorkload {
                name: node.name.clone(),
                id: node.id.clone(),
                leads: workload.leads,
                wanted_leads: workload.wanted_leads,
                permille: workload.permille,
                wanted_permille: workload.wanted_permille,
                partners: workload.partners,
                operations: workload.operations,
            })
        };
        Self {
            leading_centre: Some(response.leading_centre.clone()).filter(|dc| !dc.is_empty()),
            nodes: response.nodes.iter().filter_map(node).collect(),
        }
    }
}
