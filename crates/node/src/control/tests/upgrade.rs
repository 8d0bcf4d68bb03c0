//! Holding and finishing an upgrade.

use super::super::*;
use super::bench::*;

const OLD: u32 = 7;
const NEW: u32 = crate::SECURITY_PROTOCOL;

fn start(bench: &mut Bench, n: u64, left: &Process, protocol: u32) {
    bench.start(ControlConfig { protocols: OLD..=protocol, ..again(n, left) });
    bench.at(n).control.restore_upgrade_hold(left.control.upgrade_hold());
    bench.run(seconds(8));
}

fn restart(bench: &mut Bench, n: u64, protocol: u32) {
    let left = bench.kill(n);
    start(bench, n, &left, protocol);
}

fn warns(bench: &mut Bench, n: u64, text: &str) -> bool {
    let now = bench.elapsed;
    bench.at(n).control.status(now).warnings.iter().any(|warning| warning.contains(text))
}

#[test]
fn a_hold_outlasts_a_rollback_and_any_node_can_finish_it() {
    let mut bench = bootstrapped();
    restart(&mut bench, 1, NEW);
    bench.hold_upgrade(1, true).unwrap();
    for protocol in [NEW, OLD, NEW] {
        (1..=3).for_each(|n| restart(&mut bench, n, protocol));
        assert_eq!(bench.at(3).control.protocol(), Some(OLD));
    }
    assert!(warns(&mut bench, 3, "held at peer protocol 7"));
    assert_eq!(bench.at(3).control.health().problems, []);
    bench.hold_upgrade(3, false).unwrap();
    bench.run(seconds(8));
    assert_eq!(bench.at(1).control.protocol(), Some(NEW));
    assert!(!warns(&mut bench, 1, "protocol"));
}

#[test]
fn a_hold_is_in_force_even_if_its_node_dies_before_any_gossip() {
    for (is_held, protocol) in [(true, OLD), (false, NEW)] {
        let mut bench = bootstrapped();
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
fn during_the_switch_a_hold_is_refused_and_the_cluster_is_not_healthy() {
    let mut bench = bootstrapped();
    bench.loses = Some(|body| matches!(body, ControlBody::Vote { .. }));
    (1..=3).for_each(|n| restart(&mut bench, n, NEW));
    assert_eq!(bench.hold_upgrade(1, true).unwrap_err().kind, ChangeErrorKind::Refused);
    assert!(bench.at(1).control.health().problems[0].message.contains("still agreeing"));
}
