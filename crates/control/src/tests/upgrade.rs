//! Holding and finishing an upgrade.

use super::super::*;
use super::bench::*;

const OLD: u32 = kvorum_cluster::OLDEST_PROTOCOL;
const NEW: u32 = kvorum_cluster::SAFE_DEFAULTS_PROTOCOL;

fn start(bench: &mut Bench, n: u64, left: &Process, protocol: u32) {
    bench.start(ControlConfig { protocols: OLD..=protocol, ..again(n, left) });
    bench.run(seconds(8));
}

fn restart(bench: &mut Bench, n: u64, protocol: u32) {
    let left = bench.kill(n);
    start(bench, n, &left, protocol);
}

fn bootstrapped_on_old() -> Bench {
    let mut bench = Bench::default();
    for config in [founder(1, 3), new_node(2), new_node(3)] {
        bench.start(ControlConfig { protocols: OLD..=OLD, ..config });
    }
    bench.run(seconds(10));
    bench
}

fn problem(bench: &mut Bench, n: u64) -> String {
    bench.at(n).control.health().problems.remove(0).message
}

fn warns(bench: &mut Bench, n: u64, text: &str) -> bool {
    let now = bench.elapsed;
    bench.at(n).control.status(now).warnings.iter().any(|warning| warning.contains(text))
}

#[test]
fn a_hold_outlasts_a_rollback_and_any_node_can_finish_it() {
    let mut bench = bootstrapped_on_old();
    restart(&mut bench, 1, NEW);
    bench.hold_upgrade(1, true).unwrap();
    for protocol in [NEW, OLD, NEW] {
        (1..=3).for_each(|n| restart(&mut bench, n, protocol));
        assert_eq!(bench.at(3).control.protocol(), Some(OLD));
    }
    assert!(warns(&mut bench, 3, "held at peer protocol 15"));
    assert_eq!(bench.at(3).control.health().problems, []);
    bench.hold_upgrade(3, false).unwrap();
    bench.run(seconds(8));
    assert_eq!(bench.at(1).control.protocol(), Some(NEW));
    assert!(!warns(&mut bench, 1, "protocol"));
}

#[test]
fn a_hold_is_in_force_even_if_its_node_dies_before_any_gossip() {
    for (is_held, protocol) in [(true, OLD), (false, NEW)] {
        let mut bench = bootstrapped_on_old();
        (1..=2).for_each(|n| restart(&mut bench, n, NEW));
        (2..=3).for_each(|n| bench.partition_link(1, n));
        bench.hold_upgrade(1, is_held).unwrap();
        let left = bench.kill(1);
        restart(&mut bench, 3, NEW);
        assert_eq!(bench.at(2).control.protocol(), Some(OLD));
        assert!(warns(&mut bench, 2, "needs n1; start it"));
        (2..=3).for_each(|n| bench.heal(1, n));
        start(&mut bench, 1, &left, NEW);
        assert_eq!(bench.at(2).control.protocol(), Some(protocol));
    }
}

#[test]
fn during_the_switch_a_hold_is_refused() {
    let mut bench = bootstrapped_on_old();
    bench.loses = Some(|body| matches!(body, ControlBody::Vote { .. }));
    (1..=3).for_each(|n| restart(&mut bench, n, NEW));
    assert_eq!(bench.hold_upgrade(1, true).unwrap_err().kind, ChangeErrorKind::Refused);
}

#[test]
fn members_with_an_older_protocol_are_named() {
    let mut bench = bootstrapped_on_old();
    for n in 1..=3 {
        assert_eq!(bench.at(1).control.protocol(), Some(OLD));
        restart(&mut bench, n, NEW);
        for other in 1..=3 {
            let warning = format!("n{other} does not support peer protocol {NEW}");
            assert_eq!(warns(&mut bench, 1, &warning), other > n);
        }
    }
    assert_eq!(bench.at(1).control.protocol(), Some(NEW));
}

#[test]
fn outdated_data_is_served_only_after_a_switch_that_renews_the_replica_sets() {
    let (mut bench, stopped) = stopped_with_outdated_state();
    let before = stopped[0].disk.cluster.clone().unwrap();
    for n in 1..=2 {
        start(&mut bench, n, &stopped[n as usize - 1], NEW);
    }
    bench.run(seconds(60));
    assert!(!bench.at(1).control.is_ready());
    assert!(problem(&mut bench, 1).contains("start n3 with this version"));
    bench.change_keyspaces(
        1,
        1,
        kvorum_cluster::KeyspaceChange::Truncate { names: vec!["default".into()] },
    );
    bench.run(seconds(2));
    assert_eq!(bench.at(1).outcomes[&1].as_ref().unwrap_err().kind, ChangeErrorKind::Rejected);
    assert_eq!(bench.at(1).disk.cluster.as_ref(), Some(&before));

    start(&mut bench, 3, &stopped[2], NEW);
    assert_eq!(bench.at(1).control.health().problems, []);
    let served = bench.at(1).views.iter().filter(|view| view.layout.is_some());
    let mut protocols: Vec<u32> = served.map(|view| view.protocol()).collect();
    protocols.dedup();
    assert_eq!(protocols, [OLD, NEW]);
    let partition = kvorum_ring::PartitionId(0);
    let version_before = before.layout.as_ref().unwrap().row(partition).since;
    assert!(bench.at(1).view().row_version(partition) > version_before);
}

#[test]
fn outdated_data_is_served_once_a_missing_member_is_removed() {
    let (mut bench, stopped) = stopped_with_outdated_state();
    for n in 1..=2 {
        start(&mut bench, n, &stopped[n as usize - 1], NEW);
    }
    bench.run(seconds(30));
    let remove = NodeChange::Remove { name: "n3".into(), is_forced: true };
    bench.change_layout(1, 1, LayoutRequest::from(remove).forced());
    bench.run(seconds(10));
    assert!(bench.at(1).control.is_ready() && bench.at(2).control.is_ready());
}

#[test]
fn outdated_data_waits_for_the_end_of_a_hold() {
    let (mut bench, stopped) = stopped_with_outdated_state();
    start(&mut bench, 1, &stopped[0], NEW);
    bench.hold_upgrade(1, true).unwrap();
    for n in 2..=3 {
        start(&mut bench, n, &stopped[n as usize - 1], NEW);
    }
    assert!(!bench.at(3).control.is_ready());
    assert!(problem(&mut bench, 3).contains("kvctl cluster upgrade finish"));
    bench.hold_upgrade(2, false).unwrap();
    bench.run(seconds(8));
    assert!(bench.at(3).control.is_ready());
}
