//! Predicts the nodes' load after a decommission, from the layout that the cluster plans for it.
//! Racks, data centres and weights decide who takes the replicas over, so the shares are not even.

use std::collections::BTreeMap;

use kvorum_client::{Layout, Member};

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

/// Refuses a layout in which the data centre `dc` has too few nodes for a keyspace with its
/// own replication. The cluster itself lets an operator give up the last node of a data centre.
pub(crate) fn check_pools(planned: &Layout, dc: &str) -> Result<(), String> {
    for pool in &planned.pools {
        let replicas = planned.replicas_by_centre(&pool.replication);
        if replicas.get(dc).copied().unwrap_or(0) < pool.factor(dc) {
            let owner = match &pool.keyspace {
                Some(name) => format!("keyspace `{name}`"),
                None => "a hidden keyspace".to_owned(),
            };
            return Err(format!(
                "data centre {dc} would have too few nodes for {owner}, which has replication {}",
                pool.replication
            ));
        }
    }
    Ok(())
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

#[cfg(test)]
mod tests {
    use kvorum_client::{LayoutNode, Pool};

    use super::*;

    #[test]
    fn a_data_centre_keeps_the_nodes_that_a_pool_needs() {
        let node = |name: &str, dc: &str, wanted| LayoutNode {
            name: name.into(),
            id: name.into(),
            dc: dc.into(),
            rack: "rack1".into(),
            weight: wanted,
            state: "up".into(),
            partitions: 1,
            wanted,
        };
        let check_without_n3 = |replication: &str| {
            let mut pool = Pool::default();
            pool.replication = replication.into();
            let planned = Layout {
                epoch: 2,
                partitions: 1,
                replication: "paris=2".into(),
                pools: vec![pool],
                nodes: vec![node("n1", "paris", 1), node("n2", "paris", 1), node("n3", "rome", 0)],
                moves: Vec::new(),
                bytes: 0,
                warnings: Vec::new(),
                answered_by: "n1".into(),
            };
            check_pools(&planned, "rome")
        };
        assert_eq!(check_without_n3("paris=3"), Ok(()));
        assert!(check_without_n3("paris=2,rome=1").unwrap_err().contains("centre rome"));
    }
}
