//! Predicts the nodes' load after a decommission, from the layout that the cluster plans for it.
//! Racks, data centres and weights decide who takes the replicas over, so the shares are not even.

use std::collections::BTreeMap;

use kvorum_client::Member;

/// What the cluster would do if one node left.
#[derive(Debug)]
pub(crate) struct Plan {
    /// The node that would leave.
    pub(crate) leaver: String,
    /// The epoch of the layout from which the plan starts.
    pub(crate) epoch: u64,
    /// By name, the number of replicas that each node would hold; or why there is no such layout.
    pub(crate) replicas: Result<BTreeMap<String, u32>, String>,
}

/// One node's part in a [`Plan`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Forecast<'a> {
    node: &'a Member,
    leaver: &'a Member,
    /// The number of replicas that `node` would hold.
    replicas: u32,
}

impl<'a> Forecast<'a> {
    /// A node that `planned` does not name keeps its replicas.
    pub(crate) fn new(
        node: &'a Member,
        leaver: &'a Member,
        planned: Option<&BTreeMap<String, u32>>,
    ) -> Self {
        let replicas = planned.and_then(|planned| planned.get(&node.name));
        Self { node, leaver, replicas: replicas.copied().unwrap_or(node.partitions) }
    }

    /// Scales a figure of the node that grows with the number of its replicas.
    pub(crate) fn scale(self, figure: u64) -> u64 {
        figure.saturating_mul(self.replicas.into()) / u64::from(self.node.partitions.max(1))
    }

    /// The node's operations per second. The replicas that it gains may be busier than its own.
    pub(crate) fn operations(self) -> u64 {
        let own = self.node.load.operations;
        let gained = self.replicas.saturating_sub(self.node.partitions);
        if gained == 0 {
            return self.scale(own);
        }
        let inherited = self.leaver.load.operations.saturating_mul(gained.into())
            / u64::from(self.leaver.partitions.max(1));
        self.scale(own).max(own.saturating_add(inherited))
    }
}
