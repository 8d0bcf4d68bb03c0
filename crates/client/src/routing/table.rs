//! The routing table: the replicas of each partition. `refresh.rs` fetches the topology, and
//! `route.rs` uses the table.

use std::sync::Arc;

use kvorum_ring::{Partitions, Token};
use kvorum_wire::internal::v1::{TopologyResponse, TopologyRow};

use crate::routing::node::Node;

/// The nodes of a cluster, and the replica set of each partition.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) epoch: u64,
    partitions: Partitions,
    pub(crate) nodes: Vec<Listed>,
    /// Each partition's replicas, as indexes into `nodes`, in the order to try them.
    rows: Vec<Box<[u32]>>,
    /// The same replicas in the order in which they are preferred as leaders.
    leaders: Vec<Box<[u32]>>,
}

#[derive(Debug)]
pub(crate) struct Listed {
    pub(crate) node: Arc<Node>,
    pub(crate) up: bool,
    local: bool,
}

/// Which of the live replicas comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    /// The first in the client's data centre.
    Nearest,
    /// The first of all, which is the preferred leader.
    Leader,
}

impl Table {
    /// Builds the table; `node` finds or creates the node for an address. Returns `None` if the
    /// cluster has no layout yet, or the topology is invalid.
    pub(crate) fn new(
        topology: TopologyResponse,
        dc: Option<&str>,
        mut node: impl FnMut(&str) -> Option<Arc<Node>>,
    ) -> Option<Table> {
        let partitions = Partitions::new(topology.partitions).ok()?;
        if topology.rows.len() != partitions.count() as usize {
            return None;
        }
        let mut nodes: Vec<Listed> = Vec::new();
        // Maps topology indexes to indexes in `nodes`. A member has no address if the reporting
        // node has not heard from it since starting.
        let mut indexes: Vec<Option<u32>> = Vec::new();
        for listed in &topology.nodes {
            let has_address = !listed.client.is_empty();
            indexes.push(has_address.then_some(nodes.len() as u32));
            if has_address {
                let local = dc.is_none_or(|dc| dc == listed.dc);
                nodes.push(Listed { node: node(&listed.client)?, up: listed.up, local });
            }
        }
        let row = |row: &TopologyRow, prefers_local: bool| {
            let held = row.nodes.iter().map(|&index| indexes.get(index as usize).copied());
            held.collect::<Option<Vec<_>>>().map(|held| {
                let mut row: Vec<u32> = held.into_iter().flatten().collect();
                // The sort is stable, so ties keep the layout's order of preference.
                row.sort_by_key(|&index| {
                    let listed = &nodes[index as usize];
                    (!listed.up, prefers_local && !listed.local)
                });
                row.into_boxed_slice()
            })
        };
        let rows = topology.rows.iter().map(|it| row(it, true)).collect::<Option<_>>()?;
        let leaders = topology.rows.iter().map(|it| row(it, false)).collect::<Option<_>>()?;
        Some(Table { epoch: topology.epoch, partitions, nodes, rows, leaders })
    }

    pub(crate) fn partition_of(&self, key: &[u8]) -> u32 {
        u32::from(self.partitions.of(Token::of(key)).0)
    }

    /// Returns a partition's replicas in the order to try them; empty if it is out of range.
    pub(crate) fn replicas(&self, partition: u32, order: Order) -> impl Iterator<Item = &Listed> {
        let rows = match order {
            Order::Nearest => &self.rows,
            Order::Leader => &self.leaders,
        };
        let row = rows.get(partition as usize).map_or(&[][..], |row| row);
        row.iter().map(|&index| &self.nodes[index as usize])
    }

    /// Returns the node with this address, if it is listed.
    pub(crate) fn find(&self, address: &str) -> Option<&Arc<Node>> {
        self.nodes.iter().map(|listed| &listed.node).find(|node| node.address() == address)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_wire::internal::v1::TopologyNode;
    use tokio::sync::Notify;

    use super::*;
    use crate::transport::dialer::Dialer;

    fn topology() -> TopologyResponse {
        let node = |client: &str, dc: &str, up| TopologyNode {
            client: client.into(),
            dc: dc.into(),
            up,
            ..Default::default()
        };
        TopologyResponse {
            epoch: 1,
            partitions: 2,
            nodes: vec![
                node("a:1", "dc1", true),
                node("b:1", "dc2", true),
                node("c:1", "dc2", false),
            ],
            rows: vec![TopologyRow { nodes: vec![2, 0, 1] }, TopologyRow { nodes: vec![1] }],
        }
    }

    fn table(topology: TopologyResponse, dc: Option<&str>) -> Option<Table> {
        Table::new(topology, dc, |address| {
            Node::new(address, 1, Arc::new(Notify::new()), Dialer::default()).ok().map(Arc::new)
        })
    }

    fn replicas(table: &Table, partition: u32) -> Vec<&str> {
        table.replicas(partition, Order::Nearest).map(|listed| listed.node.address()).collect()
    }

    #[tokio::test]
    async fn live_local_replicas_come_first() {
        let anywhere = table(topology(), None).unwrap();
        assert_eq!(replicas(&anywhere, 0), ["a:1", "b:1", "c:1"]);
        assert_eq!(replicas(&anywhere, 1), ["b:1"]);
        assert_eq!(replicas(&anywhere, 2), Vec::<&str>::new());
        let near = table(topology(), Some("dc2")).unwrap();
        assert_eq!(replicas(&near, 0), ["b:1", "a:1", "c:1"]);
        let leaders: Vec<_> = near.replicas(0, Order::Leader).map(|it| it.node.address()).collect();
        assert_eq!(leaders, ["a:1", "b:1", "c:1"]);
    }

    #[tokio::test]
    async fn a_replica_without_an_address_is_skipped() {
        let mut topology = topology();
        topology.nodes[0].client.clear();
        let table = table(topology, None).unwrap();
        assert_eq!(replicas(&table, 0), ["b:1", "c:1"]);
        assert_eq!(replicas(&table, 1), ["b:1"]);
    }

    #[tokio::test]
    async fn a_keys_partition_follows_its_token() {
        let table = table(topology(), None).unwrap();
        let expected = |key: &[u8]| u32::from(Token::of(key).0 >= 1 << 63);
        for key in ["a", "b", "c", "d", "{a}e"] {
            assert_eq!(table.partition_of(key.as_bytes()), expected(key.as_bytes()), "{key}");
        }
    }

    #[tokio::test]
    async fn an_invalid_topology_gives_no_table() {
        let broken = |change: fn(&mut TopologyResponse)| {
            let mut topology = topology();
            change(&mut topology);
            table(topology, None).is_none()
        };
        assert!(!broken(|_| ()));
        assert!(broken(|it| it.partitions = 0));
        assert!(broken(|it| it.partitions = 3));
        assert!(broken(|it| it.partitions = 4));
        assert!(broken(|it| it.rows[1].nodes.push(3)));
        assert!(broken(|it| it.nodes[0].client = "no address".into()));
    }
}
