//! Failures of whole data centres, racks and links, and the recovery from them.

use kvorum_cluster::{KeyspaceOptions, Mode};
use kvorum_quorum::Level;
use kvorum_ring::Placement;

use super::*;

/// Bootstraps the nodes n1 and up at these locations, each a data centre and a rack.
fn cluster_at(locations: &[(&str, &str)]) -> Bench {
    let mut bench = Bench::default();
    for (n, (dc, rack)) in (1..).zip(locations) {
        let count = u32::try_from(locations.len()).unwrap();
        let config = if n == 1 { founder(1, count) } else { new_node(n) };
        let meta = MemberMeta { dc: (*dc).into(), rack: (*rack).into(), ..meta(n) };
        bench.start(ControlConfig { meta, ..config });
    }
    bench.run(seconds(15));
    assert_eq!(problems(&mut bench), []);
    bench
}

/// Paris has n1 to n3, and Rome n4 to n6. The keyspace `default` uses `local_quorum`.
fn two_centres() -> Bench {
    let mut bench = cluster_at(&[[("paris", "a"); 3], [("rome", "a"); 3]].concat());
    let level = Some(Some(Level::LocalQuorum));
    let options = KeyspaceOptions { read: level, write: level, ..KeyspaceOptions::default() };
    bench.change_keyspaces(1, 1, KeyspaceChange::Alter { name: "default".into(), options });
    bench.run(seconds(2));
    bench
}

fn fail(bench: &mut Bench, nodes: impl IntoIterator<Item = u64>) {
    for n in nodes {
        bench.kill(n);
    }
    bench.run(seconds(8));
}

fn message(bench: &mut Bench, n: u64, kind: ProblemKind) -> Option<String> {
    let problems = bench.at(n).control.health().problems;
    problems.into_iter().find(|problem| problem.kind == kind).map(|problem| problem.message)
}

#[test]
fn a_failed_centre_is_named_first_and_costs_no_local_quorum() {
    let mut bench = two_centres();
    fail(&mut bench, 4..=6);
    assert_eq!(
        bench.at(1).control.health().problems[0].message,
        "data centre rome (3 nodes) is down, but the other nodes have a quorum for every keyspace"
    );
    assert_eq!(message(&mut bench, 1, ProblemKind::NoQuorum), None);
    let down = problems(&mut bench).into_iter().filter(|(kind, _)| *kind == "node_down");
    assert_eq!(down.map(|(_, node)| node).collect::<Vec<_>>(), ["n4", "n5", "n6"]);
    assert!(warnings(&mut bench).starts_with("data centre rome (3 nodes) is down"));
}

#[test]
fn only_the_keyspaces_that_need_the_failed_centre_are_named() {
    let mut bench = two_centres();
    let placement = Placement::Single(PartitionId(0));
    bench.change_keyspaces(1, 2, KeyspaceChange::create("db0", Mode::Strong, placement));
    bench.run(seconds(2));
    fail(&mut bench, 4..=6);
    assert_eq!(
        message(&mut bench, 1, ProblemKind::NoQuorum).unwrap(),
        "1 of 8 partitions have no quorum for reads or writes in keyspace `db0`, because of data \
         centre rome"
    );
}

#[test]
fn a_centre_with_one_node_left_has_clients_without_a_local_quorum() {
    let mut bench = two_centres();
    let rome = [4, 5, 6].map(NodeId).into();
    assert_eq!(bench.at(1).view().lost_quorums(&rome).partitions(), 8, "Rome must not be stopped");
    fail(&mut bench, 5..=6);
    assert_eq!(message(&mut bench, 1, ProblemKind::CentreDown), None);
    let impact = message(&mut bench, 1, ProblemKind::NoQuorum).unwrap();
    assert!(impact.starts_with("8 of 8") && impact.ends_with("because of n5, n6"), "{impact}");
}

#[test]
fn a_failed_rack_is_named_and_nodes_are_listed_by_number() {
    let mut bench = cluster_at(&[[("dc", "a"); 4], [("dc", "b"); 4], [("dc", "c"); 4]].concat());
    fail(&mut bench, 9..=11);
    assert_eq!(message(&mut bench, 1, ProblemKind::RackDown), None);
    fail(&mut bench, [12]);
    let mut expected = vec![("rack_down", String::new())];
    expected.extend((9..=12).map(|n| ("node_down", format!("n{n}"))));
    assert_eq!(problems(&mut bench), expected);
    assert!(warnings(&mut bench).starts_with("rack c (4 nodes) is down"));
}

#[test]
fn a_cut_link_is_named_by_both_ends_and_by_a_third_node() {
    for blocked in [&[(1, 2), (2, 1)][..], &[(1, 2)]] {
        let mut bench = bootstrapped();
        for (from, to) in blocked {
            bench.partition_link(*from, *to);
        }
        bench.run(seconds(10));
        for n in 1..=3 {
            let cut = message(&mut bench, n, ProblemKind::LinkCut).unwrap();
            assert!(cut.starts_with("the link between n1 and n2 is cut"), "{cut}");
        }
        assert!(warnings(&mut bench).contains("the link between n1 and n2 is cut"));
        assert!(bench.at(2).notes().contains(&Note::LinkCut { name: "n1".to_owned() }));

        for (from, to) in blocked {
            bench.heal(*from, *to);
        }
        bench.run(seconds(3));
        assert_eq!(problems(&mut bench), []);
        assert!(bench.at(2).notes().contains(&Note::LinkRestored { name: "n1".to_owned() }));
    }
}

#[test]
fn a_crash_is_no_cut_link() {
    let mut bench = bootstrapped();
    fail(&mut bench, [3]);
    bench.run(seconds(10));
    assert!(!bench.at(1).notes().iter().any(|note| matches!(note, Note::LinkCut { .. })));
}

#[test]
fn an_early_recovery_lasts_and_the_lost_nodes_are_shown_as_removed() {
    let mut bench = bootstrapped();
    bench.run(seconds(10));
    bench.kill(2);
    bench.kill(3);
    while message(&mut bench, 1, ProblemKind::NoMetadataQuorum).is_none() {
        assert!(bench.elapsed < seconds(22), "the loss of the voters is not reported");
        bench.run(core::time::Duration::from_millis(100));
    }
    bench.recover(1, true).unwrap();
    bench.run(seconds(12));
    assert_eq!(message(&mut bench, 1, ProblemKind::NoMetadataQuorum), None);

    for name in ["n2", "n3"] {
        change(&mut bench, NodeChange::Remove { name: name.into(), is_forced: true });
    }
    fill(&mut bench, 1);
    let now = bench.elapsed;
    let members = bench.at(1).control.status(now).members;
    let states: Vec<_> = members.iter().map(|member| member.state.to_string()).collect();
    assert_eq!(states, ["up", "removed", "removed"]);
}
