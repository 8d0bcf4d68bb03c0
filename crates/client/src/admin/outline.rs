//! The facts about a cluster that every user may read, unlike its status.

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
}

impl Client {
    /// Returns the cluster's id and number of partitions. Unlike [`Client::status`], this does not
    /// need the right `monitor`.
    ///
    /// # Errors
    /// As [`Client::status`].
    pub async fn outline(&self) -> Result<Outline, Error> {
        let core = self.core();
        match calls::topology_with_cluster(&core.routes, core.config.timeout).await? {
            (topology, Some(cluster)) => Ok(Outline { cluster, partitions: topology.partitions }),
            // Older nodes report their cluster only in their status.
            (_, None) => {
                let status = self.status().await?;
                Ok(Outline { cluster: status.cluster, partitions: status.partitions })
            }
        }
    }
}
