//! Network partitions, and automatic recovery from them.

use kvorum_gossip::{Config, State};

use crate::network::{Network, ms};

/// Partitions the nodes below `border` from the others.
fn split(network: &mut Network, border: usize) {
    for (node, side) in network.sides.iter_mut().enumerate() {
        *side = u8::from(node >= border);
    }
}

/// Whether every node sees its own side as up and the other side as down.
fn apart(network: &Network) -> bool {
    let n = network.sides.len();
    let pairs = (0..n).flat_map(|a| (0..n).map(move |b| (a, b)));
    pairs.into_iter().all(|(a, b)| {
        let expected = if network.sides[a] == network.sides[b] { State::Up } else { State::Down };
        network.state(a, b) == Some(expected)
    })
}

#[test]
fn a_cluster_split_in_half_rejoins_automatically() {
    for (seed, n) in [(18, 6), (19, 30), (20, 100)] {
        let mut network = Network::settled(seed, n, Config::default());
        split(&mut network, n / 2);
        let taken = network.run_until(ms(40_000), "each half marks the other down", apart);
        println!("the halves of {n} marked each other down after {taken:?}");
        network.run_for(ms(20_000));
        assert!(apart(&network), "the halves stay apart");
        network.heal();
        let taken = network.run_until(ms(10_000), "one cluster", Network::all_see_all_up);
        println!("the halves of {n} merged {taken:?} after the partition healed");
    }
}

#[test]
fn a_minority_partition_is_detected_and_heals() {
    let mut network = Network::settled(21, 60, Config::default());
    split(&mut network, 3);
    network.run_until(ms(120_000), "each side marks the other down", apart);
    network.heal();
    network.run_until(ms(10_000), "one cluster", Network::all_see_all_up);
}

#[test]
fn two_nodes_that_lose_each_other_are_unreachable_and_return() {
    let mut network = Network::settled(6, 2, Config::default());
    network.break_link(0, 1);
    network.run_for(ms(60_000));
    assert_eq!(network.state(0, 1), Some(State::Unreachable));
    assert_eq!(network.state(1, 0), Some(State::Unreachable));
    assert_eq!(network.verdicts(State::Down), []);
    network.heal();
    network.run_until(ms(3000), "they meet again", Network::all_see_all_up);
}

#[test]
fn an_isolated_node_rejoins() {
    for n in [5, 60] {
        let mut network = Network::settled(7, n, Config::default());
        split(&mut network, 1);
        network.run_for(ms(60_000));
        let isolated = network.node(0).is_isolated();
        assert!(isolated && (1..n).all(|node| network.state(0, node) == Some(State::Unreachable)));
        assert!((1..n).all(|node| network.state(node, 0) == Some(State::Down)));
        network.log.clear();
        network.heal();
        network.run_until(ms(3000), "node 0 is back up", Network::all_see_all_up);
        network.run_for(ms(10_000));
        for state in [State::Suspect, State::Down] {
            assert_eq!(network.verdicts(state), [], "the isolation causes no false suspicions");
        }
    }
}

#[test]
fn a_node_that_cannot_receive_marks_no_member_down() {
    let mut network = Network::settled(8, 20, Config::default());
    (0..20).filter(|node| *node != 1).for_each(|node| network.broken_links.extend([(node, 1)]));
    network.run_for(ms(60_000));
    assert!(network.node(1).is_isolated());
    assert_eq!(network.verdicts(State::Down), [], "node 1 is heard, and publishes no suspicions");
    network.heal();
    network.run_until(ms(3000), "all nodes are up", Network::all_see_all_up);
}

#[test]
fn a_node_that_cannot_send_is_down_and_rejoins() {
    let mut network = Network::settled(9, 20, Config::default());
    (0..20).filter(|node| *node != 1).for_each(|node| network.broken_links.extend([(1, node)]));
    network.run_until(ms(6000), "node 1 is down", |network| {
        network.all_others_see(1, Some(State::Down))
    });
    network.run_for(ms(20_000));
    assert!(network.verdicts(State::Down).iter().all(|(_, target)| *target == 1));
    network.heal();
    network.run_until(ms(3000), "all nodes are up", Network::all_see_all_up);
}

#[test]
fn all_seeds_may_die_and_return() {
    let mut network = Network::settled(10, 30, Config::default());
    let seeds = [0, 15];
    seeds.iter().for_each(|seed| network.kill(*seed));
    let dead = |network: &Network| {
        seeds.iter().all(|seed| network.all_others_see(*seed, Some(State::Down)))
    };
    network.run_until(ms(6000), "the seeds are down", dead);
    network.run_for(ms(20_000));
    // A joining node that knows only the seeds waits for them.
    network.start(30, &seeds);
    network.run_for(ms(5000));
    assert_eq!(network.node(30).members().count(), 1);
    // The seeds restart knowing only each other. The other members find them by retrying down
    // members.
    network.start(0, &seeds);
    network.start(15, &seeds);
    network.run_until(ms(10_000), "one cluster", Network::all_see_all_up);
}

#[test]
fn groups_bootstrapped_from_overlapping_seeds_merge() {
    let mut network = Network::new(20, Config::default());
    (0..6).for_each(|node| network.start(node, &[node / 3 * 3, 3]));
    split(&mut network, 3);
    network.run_for(ms(20_000));
    assert!((0..6).all(|node| network.node(node).members().count() == 3));
    network.heal();
    network.run_until(ms(30_000), "one cluster", Network::all_see_all_up);
}
