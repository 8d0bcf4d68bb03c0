//! The facts about a cluster that every user may read, unlike its status.

use std::collections::BTreeMap;

use kvorum_wire::v1;

use crate::admin::calls;
use crate::{Client, Error, Keyspace};

/// A cluster's identity and size.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outline {
    /// The cluster's id; empty while the node has no layout.
    pub cluster: String,
    /// The number of partitions over which a keyspace is spread.
    pub partitions: u32,
    /// The number of replicas in each data centre that has any, of the partition with the fewest.
    /// It is below the replication factor if there are too few nodes. For a keyspace with its own
    /// replication, see [`Outline::replicas_of`].
    pub replicas: Vec<u32>,
    /// The number of nodes in each data centre, whether they are up or not.
    pub centres: BTreeMap<String, u32>,
    /// As `replicas`, for the pools from 1 on.
    pool_replicas: Vec<Vec<u32>>,
}

impl Outline {
    /// As [`Outline::replicas`], for one keyspace.
    #[must_use]
    pub fn replicas_of(&self, keyspace: &Keyspace) -> &[u32] {
        let index = keyspace.pool.checked_sub(1);
        index.and_then(|index| self.pool_replicas.get(index as usize)).unwrap_or(&self.replicas)
    }

    fn new(cluster: String, topology: &v1::TopologyResponse) -> Outline {
        let mut centres = BTreeMap::new();
        for node in &topology.nodes {
            *centres.entry(node.dc.clone()).or_default() += 1;
        }
        let pools = topology.pool_rows.chunks(topology.partitions.max(1) as usize);
        Outline {
            cluster,
            partitions: topology.partitions,
            replicas: fewest_replicas(&topology.rows, &topology.nodes),
            centres,
            pool_replicas: pools.map(|rows| fewest_replicas(rows, &topology.nodes)).collect(),
        }
    }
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
        Ok(Outline::new(cluster, &topology))
    }
}

fn fewest_replicas(rows: &[v1::TopologyRow], nodes: &[v1::TopologyNode]) -> Vec<u32> {
    let smallest = rows.iter().min_by_key(|row| row.nodes.len());
    let mut by_centre = BTreeMap::new();
    for &index in smallest.iter().flat_map(|row| &row.nodes) {
        let centre = nodes.get(index as usize).map(|node| &node.dc);
        *by_centre.entry(centre).or_default() += 1;
    }
    by_centre.into_values().collect()
}
