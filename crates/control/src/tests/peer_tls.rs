//! The agreement to require TLS between nodes.

use kvorum_cluster::Cluster;

use super::super::*;
use super::bench::*;

fn state(bench: &mut Bench, n: u64) -> Arc<Cluster> {
    bench.at(n).disk.cluster.clone().expect("the node has saved a state")
}

fn is_required(bench: &mut Bench, n: u64) -> bool {
    state(bench, n).requires_peer_tls()
}

fn restart(bench: &mut Bench, n: u64, offers_tls: bool) {
    let left = bench.kill(n);
    bench.offers_tls = offers_tls;
    bench.start(again(n, &left));
    bench.run(seconds(6));
}

fn started(offers_tls: bool, nodes: impl IntoIterator<Item = ControlConfig>) -> Bench {
    let mut bench = Bench::default();
    bench.offers_tls = offers_tls;
    nodes.into_iter().for_each(|config| bench.start(config));
    bench.run(seconds(10));
    bench
}

fn open_cluster() -> Bench {
    let mut bench = started(false, [founder(1, 3), new_node(2), new_node(3)]);
    assert!(state(&mut bench, 1).is_open_to_peers());
    bench
}

/// Asserts that TLS is required, and that no open state was ever decided.
fn assert_never_open(bench: &mut Bench, nodes: u64) {
    assert!((1..=nodes).all(|n| is_required(bench, n)));
    let is_open = |(_, _, message): &(_, _, ControlMessage)| match &message.body {
        ControlBody::Cluster(cluster) => cluster.is_open_to_peers(),
        _ => false,
    };
    assert!(!bench.wire.iter().any(is_open));
}

#[test]
fn tls_is_required_once_the_last_member_offers_it() {
    let mut bench = open_cluster();
    for n in 1..=3 {
        assert!((1..=3).all(|n| state(&mut bench, n).is_open_to_peers()), "before node {n}");
        restart(&mut bench, n, true);
    }
    assert!((1..=3).all(|n| is_required(&mut bench, n)));
    let version = state(&mut bench, 1).version;
    bench.run(seconds(10));
    assert_eq!(state(&mut bench, 1).version, version, "it is decided once");
}

#[test]
fn other_changes_during_the_migration_leave_the_cluster_open() {
    let mut bench = open_cluster();
    restart(&mut bench, 1, true);
    let version = state(&mut bench, 1).version;
    bench.change_keyspaces(
        1,
        1,
        kvorum_cluster::KeyspaceChange::Truncate { names: vec!["default".into()] },
    );
    bench.run(seconds(2));
    let state = state(&mut bench, 1);
    assert!(state.version > version && state.is_open_to_peers());
}

#[test]
fn a_member_that_is_down_or_unknown_blocks_the_requirement() {
    let mut bench = open_cluster();
    let down = bench.kill(3);
    // After a restart of both at once, gossip knows nothing of node 3.
    let left = [1, 2].map(|n| (n, bench.kill(n)));
    bench.offers_tls = true;
    left.iter().for_each(|(n, left)| bench.start(again(*n, left)));
    bench.run(seconds(30));
    assert!(!is_required(&mut bench, 1));
    bench.start(again(3, &down));
    bench.run(seconds(10));
    assert!(is_required(&mut bench, 1));
}

#[test]
fn a_node_outside_the_layout_blocks_the_requirement_while_it_runs() {
    let mut bench = open_cluster();
    bench.start(new_node(4));
    (1..=3).for_each(|n| restart(&mut bench, n, true));
    assert!(!is_required(&mut bench, 1));
    bench.kill(4);
    bench.run(seconds(60));
    assert!(is_required(&mut bench, 1));
}

#[test]
fn an_offer_ends_with_the_process_that_made_it() {
    let mut bench = open_cluster();
    for (n, offers_tls) in [(1, true), (2, true), (1, false), (3, true)] {
        restart(&mut bench, n, offers_tls);
    }
    assert!(!is_required(&mut bench, 3));
}

#[test]
fn a_cluster_that_is_bootstrapped_with_credentials_is_never_open() {
    let mut alone = started(true, [founder(1, 1)]);
    assert_never_open(&mut alone, 1);
    assert_eq!(state(&mut alone, 1).version, ClusterVersion::FIRST);
    assert_never_open(&mut started(true, [founder(1, 3), new_node(2), new_node(3)]), 3);
    let seeded = |n| ControlConfig { seeds: (1..=3).map(address).collect(), ..founder(n, 3) };
    assert_never_open(&mut started(true, (1..=3).map(seeded)), 3);
}

#[test]
fn an_outdated_cluster_with_a_key_is_never_open() {
    let (mut bench, stopped) = stopped_with_outdated_state();
    bench.wire.clear();
    bench.offers_tls = true;
    for (n, left) in (1..).zip(&stopped) {
        let state = left.disk.cluster.as_ref().unwrap();
        assert!(!state.is_open_to_peers() && !state.requires_peer_tls());
        bench.start(again(n, left));
        bench.run(seconds(6));
    }
    assert_never_open(&mut bench, 3);
}
