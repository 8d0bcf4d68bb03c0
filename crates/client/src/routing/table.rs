//! The routing table: the replicas of each partition. `refresh.rs` fetches the topology, and
//! `route.rs` uses the table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_ring::{Partitions, Placement};
use kvorum_wire::v1::{RangeRequest, Ranges, TopologyResponse, TopologyRow};

use crate::routing::node::Node;
use crate::routing::route::Target;

/// The nodes of a cluster, and the replica set of each partition.
#[derive(Debug)]
pub(crate) struct Table {
    pub(crate) epoch: u64,
    partitions: Partitions,
    /// The keyspaces whose placement is not `key`.
    placements: BTreeMap<String, Placement>,
    /// The keyspaces with placement `range`.
    ranges: BTreeMap<String, Ranges>,
    /// The pool of each keyspace with its own replication.
    pools: BTreeMap<String, u32>,
    pub(crate) nodes: Vec<Listed>,
    /// The replicas of each partition of all pools, as indexes into `nodes`, in the order to try
    /// them.
    rows: Vec<Box<[u32]>>,
    /// The same replicas in the order in which they are preferred as leaders.
    leaders: Vec<Box<[u32]>>,
}

#[derive(Debug)]
pub(crate) struct Listed {
    pub(crate) node: Arc<Node>,
    pub(crate) up: bool,
    /// Whether it is in one of the data centres that the client stays in.
    pub(crate) local: bool,
    /// A number that it shares with exactly the nodes of its data centre.
    pub(crate) centre: usize,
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
    /// Builds the table, which prefers the data centres in `home`; `node` finds or creates the node
    /// for an address. Returns `None` if the cluster has no layout yet, or the topology is invalid.
    pub(crate) fn new(
        topology: TopologyResponse,
        home: &BTreeSet<String>,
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
        let mut centres: BTreeMap<&str, usize> = BTreeMap::new();
        for listed in &topology.nodes {
            let has_address = !listed.client.is_empty();
            indexes.push(has_address.then_some(nodes.len() as u32));
            if has_address {
                let local = home.contains(&listed.dc);
                let unused = centres.len();
                let centre = *centres.entry(&listed.dc).or_insert(unused);
                nodes.push(Listed { node: node(&listed.client)?, up: listed.up, local, centre });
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
        let all_rows = || topology.rows.iter().chain(&topology.pool_rows);
        let rows = all_rows().map(|it| row(it, true)).collect::<Option<_>>()?;
        let leaders = all_rows().map(|it| row(it, false)).collect::<Option<_>>()?;
        let placements = topology
            .placements
            .into_iter()
            .filter_map(|(name, number)| Some((name, Placement::from_number(number)?)))
            .collect();
        let ranges = topology.ranges.into_iter().collect();
        let pools = topology.pools.into_iter().collect();
        let epoch = topology.epoch;
        Some(Table { epoch, partitions, placements, ranges, pools, nodes, rows, leaders })
    }

    /// Whether the keyspace has a placement other than `key`.
    pub(crate) fn has_groups(&self, keyspace: &str) -> bool {
        self.placements.contains_key(keyspace)
    }

    /// The partition whose replicas should get a request. The topology and the cursors of scans
    /// count partitions within the keyspace's pool, but other cursors name them already.
    pub(crate) fn partition_of(&self, keyspace: &str, target: Target<'_>) -> Option<u32> {
        let partition = self.partition_in_pool(keyspace, target)?;
        let count = self.partitions.count();
        match self.pools.get(keyspace) {
            Some(pool) if partition < count => pool.checked_mul(count)?.checked_add(partition),
            _ => Some(partition),
        }
    }

    fn partition_in_pool(&self, keyspace: &str, target: Target<'_>) -> Option<u32> {
        let placement = self.placements.get(keyspace).copied().unwrap_or_default();
        if let Placement::Range(_) = placement {
            return partition_in_ranges(self.ranges.get(keyspace)?, target);
        }
        let partition = match target {
            Target::Key(key) | Target::Leader(key) => placement.partition_of(self.partitions, key),
            Target::Range(range) => {
                let end = range.end.as_deref();
                placement.partition_of_range(self.partitions, &range.prefix, &range.start, end)?
            }
            Target::Partition(partition) => match placement {
                Placement::Single(only) => only,
                _ => return Some(partition),
            },
            Target::Anything => return None,
        };
        Some(partition.0.into())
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

/// The partition of the range in which a request starts. Any node forwards one that is misrouted.
fn partition_in_ranges(ranges: &Ranges, target: Target<'_>) -> Option<u32> {
    let index = match target {
        Target::Key(key) | Target::Leader(key) => index_of_key(ranges, key),
        Target::Range(read) => index_of_page(ranges, read),
        Target::Partition(partition) => return Some(partition),
        Target::Anything => return None,
    };
    ranges.partitions.get(index).copied()
}

fn index_of_key(ranges: &Ranges, key: &[u8]) -> usize {
    ranges.split_at.partition_point(|boundary| boundary[..] <= *key)
}

fn index_of_page(ranges: &Ranges, read: &RangeRequest) -> usize {
    if !read.reverse {
        let first = (&read.prefix).max(&read.start);
        return index_of_key(ranges, read.after.as_ref().map_or(first, |after| after.max(first)));
    }
    ranges.split_at.partition_point(|boundary| {
        let is_before_ends = read.end.iter().chain(&read.after).all(|end| boundary < end);
        is_before_ends && (*boundary < read.prefix || boundary.starts_with(&read.prefix))
    })
}

#[cfg(test)]
mod tests {
    use kvorum_ring::Token;
    use kvorum_wire::v1::TopologyNode;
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
            placements: [("tag".to_owned(), 1), ("single".to_owned(), 3)].into(),
            ..Default::default()
        }
    }

    fn table(topology: TopologyResponse, dc: Option<&str>) -> Option<Table> {
        let home = dc.map(String::from).into_iter().collect();
        Table::new(topology, &home, |address| {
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
    async fn a_keys_partition_follows_the_placement() {
        let table = table(topology(), None).unwrap();
        let expected = |key: &[u8]| u32::from(Token::of(key).0 >= 1 << 63);
        for key in ["a", "b", "c", "d", "{a}e"] {
            let target = Target::Key(key.as_bytes());
            assert_eq!(table.partition_of("key", target), Some(expected(key.as_bytes())), "{key}");
            assert_eq!(table.partition_of("single", target), Some(1));
        }
        let range = RangeRequest { prefix: "{foo}".into(), ..Default::default() };
        assert_eq!(table.partition_of("tag", Target::Range(&range)), Some(1));
        assert_eq!(table.partition_of("key", Target::Range(&range)), None);
        assert_eq!(table.partition_of("single", Target::Partition(0)), Some(1));
    }

    #[tokio::test]
    async fn a_keyspace_with_a_pool_is_routed_to_the_replicas_of_that_pool() {
        let mut topology = topology();
        topology.pools = [("tag".to_owned(), 1), ("single".to_owned(), 2)].into();
        topology.pool_rows = [0, 0, 1, 2].map(|node| TopologyRow { nodes: vec![node] }).into();
        let table = table(topology, None).unwrap();
        assert_eq!(table.partition_of("tag", Target::Key(b"{foo}")), Some(3));
        for cursor in [1, 3] {
            assert_eq!(table.partition_of("tag", Target::Partition(cursor)), Some(3));
        }
        assert_eq!(table.partition_of("single", Target::Leader(b"a")), Some(5));
        assert_eq!(table.partition_of("key", Target::Partition(1)), Some(1));
        assert_eq!(replicas(&table, 3), ["a:1"]);
        assert_eq!(replicas(&table, 5), ["c:1"]);
    }

    #[tokio::test]
    async fn a_request_goes_to_the_range_in_which_it_starts() {
        let mut topology = topology();
        let placement = Placement::Range(kvorum_ring::PartitionId(1));
        let ranges = Ranges {
            split_at: vec!["g".into(), "p".into()],
            partitions: vec![1, 0, 1],
            versions: Vec::new(),
        };
        topology.placements.insert("range".into(), placement.to_number());
        topology.ranges.insert("range".into(), ranges);
        let table = table(topology, None).unwrap();
        for (key, partition) in [("a", 1), ("g", 0), ("oz", 0), ("p", 1)] {
            let target = Target::Leader(key.as_bytes());
            assert_eq!(table.partition_of("range", target), Some(partition), "{key}");
        }
        let of = |read| table.partition_of("range", Target::Range(&read)).unwrap();
        let reverse = || RangeRequest { reverse: true, ..Default::default() };
        assert_eq!(of(RangeRequest { after: Some("h".into()), ..Default::default() }), 0);
        assert_eq!(of(RangeRequest { prefix: "h".into(), ..reverse() }), 0);
        assert_eq!(of(RangeRequest { end: Some("p".into()), ..reverse() }), 0);
        assert_eq!(of(reverse()), 1);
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
