//! Which nodes join automatically, which stay out, and how an operator admits them.

use super::super::*;
use super::bench::*;
use super::layout_requests::{ask, fill, layout, leave};

fn joiner(n: u64, dc: &str) -> ControlConfig {
    let config = new_node(n);
    let meta = MemberMeta { joins: true, dc: dc.into(), ..config.meta.clone() };
    ControlConfig { meta, ..config }
}

fn restart(bench: &mut Bench, n: u64, pause: Duration) {
    let stopped = bench.kill(n);
    bench.run(pause);
    start_again(bench, n, &stopped);
}

fn start_again(bench: &mut Bench, n: u64, stopped: &Process) {
    let config = again(n, stopped);
    bench
        .start(ControlConfig { meta: MemberMeta { joins: true, ..config.meta.clone() }, ..config });
    bench.run(seconds(10));
}

fn rebalance(bench: &mut Bench, nodes: &[u64]) {
    nodes.iter().for_each(|n| fill(bench, *n));
    assert!(!layout(bench, 1).is_moving());
}

fn four_nodes() -> Bench {
    let mut bench = bootstrapped();
    bench.start(joiner(4, "dc"));
    bench.run(seconds(5));
    rebalance(&mut bench, &[4]);
    bench
}

fn request(bench: &mut Bench, ticket: u64, request: LayoutRequest) -> ChangeOutcome {
    bench.change_layout(1, ticket, request);
    bench.run(seconds(2));
    bench.at(1).outcomes[&ticket].clone()
}

fn target_share(bench: &mut Bench, n: u64) -> usize {
    layout(bench, 1).wanted_share(NodeId(n))
}

fn add(name: &str) -> NodeChange {
    NodeChange::Add { name: name.into(), weight: None }
}

#[test]
fn a_node_in_an_unknown_data_centre_waits_until_the_replication_names_it() {
    let mut bench = bootstrapped();
    bench.start(joiner(4, "rome"));
    bench.start(joiner(5, "dc"));
    bench.run(seconds(10));
    assert_eq!(layout(&mut bench, 1).index_of(NodeId(4)), None);
    assert!(target_share(&mut bench, 5) > 0, "the waiting node does not block other joins");
    let why = bench.at(4).control.not_admitted_because().unwrap();
    assert!(why.ends_with("`kvctl layout replicate dc=3,rome=3`"), "{why}");
    assert!(ask(&mut bench, 1, NodeChange::Replicate("dc=3,rome=3".parse().unwrap())).is_ok());
    bench.run(seconds(5));
    assert_eq!(target_share(&mut bench, 4), 8);
    assert_eq!(bench.at(4).control.not_admitted_because(), None);
}

#[test]
fn a_decommissioned_node_rejoins_after_a_restart_of_any_length_and_not_before() {
    for pause in [Duration::ZERO, seconds(1), seconds(30)] {
        let mut bench = four_nodes();
        assert!(ask(&mut bench, 1, leave(&["n4"])).is_ok());
        rebalance(&mut bench, &[1, 2, 3]);
        // Unreachable for long enough to be dropped from the layout, but not restarted.
        let paused = bench.kill(4);
        bench.run(seconds(if pause.is_zero() { 0 } else { 20 }));
        bench.resume(4, paused);
        bench.run(seconds(10));
        assert_eq!(target_share(&mut bench, 4), 0, "{pause:?}");
        restart(&mut bench, 4, pause);
        assert_eq!(target_share(&mut bench, 4), 6, "{pause:?}");
    }
}

#[test]
fn a_restart_during_a_decommission_does_not_cancel_it() {
    let mut bench = four_nodes();
    assert!(ask(&mut bench, 1, leave(&["n4"])).is_ok());
    restart(&mut bench, 4, seconds(1));
    rebalance(&mut bench, &[1, 2, 3]);
    bench.run(seconds(10));
    assert_eq!(target_share(&mut bench, 4), 0);
}

#[test]
fn a_node_that_is_kept_out_stays_out_until_it_is_added_even_with_a_new_directory() {
    let mut bench = four_nodes();
    assert!(request(&mut bench, 1, LayoutRequest::from(leave(&["n4"])).keeping_out()).is_ok());
    rebalance(&mut bench, &[1, 2, 3]);
    for pause in [Duration::ZERO, seconds(30)] {
        restart(&mut bench, 4, pause);
        assert_eq!(target_share(&mut bench, 4), 0);
    }
    bench.kill(4);
    bench.run(seconds(20));
    let config = joiner(5, "dc");
    let meta = MemberMeta { name: "n4".into(), ..config.meta.clone() };
    bench.start(ControlConfig { meta, ..config });
    bench.run(seconds(10));
    assert!(bench.at(5).control.not_admitted_because().unwrap().contains("--keep-out"));
    assert!(ask(&mut bench, 2, add("n4")).is_ok());
    assert_eq!(target_share(&mut bench, 5), 6);
    assert_eq!(layout(&mut bench, 1).exclusions(), []);
}

#[test]
fn a_removed_node_stays_out_and_gets_its_old_partitions_when_it_is_added() {
    let mut bench = four_nodes();
    let held: Vec<_> = layout(&mut bench, 1).whole(NodeId(4)).collect();
    let stopped = bench.kill(4);
    bench.run(seconds(20));
    assert!(ask(&mut bench, 1, NodeChange::Remove { name: "n4".into(), is_forced: false }).is_ok());
    rebalance(&mut bench, &[1, 2, 3]);
    // Its old share no longer follows from the weights.
    bench.start(joiner(5, "dc"));
    bench.start(joiner(6, "dc"));
    bench.run(seconds(5));
    rebalance(&mut bench, &[5, 6, 5]);
    start_again(&mut bench, 4, &stopped);
    assert_eq!(layout(&mut bench, 1).index_of(NodeId(4)), None);
    assert!(bench.at(4).control.not_admitted_because().unwrap().contains("kvctl node add n4"));
    assert!(held.iter().all(|partition| layout(&mut bench, 4).must_keep(NodeId(4), *partition)));

    assert!(ask(&mut bench, 2, add("n4")).is_ok());
    rebalance(&mut bench, &[4, 1, 2, 3, 5, 6, 4]);
    let holds: Vec<_> = layout(&mut bench, 1).whole(NodeId(4)).collect();
    assert!(held.iter().all(|partition| holds.contains(partition)), "{held:?}, {holds:?}");
    assert_eq!(layout(&mut bench, 1).exclusions(), []);
}

#[test]
fn a_removed_node_does_not_take_over_from_a_successor_with_its_name() {
    let mut bench = four_nodes();
    let stopped = bench.kill(4);
    bench.run(seconds(20));
    assert!(ask(&mut bench, 1, NodeChange::Remove { name: "n4".into(), is_forced: false }).is_ok());
    rebalance(&mut bench, &[1, 2, 3]);
    let config = joiner(5, "dc");
    let meta = MemberMeta { name: "n4".into(), ..config.meta.clone() };
    bench.start(ControlConfig { meta, ..config });
    bench.run(seconds(10));
    assert!(target_share(&mut bench, 5) > 0);
    bench.kill(5);
    bench.run(seconds(20));
    start_again(&mut bench, 4, &stopped);
    assert_eq!(bench.at(4).taken_over, None);
}

#[test]
fn the_transfer_rate_is_part_of_the_cluster_state_and_outlasts_other_changes() {
    let mut bench = bootstrapped();
    assert!(request(&mut bench, 1, LayoutRequest::transfer_rate(4096)).is_ok());
    bench.start(joiner(4, "dc"));
    bench.run(seconds(5));
    rebalance(&mut bench, &[4]);
    let rate = layout(&mut bench, 4).transfer_rate().unwrap();
    assert_eq!(rate.bytes_per_second.map(u64::from), Some(4096));
}
