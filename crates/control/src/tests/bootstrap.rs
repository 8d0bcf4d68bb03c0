//! Tests of bootstrapping a cluster, joining it and fetching its state.

use kvorum_cluster::{Cluster, Mode, Voter};
use kvorum_ring::Placement;

use super::super::*;
use super::bench::*;

/// A node with the seed list `all`.
fn one_of(n: u64, all: &[u64], nodes: u32) -> ControlConfig {
    let seeds = all.iter().map(|n| address(*n)).collect();
    ControlConfig { seeds, founding: Some(founding(n, nodes)), ..new_node(n) }
}

fn held(bench: &mut Bench, n: u64) -> Option<Arc<Cluster>> {
    bench.at(n).disk.cluster.clone()
}

fn clusters(bench: &mut Bench, nodes: &[u64]) -> Vec<Option<ClusterId>> {
    let mut clusters: Vec<_> = nodes.iter().map(|n| bench.at(*n).view().cluster).collect();
    clusters.dedup();
    clusters
}

#[test]
fn data_is_laid_out_when_enough_nodes_are_present_and_not_earlier() {
    let mut bench = Bench::default();
    bench.start(founder(1, 3));
    bench.start(new_node(2));
    bench.run(seconds(10));
    for n in 1..=2 {
        let process = bench.at(n);
        assert_eq!((process.control.epoch(), process.control.is_ready()), (0, false));
        assert!(process.control.is_serving(), "the node can report why it serves no data");
        let why = process.view().not_ready_because();
        assert!(why.contains("2 of 3"), "{why}");
    }
    bench.start(new_node(3));
    bench.run(seconds(5));
    for n in 1..=3 {
        let process = bench.at(n);
        assert_eq!((process.control.epoch(), process.control.is_ready()), (1, true));
        let view = process.view();
        assert_eq!(view.cluster, Some(CLUSTER));
        let row = view.replicas(kvorum_ring::PartitionId(7));
        assert_eq!(row.filter(|replica| replica.up).count(), 3);
        let adopted = Note::LayoutAdopted { epoch: 1, partitions: 8, share: 8 };
        assert_eq!(process.notes().iter().filter(|note| **note == adopted).count(), 1);
    }
    let all = [1, 2, 3].map(|n| held(&mut bench, n).unwrap());
    assert!(all.iter().all(|held| *held == all[0]));
    assert_eq!(all[0].voters.len(), 3);
    assert_eq!(bench.at(2).disk.known.keys().copied().collect::<Vec<_>>(), [NodeId(1), NodeId(3)]);
}

#[test]
fn a_ready_node_of_a_new_cluster_knows_all_replicas() {
    let mut bench = Bench::default();
    (1..=3).for_each(|n| bench.start(one_of(n, &[1, 2, 3], 3)));
    let mut ready = [false; 3];
    while ready != [true; 3] {
        assert!(bench.elapsed < seconds(10), "{ready:?}");
        bench.run(Duration::from_millis(1));
        for n in 1..=3 {
            if !bench.at(n).control.is_ready() {
                continue;
            }
            let view = bench.at(n).view();
            let up = view.replicas(kvorum_ring::PartitionId(7)).filter(|replica| replica.up);
            assert_eq!(up.count(), 3, "node {n} after {:?}", bench.elapsed);
            ready[n as usize - 1] = true;
        }
    }
}

#[test]
fn identical_seeds_bootstrap_one_cluster_regardless_of_timing() {
    for pauses in [[0, 0, 0], [0, 3_000, 0], [2_500, 0, 4_000]] {
        for nodes in [1, 3] {
            let mut bench = Bench::default();
            for (n, pause) in (1..=3).zip(pauses) {
                bench.start(one_of(n, &[1, 2, 3], nodes));
                bench.run(Duration::from_millis(pause));
                if n < 3 {
                    assert!(held(&mut bench, n).is_none(), "all seeds must vote");
                }
            }
            bench.run(seconds(4));
            assert!((1..=3).all(|n| bench.at(n).control.is_ready()), "{pauses:?}");
            assert_eq!(clusters(&mut bench, &[1, 2, 3]).len(), 1);
            assert_eq!(held(&mut bench, 1).unwrap().members().len(), 3);
        }
    }
}

#[test]
fn seed_lists_without_the_node_itself_bootstrap_one_cluster() {
    let mut bench = Bench::default();
    for (n, others) in [(1, [2, 3]), (2, [1, 3]), (3, [1, 2])] {
        bench.start(one_of(n, &others, 3));
    }
    bench.run(seconds(6));
    assert!((1..=3).all(|n| bench.at(n).control.is_ready()));
    assert_eq!(clusters(&mut bench, &[1, 2, 3]).len(), 1);
}

#[test]
fn chained_seeds_bootstrap_one_cluster() {
    let all = [1, 2, 3, 4];
    for seeds in [[vec![2], vec![3], vec![4], vec![1]], [vec![], vec![1], vec![2], vec![3]]] {
        for order in [all, [4, 3, 2, 1], [2, 4, 1, 3]] {
            let mut bench = Bench::default();
            for n in order {
                bench.start(one_of(n, &seeds[n as usize - 1], 4));
                bench.run(Duration::from_millis(100));
            }
            bench.run(seconds(20));
            assert_eq!(clusters(&mut bench, &all).len(), 1, "{seeds:?} {order:?}");
            assert!(all.iter().all(|n| bench.at(*n).control.is_ready()), "{seeds:?} {order:?}");
        }
    }
}

#[test]
fn a_member_that_lost_its_directory_rejoins() {
    for lost in 1..=3 {
        let mut bench = Bench::default();
        for n in 1..=3 {
            bench.start(one_of(n, &[1, 2, 3], 3));
        }
        bench.run(seconds(5));
        let cluster = held(&mut bench, 1).unwrap().id;
        bench.kill(lost);
        bench.run(seconds(1));
        // An empty directory has a new id, and the name is the old one.
        let again = one_of(lost, &[1, 2, 3], 3);
        let again = ControlConfig { me: NodeId(70), directory: DirectoryId(0x70), ..again };
        bench.start(again);
        bench.run(seconds(10));
        assert_eq!(bench.at(lost).view().cluster, Some(cluster));
        assert_eq!(bench.at(lost).taken_over.map(|(id, _)| id), Some(NodeId(lost)));
    }
}

#[test]
fn a_seedless_member_that_lost_its_directory_rejoins() {
    let mut bench = bootstrapped();
    bench.kill(1);
    bench.run(seconds(5));
    let empty = ControlConfig { me: NodeId(70), directory: DirectoryId(0x70), ..founder(1, 3) };
    bench.start(empty);
    bench.run(seconds(10));
    assert_eq!(bench.at(1).view().cluster, Some(CLUSTER));
    assert_eq!(bench.at(1).taken_over.map(|(id, _)| id), Some(NodeId(1)));
}

#[test]
fn an_isolated_node_without_a_layout_starts_no_recovery() {
    let mut bench = Bench::default();
    (1..=2).for_each(|n| bench.start(one_of(n, &[1, 2], 3)));
    bench.run(seconds(5));
    let before =
        held(&mut bench, 2).expect("the cluster is bootstrapped, and waits for a third node");
    assert!(before.layout.is_none());
    let left = bench.kill(2);
    bench.start(new_node(3));
    bench.start(new_node(4));
    bench.run(seconds(15));
    // Node 2 restarts in a network partition.
    let others = [1, 3, 4];
    others.iter().for_each(|n| {
        bench.partition_link(2, *n);
        bench.partition_link(*n, 2);
    });
    bench.start(again(2, &left));
    bench.run(seconds(10));
    assert_eq!(held(&mut bench, 2), Some(before));
    others.iter().for_each(|n| {
        bench.heal(2, *n);
        bench.heal(*n, 2);
    });
    bench.run(seconds(10));
    assert!(held(&mut bench, 2).unwrap().layout.is_some());
    assert_eq!(held(&mut bench, 1).unwrap().version.recoveries, 0);
}

#[test]
fn seeds_that_all_lost_their_directories_rejoin() {
    let seeds = [1, 2, 3];
    let mut bench = Bench::default();
    (1..=5).for_each(|n| bench.start(one_of(n, &seeds, 5)));
    bench.run(seconds(8));
    assert_eq!(clusters(&mut bench, &[1, 2, 3, 4, 5]), [Some(CLUSTER)]);
    // A node that stopped earlier is still known to gossip.
    bench.start(new_node(6));
    bench.run(seconds(3));
    let stopped = bench.kill(6);
    bench.run(seconds(15));
    seeds.iter().for_each(|n| drop(bench.kill(*n)));
    bench.run(seconds(5));
    for n in seeds {
        let parameters = Founding { cluster: ClusterId(0xbad), ..founding(n, 5) };
        bench.start(ControlConfig {
            me: NodeId(70 + n),
            directory: DirectoryId(0x70 + n),
            founding: Some(parameters),
            ..one_of(n, &seeds, 5)
        });
        // A broken connection is retried within a second.
        [4, 5].into_iter().for_each(|alive| bench.partition_link(alive, n));
    }
    bench.run(seconds(1));
    for n in seeds {
        [4, 5].into_iter().for_each(|alive| bench.heal(alive, n));
    }
    bench.run(seconds(30));
    assert_eq!(clusters(&mut bench, &[1, 2, 3, 4, 5]), [Some(CLUSTER)]);
    for n in seeds {
        assert_eq!(
            bench.at(n).taken_over.map(|(id, _)| id),
            Some(NodeId(n)),
            "each seed takes over its old id"
        );
        let left = bench.kill(n);
        bench.start(ControlConfig { directory: DirectoryId(0x70 + n), ..again(n, &left) });
    }
    bench.run(seconds(30));
    let undecidable = |bench: &mut Bench| bench.at(4).control.cluster_status().undecidable;
    let why = undecidable(&mut bench).expect("a majority of votes is lost");
    assert!(why.contains("n6 is down and may have a newer cluster state"), "{why}");
    bench.start(again(6, &stopped));
    bench.run(seconds(10));
    assert_eq!(undecidable(&mut bench), None, "all members are up, so recovery is automatic");
}

#[test]
fn a_member_that_bootstrapped_a_second_cluster_detects_the_split_brain() {
    let mut bench = bootstrapped();
    bench.kill(1);
    for n in [2, 3] {
        bench.partition_link(n, 1);
    }
    bench.run(seconds(5));
    let alone = ControlConfig { me: NodeId(70), directory: DirectoryId(0x70), ..founder(1, 1) };
    let parameters = Founding { cluster: ClusterId(0xbad), ..founding(1, 1) };
    bench.start(ControlConfig { founding: Some(parameters), ..alone });
    bench.run(seconds(5));
    assert!(bench.at(1).control.is_ready());
    for n in [2, 3] {
        bench.heal(n, 1);
    }
    bench.run(seconds(2));
    assert!(!bench.at(1).control.is_ready(), "the node rejects writes");
    assert_eq!(bench.at(1).view().fitness().bar, Some(kvorum_cluster::Bar::Strayed));
    bench.run(seconds(3));
    assert_eq!(bench.at(1).strayed, Some(CLUSTER));
}

#[test]
fn a_node_that_may_not_bootstrap_alone_waits_for_a_node_for_each_replica() {
    for seeds in [Vec::new(), vec![address(1)]] {
        let mut bench = Bench::default();
        bench.start(ControlConfig { seeds, may_bootstrap_alone: false, ..new_node(1) });
        bench.start(new_node(2));
        bench.run(seconds(10));
        assert_eq!(bench.at(1).disk.cluster, None);
        bench.start(new_node(3));
        bench.run(seconds(10));
        assert_eq!(bench.at(1).disk.cluster.as_ref().unwrap().members().len(), 3);
    }
}

#[test]
fn a_name_for_several_nodes_bootstraps_a_cluster_only_with_their_number() {
    let name = Address::from("all:1");
    // The name server shows each half only itself.
    let start = |may_bootstrap_alone, nodes| {
        let mut bench = Bench::default();
        for (n, listed) in [(1, [1, 2]), (2, [1, 2]), (3, [3, 4]), (4, [3, 4])] {
            let (seeds, seed_names) = (vec![name.clone()], vec![name.clone()]);
            let node = one_of(n, &[], nodes);
            bench.start(ControlConfig { seeds, seed_names, may_bootstrap_alone, ..node });
            let addresses = listed.map(address).to_vec();
            bench.input(n, ControlInput::SeedResolved { seed: name.clone(), addresses });
        }
        // A connection to the name itself reaches the first of its addresses.
        for (n, first) in [(1, 1), (2, 1), (3, 3), (4, 3)] {
            bench.deliver(first, n, None, ControlBody::Greet { at: name.clone() });
        }
        bench.run(seconds(10));
        bench
    };
    let mut bench = start(false, 1);
    assert_eq!(clusters(&mut bench, &[1, 2, 3, 4]), [None]);
    let problem = &bench.at(1).control.health().problems[0].message;
    assert!(problem.contains("set --initial-nodes to their number"), "{problem}");

    assert_eq!(clusters(&mut start(true, 4), &[1, 2, 3, 4]), [None]);
    assert!(matches!(clusters(&mut start(true, 2), &[1, 2])[..], [Some(_)]));
}

#[test]
fn a_member_without_seeds_or_data_that_may_not_bootstrap_alone_returns_to_its_cluster() {
    let mut bench = bootstrapped();
    bench.kill(1);
    for n in [2, 3] {
        bench.partition_link(n, 1);
    }
    bench.run(seconds(5));
    let founding = Some(Founding { cluster: ClusterId(0xbad), ..founding(1, 1) });
    let empty = ControlConfig { me: NodeId(70), directory: DirectoryId(0x70), ..founder(1, 1) };
    bench.start(ControlConfig { founding, may_bootstrap_alone: false, ..empty });
    bench.run(seconds(30));
    assert_eq!(bench.at(1).disk.cluster, None);
    for n in [2, 3] {
        bench.heal(n, 1);
    }
    bench.run(seconds(10));
    assert_eq!(bench.at(1).disk.cluster.as_ref().unwrap().id, CLUSTER);
}

#[test]
fn a_node_without_seeds_joins_no_cluster_that_does_not_know_it() {
    let mut bench = bootstrapped();
    bench.kill(3);
    bench.run(seconds(5));
    // An unrelated node starts at the address of n3.
    let unrelated = founder(3, 1);
    let meta = MemberMeta { name: "other".into(), ..unrelated.meta.clone() };
    bench.start(ControlConfig { me: NodeId(80), meta, ..unrelated });
    bench.run(seconds(5));
    assert!(bench.at(3).control.is_ready());
    assert_eq!(bench.at(3).view().cluster, Some(ClusterId(CLUSTER.0 + 2)));
}

#[test]
fn the_first_layout_skips_zero_weights_and_duplicate_names() {
    let mut bench = Bench::default();
    bench.start(founder(9, 3));
    let seeking = |n| ControlConfig { seeds: vec![address(9)], ..new_node(n) };
    let weightless = seeking(2);
    bench.start(ControlConfig {
        meta: MemberMeta { weight: 0, ..weightless.meta.clone() },
        ..weightless
    });
    // This node has the initial member's name, and a smaller id.
    let duplicate = seeking(3);
    bench.start(ControlConfig {
        meta: MemberMeta { name: "n9".into(), ..duplicate.meta.clone() },
        ..duplicate
    });
    bench.start(seeking(4));
    bench.run(seconds(5));
    assert_eq!(bench.at(9).control.epoch(), 0);
    bench.start(seeking(5));
    bench.run(seconds(8));
    let members = held(&mut bench, 9).unwrap();
    let members: Vec<_> = members.members().iter().map(|member| &*member.name).collect();
    assert_eq!(members.len(), 3);
    assert_eq!(members.iter().filter(|name| **name == "n9").count(), 1);
}

#[test]
fn a_joiner_adopts_the_cluster_and_fetches_and_saves_its_state() {
    let mut bench = bootstrapped();
    bench.start_with(new_node(4), true);
    assert!(!bench.at(4).control.is_serving(), "the node has no cluster yet");
    bench.run(seconds(5));
    assert!(bench.at(4).notes().contains(&Note::Joined { cluster: CLUSTER }));
    assert_eq!(bench.at(4).control.epoch(), 0, "the state is not saved yet");
    assert!(!bench.at(4).control.is_serving(), "the node has not adopted the layout yet");
    bench.at(4).hold_saves = false;
    bench.finish_saves(4);
    bench.run(seconds(5));
    let joiner = bench.at(4);
    assert!(joiner.control.is_ready());
    assert!(joiner.notes().contains(&Note::LayoutAdopted { epoch: 1, partitions: 8, share: 0 }));
    assert!(bench.at(1).notes().contains(&Note::MemberJoined { name: "n4".into(), id: NodeId(4) }));
}

#[test]
fn a_state_is_sent_only_to_nodes_with_an_older_one() {
    let mut bench = bootstrapped();
    let version = held(&mut bench, 1).unwrap().version;
    for (have, answers) in [(ClusterVersion::default(), 1), (version, 0), (version.next(), 0)] {
        bench.wire.clear();
        bench.deliver(1, 77, Some(CLUSTER), ControlBody::FetchCluster { have });
        let reported = bench.wire.iter().filter(|(_, to, message)| {
            *to == address(77) && matches!(&message.body, ControlBody::Cluster(_))
        });
        assert_eq!(reported.count(), answers);
    }
}

#[test]
fn fetching_a_state_rotates_among_members() {
    let mut bench = bootstrapped();
    // The first member that it would ask is known only through gossip, and unreachable.
    bench.partition_link(4, 1);
    bench.start(ControlConfig { seeds: vec![address(2), address(3)], ..new_node(4) });
    bench.run(seconds(10));
    assert!(bench.at(4).control.is_ready(), "the state was fetched from another member");
}

#[test]
fn messages_from_another_cluster_are_ignored() {
    let mut bench = bootstrapped();
    let (theirs, have) = (ClusterId(0xbad), ClusterVersion::default());
    for _ in 0..50 {
        bench.deliver(1, 66, Some(theirs), ControlBody::FetchCluster { have });
    }
    let notes = bench.at(1).notes();
    let reported = Note::ForeignCluster { address: address(66), theirs };
    assert_eq!(notes, [reported], "the warning is logged once a second");
}

#[test]
fn nodes_that_are_not_seeds_do_not_bootstrap() {
    let mut bench = Bench::default();
    for n in 2..=3 {
        bench.start(new_node(n));
    }
    bench.run(seconds(5));
    for n in 2..=3 {
        let process = bench.at(n);
        assert_eq!((process.control.is_serving(), process.view().members.len()), (false, 1));
    }
}

#[test]
fn an_impossible_layout_is_logged_once() {
    let mut bench = Bench::default();
    let mut config = founder(1, 1);
    let elsewhere = BTreeMap::from([("elsewhere".to_owned(), 3)]);
    config.founding.as_mut().unwrap().plan.replication = Replication::Centres(elsewhere);
    bench.start(config);
    bench.run(seconds(5));
    let notes = bench.at(1).notes();
    let bad = notes.iter().filter(|note| matches!(note, Note::BadLayout { .. })).count();
    assert_eq!((bad, bench.at(1).control.is_ready()), (1, false));
}

#[test]
fn bootstrap_survives_an_initial_member_losing_its_vote() {
    let mut bench = Bench::default();
    let all = [1, 2, 3];
    bench.start_with(one_of(1, &all, 3), true);
    for n in [2, 3] {
        bench.start(one_of(n, &all, 3));
    }
    // Wait out the listening period.
    bench.run(Duration::from_millis(1500));
    // Node 1 saves its promise but not its accepted value, while the others accept its proposal.
    while let Some((version, state)) = bench.at(1).saves.pop_front() {
        bench.input(1, ControlInput::Saved { version });
        if state.votes.is_some_and(|votes| votes.acceptor().promised().is_some()) {
            break;
        }
    }
    bench.run(Duration::from_millis(100));
    let accepted = |process: &Process| {
        let votes = process.disk.votes.as_ref()?;
        Some(votes.acceptor().accepted()?.1.id)
    };
    assert_eq!([2, 3].map(|n| accepted(bench.at(n))), [Some(CLUSTER); 2]);
    assert_eq!(clusters(&mut bench, &all), [None], "nothing is decided");
    bench.kill(1);
    let parameters = Founding { cluster: ClusterId(0xbad), ..founding(1, 3) };
    bench.start(ControlConfig {
        me: NodeId(0),
        directory: DirectoryId(0x70),
        founding: Some(parameters),
        ..one_of(1, &all, 3)
    });
    bench.run(seconds(10));
    assert_eq!(clusters(&mut bench, &all), [Some(CLUSTER)], "the others remember their votes");
}

#[test]
fn a_dead_voter_is_replaced_and_one_with_a_new_directory_is_re_elected() {
    let mut bench = Bench::default();
    bench.start(founder(1, 4));
    (2..=4).for_each(|n| bench.start(new_node(n)));
    bench.run(seconds(8));
    let before = held(&mut bench, 2).unwrap().voters.clone();
    assert_eq!(before.len(), 3);
    let dead = before[0].node;
    let left = bench.kill(dead.0);
    bench.run(seconds(30));
    let alive = if dead.0 == 2 { 3 } else { 2 };
    let now = held(&mut bench, alive).unwrap().voters.clone();
    assert_eq!(now.len(), 3);
    assert!(now.iter().all(|voter| voter.node != dead), "{now:?}");
    // Another voter restarts with a new directory.
    let other = now[0].node.0;
    let empty = bench.kill(other);
    let again = again(other, &empty);
    let saved = SavedState { votes: None, cluster: None, ..again.saved.clone() };
    bench.start(ControlConfig { saved, directory: DirectoryId(0xabc), ..again });
    bench.run(seconds(10));
    let named = held(&mut bench, other).unwrap().voters.clone();
    assert!(named.contains(&Voter { node: NodeId(other), directory: DirectoryId(0xabc) }));
    drop(left);
}

/// The saved state of a build that predates voters, with node 1 as the initial member.
fn legacy_state(left: &Process) -> SavedState {
    let held = left.disk.cluster.as_ref().unwrap();
    let founder = Voter { node: NodeId(1), directory: DirectoryId(0) };
    let version = ClusterVersion { line: 0, ..held.version };
    let cluster = Cluster { version, protocol: 0, voters: vec![founder], ..Cluster::clone(held) };
    SavedState { cluster: Some(Arc::new(cluster)), votes: None, ..left.disk.clone() }
}

#[test]
fn a_legacy_state_gets_voters_when_the_initial_member_restarts() {
    for order in [[2, 3, 1], [1, 2, 3], [3, 1, 2]] {
        let mut bench = bootstrapped();
        let left: Vec<Process> = (1..=3).map(|n| bench.kill(n)).collect();
        let number = left[0].disk.cluster.as_ref().unwrap().version.number;
        for n in order {
            let left = &left[n as usize - 1];
            bench.start(ControlConfig { saved: legacy_state(left), ..again(n, left) });
            bench.run(seconds(5));
        }
        bench.run(seconds(15));
        for n in 1..=3 {
            let held = held(&mut bench, n).unwrap();
            assert_eq!(
                (held.version.line, held.voters.len(), held.protocol),
                (1, 3, kvorum_cluster::SAFE_DEFAULTS_PROTOCOL)
            );
            assert!(held.version.number > number);
            assert!(bench.at(n).control.is_ready());
        }
    }
}

#[test]
fn an_initial_member_catches_up_before_it_converts_a_legacy_state() {
    let mut bench = bootstrapped();
    let left: Vec<Process> = (1..=3).map(|n| bench.kill(n)).collect();
    for n in [1, 2, 3] {
        let left = &left[n as usize - 1];
        let mut saved = legacy_state(left);
        if n > 1 {
            let held = saved.cluster.as_ref().unwrap();
            let settings = kvorum_cluster::Settings::default();
            let (name, mode) = ("carts", kvorum_cluster::Mode::Lww);
            let create = KeyspaceChange::create_with(name, mode, Placement::Key, settings.into());
            let id = kvorum_cluster::ChangeId { node: NodeId(1), ticket: 1 };
            saved.cluster = Some(Arc::new(held.apply(id, &create).unwrap().0));
        }
        bench.start(ControlConfig { saved, ..again(n, left) });
    }
    bench.run(seconds(15));
    for n in 1..=3 {
        assert!(bench.at(n).view().catalog.by_name("carts").is_some());
        assert_eq!(held(&mut bench, n).unwrap().version.line, 1);
    }
}

#[test]
fn the_only_voter_recovers_from_lost_votes_when_all_members_are_up() {
    let mut bench = Bench::default();
    bench.start(founder(1, 2));
    bench.start(new_node(2));
    bench.run(seconds(5));
    let before = held(&mut bench, 2).unwrap();
    assert_eq!(before.voters.len(), 1);
    let (one, two) = (bench.kill(1), bench.kill(2));
    let config = again(1, &one);
    let saved = SavedState { cluster: None, votes: None, ..config.saved.clone() };
    let seeds = vec![address(2)];
    bench.start(ControlConfig { saved, seeds, directory: DirectoryId(0xabc), ..config });
    bench.run(seconds(10));
    assert_eq!(held(&mut bench, 1), None, "n2 may know a later decision");
    bench.start(again(2, &two));
    bench.run(seconds(10));
    for n in [1, 2] {
        let now = held(&mut bench, n).unwrap();
        assert_eq!((now.id, now.version.recoveries), (before.id, 1));
        assert!(now.has_voter(NodeId(1), DirectoryId(0xabc)));
        assert_eq!(now.members(), before.members());
    }
}

#[test]
fn a_bootstrap_ignores_an_old_cluster_that_contacts_the_same_address() {
    let mut bench = bootstrapped();
    bench.kill(3);
    bench.run(seconds(5));
    // Nodes 1 and 2 still contact this address, where an unrelated cluster is now bootstrapping.
    for n in [3, 8] {
        let config = one_of(n, &[3, 8], 2);
        let meta = MemberMeta { name: format!("other{n}").into(), ..config.meta.clone() };
        let directory = DirectoryId(0x80 + n);
        bench.start(ControlConfig { me: NodeId(80 + n), meta, directory, ..config });
    }
    bench.run(seconds(10));
    assert!([3, 8].iter().all(|n| bench.at(*n).control.is_ready()));
    let [Some(cluster)] = clusters(&mut bench, &[3, 8])[..] else { panic!("two clusters") };
    assert_ne!(cluster, CLUSTER);
}

#[test]
fn a_seed_that_was_mistyped_is_forgotten_when_it_is_corrected() {
    let mut bench = Bench::default();
    bench.start(one_of(1, &[1, 2], 2));
    bench.start(one_of(2, &[1, 2, 9], 2));
    bench.run(seconds(5));
    assert!(held(&mut bench, 1).is_none());
    let why = bench.at(1).control.not_ready_because().unwrap();
    assert!(why.contains("host9:1 did not"), "{why}");
    bench.kill(2);
    bench.start(one_of(2, &[1, 2], 2));
    bench.run(seconds(5));
    assert!((1..=2).all(|n| bench.at(n).control.is_ready()));
}

#[test]
fn a_seed_that_greets_but_does_not_vote_is_named() {
    let mut bench = Bench::default();
    bench.start(one_of(1, &[1, 2], 2));
    bench.start_with(one_of(2, &[1, 2], 2), true);
    bench.run(seconds(10));
    let why = bench.at(1).control.not_ready_because().unwrap();
    assert!(why.contains("host2:1 did not"), "{why}");
}

#[test]
fn an_impossible_first_layout_is_explained_and_retried_with_new_nodes() {
    let mut bench = Bench::default();
    let elsewhere = BTreeMap::from([("far".to_owned(), 1)]);
    for n in 1..=2 {
        let mut config = one_of(n, &[1, 2], 3);
        config.founding.as_mut().unwrap().plan.replication =
            Replication::Centres(elsewhere.clone());
        bench.start(config);
    }
    bench.run(seconds(5));
    bench.start(new_node(3));
    bench.run(seconds(5));
    let why = bench.at(1).control.not_ready_because().unwrap();
    assert!(why.contains("--replication names"), "{why}");
    let far = new_node(4);
    bench.start(ControlConfig { meta: MemberMeta { dc: "far".into(), ..far.meta.clone() }, ..far });
    bench.run(seconds(5));
    assert!(bench.at(1).control.is_ready());
    // A node that would bootstrap alone with such a layout gets no cluster at all.
    let mut alone = founder(7, 1);
    alone.founding.as_mut().unwrap().plan.replication = Replication::Centres(elsewhere);
    bench.start(alone);
    bench.run(seconds(5));
    let why = bench.at(7).control.not_ready_because().unwrap();
    assert!(why.contains("correct them and restart"), "{why}");
}

#[test]
fn an_implausible_round_does_not_block_decisions() {
    let mut bench = bootstrapped();
    for n in 1..=3 {
        let held = held(&mut bench, n).unwrap();
        let directory = bench.at(n).directory;
        let ballot = kvorum_paxos::Ballot { round: u64::MAX, by: ActorId(99) };
        let request = crate::VoteRequest::Prepare(ballot);
        let version = held.version.next();
        bench.deliver(n, 99, Some(CLUSTER), ControlBody::AskVote { version, directory, request });
    }
    let change = KeyspaceChange::create("carts", Mode::Lww, Placement::Key);
    bench.input(1, ControlInput::propose(1, ClusterChange::Keyspace(change), seconds(5)));
    bench.run(seconds(10));
    assert!(bench.at(1).outcomes[&1].is_ok());
}

#[test]
fn the_only_seed_rejoins_even_under_a_new_name() {
    let mut bench = Bench::default();
    (1..=3).for_each(|n| bench.start(one_of(n, &[1], 3)));
    bench.run(seconds(5));
    let cluster = held(&mut bench, 2).unwrap().id;
    bench.kill(1);
    bench.run(seconds(5));
    let config = one_of(1, &[1], 1);
    let meta = MemberMeta { name: "new".into(), ..config.meta.clone() };
    let parameters = Founding { cluster: ClusterId(0xbad), ..founding(1, 1) };
    let (founding, directory) = (Some(parameters), DirectoryId(0x70));
    bench.start(ControlConfig { me: NodeId(70), meta, founding, directory, ..config });
    bench.run(seconds(5));
    assert_eq!(bench.at(1).view().cluster, Some(cluster));
}
