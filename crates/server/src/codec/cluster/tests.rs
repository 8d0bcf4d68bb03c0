mod costs;

use kvorum_cluster::{KeyspaceChange, Mode, Settings};
use kvorum_record::Secret;
use kvorum_ring::{Placement, Replication};
use prost::Message;

use super::*;

/// A cluster with this replication factor and two keyspaces.
pub(crate) fn cluster(replicas: u8) -> Cluster {
    let founder = |id: u64| {
        let (dc, rack) = ("dc1".into(), "rack1".into());
        let name = format!("n{id}").into();
        let member = LayoutMember { id: NodeId(id), name, dc, rack, weight: 2 };
        Candidate { member, directory: DirectoryId(id << 40) }
    };
    let plan = Plan {
        nodes: 1,
        partitions: Partitions::new(16).unwrap(),
        replication: Replication::PerCentre(replicas),
        pair_bytes: 65_536,
    };
    let founders: Vec<Candidate> = (1..=replicas.into()).map(founder).collect();
    let cluster = Cluster::found(ClusterId(7), Secret([8; 32]), 7, plan, &founders).unwrap();
    let (mode, settings) = (Mode::Causal, Settings::default());
    let create = KeyspaceChange::create_with("carts", mode, Placement::Key, settings.into());
    cluster.apply(ChangeId { node: NodeId(2), ticket: u64::MAX }, &create).unwrap().0
}

fn state() -> SavedState {
    let cluster = Arc::new(cluster(3));
    let ballot = Ballot { round: 5, by: ActorId(6) };
    let next = cluster.recovered(9, Secret([1; 32]), cluster.voters[1]);
    let acceptor = Acceptor::from_parts(Some(ballot), Some((ballot, Arc::new(next))));
    let votes = Some(Seat::from_parts(cluster.version.next(), acceptor));
    let known = [(NodeId(2), "p:2".into())].into();
    SavedState { cluster: Some(cluster), votes, known }
}

#[test]
fn a_saved_state_round_trips_and_a_corrupt_one_is_rejected() {
    let wire = saved_state_to_wire(&state());
    let bytes = wire.encode_to_vec();
    let found = saved_state_from_wire(v1::SavedState::decode(&bytes[..]).unwrap());
    assert_eq!(found.unwrap(), state());
    let broken = |spoil: fn(&mut v1::ClusterState)| {
        let mut wire = wire.clone();
        spoil(wire.state.as_mut().unwrap());
        saved_state_from_wire(wire).unwrap_err()
    };
    let row = |state: &mut v1::ClusterState| {
        state.layout.as_mut().unwrap().rows[0].replicas[0] = 70_000;
    };
    assert!(matches!(broken(row), BadCluster::MemberIndex(70_000)));
    let highest = |state: &mut v1::ClusterState| {
        state.version.as_mut().unwrap().number = u64::MAX;
    };
    assert!(matches!(broken(highest), BadCluster::Version(u64::MAX)));
    assert!(matches!(broken(|state| state.plan = None), BadCluster::Missing("plan")));
    assert!(matches!(broken(|state| state.catalog = None), BadCluster::Missing("catalog")));
}

#[test]
fn format_1_makes_the_bootstrap_node_the_only_voter() {
    let cluster = cluster(3);
    let mut catalog = catalog_to_wire(&cluster.catalog);
    catalog.charter = Some(v1::Charter { founder: 2, secret: catalog.secret.split_off(0) });
    let mut wire = v1::SavedState {
        cluster: Some(7),
        layout: cluster.layout.as_deref().map(layout_to_wire),
        catalog: Some(catalog),
        ..v1::SavedState::default()
    };
    let found = saved_state_from_wire(wire.clone()).unwrap().cluster.unwrap();
    assert_eq!((found.id, found.version.line, found.version.number), (ClusterId(7), 0, 2));
    assert_eq!(found.voters, [Voter { node: NodeId(2), directory: DirectoryId(0) }]);
    assert_eq!((&found.layout, &found.catalog), (&cluster.layout, &cluster.catalog));
    // Without a layout, no node held data.
    wire.layout = None;
    assert_eq!(saved_state_from_wire(wire).unwrap().cluster, None);
}

#[test]
fn exclusions_and_the_transfer_rate_survive_encoding() {
    let exclusion = |node, reason, partitions: &[u16]| {
        let partitions = partitions.iter().copied().map(PartitionId).collect();
        Exclusion::new(NodeId(node), format!("n{node}").into(), reason, partitions)
    };
    let exclusions = vec![
        exclusion(8, ExclusionReason::Lost, &[0, 15]),
        exclusion(9, ExclusionReason::KeptOut, &[]),
    ];
    let layout = Layout::clone(cluster(3).layout.as_ref().unwrap()).with_exclusions(exclusions);
    for rate in [0, 4096] {
        let layout = layout.clone().with_transfer_rate(Some(TransferRate::new(rate, 5)));
        assert_eq!(layout_from_wire(layout_to_wire(&layout)).unwrap(), layout);
    }
}
