//! Cluster fixtures: layouts, keyspaces and views.

use std::sync::Arc;

use kvorum_cluster::{
    Address, Catalog, KeyspaceChange, Layout, LayoutMember, Mode, Settings, ViewMember,
};
use kvorum_gossip::State;
use kvorum_record::{ActorId, KeyspaceId, NodeId, RowVersion, Secret};
use kvorum_ring::{Partitions, Placement, Replication};

use super::super::super::*;
use super::ROW;

/// A layout of nodes in the given data centres, with the replicas and fallbacks of each partition.
fn layout_of(centres: &[&str], rows: Vec<Vec<u16>>, fallbacks: Vec<Vec<u16>>) -> Arc<Layout> {
    let member = |(n, dc): (u64, &&str)| LayoutMember {
        id: NodeId(n),
        name: format!("n{n}").into(),
        dc: (*dc).into(),
        rack: "rack".into(),
        weight: 1,
    };
    let partitions = Partitions::new(rows.len() as u32).unwrap();
    let members = (1..).zip(centres).map(member).collect();
    Arc::new(
        Layout::from_parts(1, Replication::PerCentre(3), members, partitions, rows, fallbacks)
            .unwrap(),
    )
}

/// Five nodes and one partition. The first `replicas` nodes hold it, and the rest are optionally
/// fallbacks.
pub(in super::super) fn layout(replicas: u16, fallbacks: bool) -> Arc<Layout> {
    let others = if fallbacks { (replicas..5).collect() } else { Vec::new() };
    layout_of(&["dc"; 5], vec![(0..replicas).collect()], vec![others])
}

/// Five nodes and one partition, held by nodes 2 to 4.
pub(in super::super) fn without_the_first() -> Arc<Layout> {
    layout_of(&["dc"; 5], vec![vec![1, 2, 3]], vec![vec![]])
}

/// One partition, held by the first three nodes, with the last node as its fallback.
pub(in super::super) fn large(nodes: u16) -> Arc<Layout> {
    layout_of(&vec!["dc"; usize::from(nodes)], vec![(0..3).collect()], vec![vec![nodes - 1]])
}

/// One partition with three replicas in each of two data centres: nodes 1 to 3 in `dc`, 4 to 6 in
/// `far`. Nodes 7 and 8, one in each, are optionally fallbacks.
pub(in super::super) fn two_centres(fallbacks: bool) -> Arc<Layout> {
    let others = if fallbacks { vec![6, 7] } else { Vec::new() };
    layout_of(
        &["dc", "dc", "dc", "far", "far", "far", "dc", "far"],
        vec![(0..6).collect()],
        vec![others],
    )
}

/// One partition, held by nodes 1 to 3 in `dc` and by node 4, so far the only node in `far`.
pub(in super::super) fn incomplete_centre() -> Arc<Layout> {
    layout_of(&["dc", "dc", "dc", "far"], vec![(0..4).collect()], vec![vec![]])
}

/// Two nodes in `dc`, which hold the one partition, and a third one in `far`.
pub(in super::super) fn one_data_centre_and_a_remote_node() -> Arc<Layout> {
    layout_of(&["dc", "dc", "far"], vec![vec![0, 1]], vec![vec![]])
}

/// Two data centres with three replicas and two fallbacks each. The higher-numbered fallback comes
/// first.
pub(in super::super) fn two_data_centres_with_fallbacks() -> Arc<Layout> {
    let centres = ["dc", "dc", "dc", "far", "far", "far", "dc", "far", "dc", "far"];
    layout_of(&centres, vec![(0..6).collect()], vec![vec![8, 6, 9, 7]])
}

/// A layout in which node 3 is the only replica of every partition.
pub(in super::super) fn all_on_the_third(partitions: usize) -> Arc<Layout> {
    layout_of(&["dc"; 5], vec![vec![2]; partitions], vec![vec![0, 1]; partitions])
}

/// A layout of four partitions: nodes 1, 2 and 3 hold the first and the third, 1, 4 and 5 the
/// second, and 2, 3 and 4 the last.
pub(in super::super) fn four_partitions() -> Arc<Layout> {
    let rows = vec![vec![0, 1, 2], vec![0, 3, 4], vec![0, 1, 2], vec![1, 2, 3]];
    layout_of(&["dc"; 5], rows, vec![Vec::new(); 4])
}

/// A `causal` keyspace.
pub(in super::super) const CARTS: KeyspaceId = KeyspaceId(3);
/// An `lww` keyspace with a TTL of 100 ms, in which reads and writes need at least two replicas.
pub(in super::super) const CODES: KeyspaceId = KeyspaceId(4);
/// A dropped keyspace.
pub(in super::super) const DROPPED: KeyspaceId = KeyspaceId(2);
/// A keyspace that is not in the catalog yet.
pub(in super::super) const UNKNOWN_KEYSPACE: KeyspaceId = KeyspaceId(5);
pub(in super::super) const SECRET: Secret = Secret([7; 32]);

/// The default keyspace and those above.
pub(in super::super) fn catalog() -> Arc<Catalog> {
    let settings = Settings { ttl_ms: Some(100), min_read: 2, min_write: 2, ..Settings::default() };
    let create = |name: &str, mode, settings: Settings| {
        KeyspaceChange::create_with(name, mode, Placement::Key, settings.into())
    };
    let changes = [
        create("gone", Mode::Causal, Settings::default()),
        create("carts", Mode::Causal, Settings::default()),
        create("codes", Mode::Lww, settings),
        KeyspaceChange::Drop { name: "gone".into() },
    ];
    let founded = Catalog::found(SECRET);
    Arc::new(changes.iter().fold(founded, |catalog, change| catalog.apply(change).unwrap().0))
}

/// The inputs of a node's cluster view.
#[derive(Clone)]
pub(in super::super) struct ViewSpec {
    pub(in super::super) me: u64,
    pub(in super::super) layout: Option<Arc<Layout>>,
    pub(in super::super) catalog: Arc<Catalog>,
    /// The newest catalog version that other members advertise.
    pub(in super::super) newest_catalog: u64,
    pub(in super::super) down: Vec<u64>,
    /// The recovering nodes, which may include this one.
    pub(in super::super) recovering: Vec<u64>,
    /// The version of every replica set.
    pub(in super::super) row: RowVersion,
}

impl ViewSpec {
    pub(in super::super) fn view(&self) -> Arc<View> {
        let placed = self.layout.as_deref().map_or_default(Layout::members);
        let dc_of = |n: u64| {
            placed
                .iter()
                .find(|member| member.id.0 == n)
                .map_or("dc".into(), |member| member.dc.clone())
        };
        let member = |n: u64| ViewMember {
            name: format!("n{n}").into(),
            peer: Address::from("peer"),
            client: Address::from("client"),
            actor: ActorId(n),
            dc: dc_of(n),
            state: if self.down.contains(&n) { State::Down } else { State::Up },
            catalog: self.newest_catalog,
        };
        let members = (1..=placed.len().max(5) as u64).map(|n| (NodeId(n), member(n))).collect();
        let layout = self.layout.as_ref().map(|layout| {
            let recovering_node = self.recovering.iter().map(|n| NodeId(*n));
            recovering_node
                .fold(layout.renewed(self.row), |layout, id| layout.with_lost(id, self.row))
        });
        let (layout, catalog) = (layout.map(Arc::new), self.catalog.clone());
        let view =
            View::new(NodeId(self.me), None, layout, catalog, members, &dc_of(self.me), None);
        view.into()
    }
}

/// The view of a node that considers the nodes in `down` to be down.
pub(in super::super) fn view(me: u64, layout: Option<Arc<Layout>>, down: &[u64]) -> Arc<View> {
    ViewSpec {
        me,
        layout,
        catalog: catalog(),
        newest_catalog: 0,
        down: down.to_vec(),
        recovering: Vec::new(),
        row: ROW,
    }
    .view()
}
