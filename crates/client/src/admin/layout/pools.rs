//! The keyspaces with their own replication in a layout, and the replicas that a replication gets.

use std::collections::BTreeMap;

use kvorum_ring::Replication;
use kvorum_wire::v1;

use crate::Layout;

/// The partitions of a keyspace with its own replication. With Q partitions in the cluster, they
/// are numbered from `number` × Q.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Pool {
    /// The pool's number, from 1.
    pub number: u32,
    /// The keyspace's name; `None` if the user may not see the keyspace.
    pub keyspace: Option<String>,
    /// The replication factor per data centre, in the syntax of `--replication`.
    pub replication: String,
}

impl Pool {
    /// The pool's replication factor in a data centre.
    #[must_use]
    pub fn factor(&self, dc: &str) -> u32 {
        factor(&self.replication, dc)
    }

    pub(super) fn from_wire(pool: v1::Pool) -> Pool {
        Pool {
            number: pool.number,
            keyspace: Some(pool.keyspace).filter(|name| !name.is_empty()),
            replication: pool.replication,
        }
    }
}

impl Layout {
    /// The number of replicas that the cluster's or a pool's `replication` gets in each data centre
    /// that has any, once rebalancing is complete. It is below the factor with too few nodes.
    #[must_use]
    pub fn replicas_by_centre(&self, replication: &str) -> BTreeMap<&str, u32> {
        let mut centres: BTreeMap<&str, u32> = BTreeMap::new();
        for node in self.nodes.iter().filter(|node| node.wanted > 0) {
            *centres.entry(&node.dc).or_default() += 1;
        }
        for (dc, nodes) in &mut centres {
            *nodes = factor(replication, dc).min(*nodes);
        }
        centres.retain(|_, replicas| *replicas > 0);
        centres
    }
}

fn factor(replication: &str, dc: &str) -> u32 {
    replication.parse::<Replication>().map_or(0, |parsed| parsed.factor(dc).into())
}
