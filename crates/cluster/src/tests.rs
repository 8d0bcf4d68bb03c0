//! Tests of state transitions and voter selection.

use kvorum_ring::{Partitions, Placement, Replication};

use super::*;
use crate::Mode;

const ID: ClusterId = ClusterId(7);
const SECRET: Secret = Secret([1; 32]);

fn candidate((id, dc): (u64, &str)) -> Candidate {
    let member = LayoutMember {
        id: NodeId(id),
        name: format!("n{id}").into(),
        dc: dc.into(),
        rack: "rack1".into(),
        weight: 1,
    };
    Candidate { member, directory: DirectoryId(100 + id) }
}

fn plan(nodes: u32) -> Plan {
    Plan {
        nodes,
        partitions: Partitions::new(8).unwrap(),
        replication: Replication::PerCentre(3),
        pair_bytes: 4096,
    }
}

fn found(nodes: u32, founders: &[Candidate]) -> Cluster {
    Cluster::found(ID, SECRET, 7, plan(nodes), founders).unwrap()
}

fn create(name: &str) -> KeyspaceChange {
    KeyspaceChange::create(name, Mode::Lww, Placement::Key)
}

fn change(ticket: u64) -> ChangeId {
    ChangeId { node: NodeId(1), ticket }
}

#[test]
fn a_cluster_is_laid_out_as_planned_when_enough_are_present() {
    let all = [(1, "a"), (2, "a"), (3, "a")].map(candidate);
    let small = found(3, &all[..1]);
    assert_eq!((small.version, small.layout.is_none()), (ClusterVersion::FIRST, true));
    let placed = small.laid_out(&all).unwrap();
    assert_eq!((placed.version.number, placed.members().len()), (2, 3));
    assert_eq!(placed.catalog.version(), 2, "the catalog shares the cluster's version number");
    assert_eq!(placed.layout.as_ref().unwrap().pair_bytes(), 4096);
    assert_eq!(
        found(3, &all).members().len(),
        3,
        "enough initial members get a layout immediately"
    );
}

#[test]
fn change_ids_are_recorded_and_a_no_op_keeps_the_version() {
    let cluster = found(1, &[candidate((1, "a"))]);
    let (next, made) = cluster.apply(change(1), &create("carts")).unwrap();
    assert_eq!((next.version, next.changes.clone()), (cluster.version.next(), vec![change(1)]));
    let (same, there) = next.apply(change(2), &create("carts")).unwrap();
    assert_eq!((same, there), (next.clone(), made));
    let many = (2..400).fold(next, |cluster, ticket| {
        let create = create(&format!("k{ticket}"));
        cluster.apply(change(ticket), &create).unwrap().0
    });
    assert_eq!(
        (many.changes.len(), many.changes[0], many.changes[255]),
        (256, change(144), change(399))
    );
}

#[test]
fn voters_are_few_and_spread_over_data_centres() {
    let count = |members: u64| {
        let all: Vec<Candidate> = (1..=members).map(|id| candidate((id, "a"))).collect();
        found(1, &all).voters.len()
    };
    assert_eq!([1, 2, 3, 4, 5, 9].map(count), [1, 1, 3, 3, 5, 5]);
    let spread = [(1, "a"), (2, "a"), (3, "a"), (4, "b"), (5, "c"), (6, "c")].map(candidate);
    let voters: Vec<u64> = found(1, &spread).voters.iter().map(|voter| voter.node.0).collect();
    assert_eq!(voters, [1, 2, 4, 5, 6]);
}

#[test]
fn an_absent_voter_is_replaced_if_there_is_a_candidate() {
    let all = [1, 2, 3, 4].map(|id| candidate((id, "a")));
    let cluster = found(1, &all);
    let names = |cluster: &Cluster| cluster.voters.iter().map(|it| it.node.0).collect::<Vec<_>>();
    assert_eq!(cluster.with_present_voters(&all), None);
    let next = cluster.with_present_voters(&all[1..]).unwrap();
    assert_eq!(names(&next), [2, 3, 4]);
    assert_eq!(next.with_present_voters(&all[2..]), None, "no replacement is available");
    // A voter with a new data directory is re-elected in preference to other nodes.
    let mut empty = all.clone();
    empty[2].directory = DirectoryId(9);
    let next = next.with_present_voters(&empty).unwrap();
    assert_eq!(names(&next), [2, 3, 4]);
    assert!(
        next.has_voter(NodeId(3), DirectoryId(9)) && !next.has_voter(NodeId(3), DirectoryId(103))
    );
}

#[test]
fn recovery_outranks_lost_versions_and_reuses_no_id() {
    let all = [1, 2, 3].map(|id| candidate((id, "a")));
    let known = found(1, &all).apply(change(1), &create("carts")).unwrap().0;
    let lost = (2..9).fold(known.clone(), |cluster, ticket| {
        cluster.apply(change(ticket), &create(&format!("k{ticket}"))).unwrap().0
    });
    let survivor = Voter { node: NodeId(2), directory: DirectoryId(102) };
    let recovered = known.recovered(99, Secret([2; 32]), survivor);
    assert!(recovered.version > lost.version && recovered.version.number > lost.version.number);
    assert!(recovered.catalog.next_id() > lost.catalog.next_id());
    assert_eq!(recovered.catalog.secret(), Some(&SECRET), "contexts stay valid");
    assert_eq!(recovered.voters, [survivor]);
    let table = |cluster: &Cluster| cluster.layout.as_ref().map(|layout| layout.table().clone());
    assert_eq!(table(&recovered), table(&known));
    let row = |cluster: &Cluster| cluster.layout.as_ref().unwrap().row(PartitionId(0)).since;
    assert!(row(&recovered) > row(&lost), "replica set versions of the two histories differ");
    let another = known.recovered(98, SECRET, survivor);
    assert!(recovered.version > another.version, "concurrent recoveries are totally ordered");
}

#[test]
fn a_shrinking_cluster_keeps_an_odd_number_of_voters() {
    let all: Vec<Candidate> = (1..=5).map(|id| candidate((id, "a"))).collect();
    let mut cluster = found(5, &all);
    for (left, voters) in [(4, 3), (3, 3), (2, 1), (1, 1)] {
        let id = change(left as u64);
        let node = NodeId(left as u64 + 1);
        cluster = cluster.rearranged(id, &LayoutChange::Remove { node, is_forced: true }).unwrap();
        cluster = cluster.with_present_voters(&all[..left]).unwrap_or(cluster);
        assert_eq!(cluster.voters.len(), voters, "{left} nodes are left");
        assert!(cluster.with_present_voters(&all[..left]).is_none(), "the voter set is stable");
    }
}

#[test]
fn with_three_data_centres_none_holds_a_majority_of_the_voters() {
    for (centres, voters) in
        [("aaabbcc", 5), ("aaaaabc", 3), ("aaabbc", 5), ("aabc", 3), ("aaabcd", 5)]
    {
        let dcs: Vec<String> = centres.chars().map(String::from).collect();
        let all: Vec<Candidate> =
            (1..).zip(dcs.iter().map(String::as_str)).map(candidate).collect();
        // The cluster grows node by node, starting in the first data centre.
        let mut chosen = Vec::new();
        for members in 1..=all.len() {
            chosen = voters::chosen(&chosen, &all[..members], members);
        }
        assert_eq!(voters::chosen(&chosen, &all, all.len()), chosen, "{centres}: it is stable");
        assert_eq!(chosen.len(), voters, "{centres}");
        for dc in &dcs {
            let here =
                all.iter().filter(|it| *it.member.dc == **dc && chosen.contains(&it.voter()));
            assert!(2 * here.count() < voters, "{centres}: {dc} holds a majority");
        }
    }
}
