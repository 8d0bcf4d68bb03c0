//! The facts about a cluster that every user may read, unlike its status.

use std::collections::BTreeMap;

use kvorum_wire::v1;

use crate::admin::calls;
use crate::{Client, Error};

/// A cluster's identity and size.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outline {
    /// The cluster's id; empty while the node has no layout.
    pub cluster: String,
    /// The number of partitions.
    pub partitions: u32,
    /// The number of replicas in each data centre that has any, of the partition with the fewest.
    /// It is below the replication factor if there are too few nodes.
    pub replicas: Vec<u32>,
}

impl Client {
    /// Returns the cluster's id, partitions and replicas. Unlike
    /// [`Admin::status`](crate::Admin::status), this does not need the right `monitor`.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status).
    pub async fn outline(&self) -> Result<Outline, Error> {
        let core = self.core();
        let (topology, cluster) =
            calls::topology_with_cluster(&core.routes, core.config.timeout).await?;
        let replicas = fewest_replicas(&topology);
        Ok(Outline { cluster, partitions: topology.partitions, replicas })
    }
}

fn fewest_replicas(topology: &v1::TopologyResponse) -> Vec<u32> {
    let smallest = topology.rows.iter().min_by_key(|row| row.nodes.len());
    let mut by_centre = BTreeMap::new();
    for &index in smallest.iter().flat_map(|row| &row.nodes) {
        let centre = topology.nodes.get(index as usize).map(|node| &node.dc);
        *by_centre.entry(centre).or_default() += 1;
    }
    by_centre.into_values().collect()
}
