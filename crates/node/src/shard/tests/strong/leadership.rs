//! Who leads, and how soon: failover, take-back, and nodes that are unfit.

use kvorum_cluster::{ClockFault, KeyspaceChange, Mode};
use kvorum_ring::Placement;

use super::cluster::*;
use super::load::Load;
use crate::shard::ShardInput;
use crate::strong::Condition;
use crate::{Cause, ClientResponse, DiskSpace, FailureKind};

/// The virtual time that a write at `node` takes after the leader has failed.
fn failover_ms(node: u64, fail: impl Fn(&mut Cluster)) -> u128 {
    let mut cluster = Cluster::led();
    cluster.network.latency = ms(1);
    fail(&mut cluster);
    let start = cluster.elapsed;
    assert_eq!(sum(cluster.call(node, attempt(increment("k"), 1, None))), 1);
    (cluster.elapsed - start).as_millis()
}

#[test]
fn a_killed_leader_is_replaced_within_300_ms() {
    let took = [B, C, D].map(|node| failover_ms(node, |it| it.kill(A)));
    assert!(took.iter().all(|it| *it <= 300), "{took:?}");
}

#[test]
fn a_paused_leader_is_replaced_within_a_second() {
    let took = [B, C, D].map(|node| failover_ms(node, |it| it.node(A).is_paused = true));
    assert!(took.iter().all(|it| *it <= 1000), "{took:?}");
}

#[test]
fn a_paused_follower_delays_a_read_only_briefly() {
    let mut cluster = Cluster::led();
    cluster.node(B).is_paused = true;
    let start = cluster.elapsed;
    assert_eq!([A, C].map(|node| cluster.get(node, "first").unwrap()), ["write"; 2]);
    assert!(cluster.elapsed - start <= ms(60));
}

#[test]
fn the_preferred_replica_takes_a_busy_partition_back_after_30_s() {
    let mut cluster = Cluster::led();
    cluster.kill(A);
    cluster.put(B, "k", "v");
    cluster.restart(A);
    cluster.wait(ms(2000));
    cluster.put(A, "k", "v");
    cluster.wait(ms(25_000));
    cluster.network.latency = ms(7);
    let mut load = Load::new(16, &NODES, false);
    load.run(&mut cluster, ms(200));
    assert_eq!(cluster.leaders(), [B]);
    let round = cluster.register(B).promised().round;

    // The slower its own promise is to sync, the longer the old leader could strike back.
    cluster.wait(ms(6000));
    load.run(&mut cluster, ms(5));
    cluster.node(A).holds_log = true;
    for index in 0..10 {
        cluster.ask(A, increment(&format!("other{index}")));
        load.run(&mut cluster, ms(5));
    }
    cluster.node(A).holds_log = false;
    load.run(&mut cluster, ms(200));
    load.finish(&mut cluster);
    assert_eq!((cluster.leaders(), cluster.register(A).promised().round), (vec![A], round + 1));
}

/// In a simulated run, two candidates had promised each other, and no row expired any more.
#[test]
fn the_preferred_replica_takes_a_journal_back_without_a_request() {
    let mut cluster = Cluster::new();
    let change = KeyspaceChange::create("jobs", Mode::Strong, Placement::Tag);
    cluster.spec.catalog = cluster.spec.catalog.apply(&change).unwrap().0.into();
    let jobs = cluster.spec.catalog.by_name("jobs").unwrap().id;
    cluster.publish();
    let put_through = |cluster: &mut Cluster, node| {
        let ticket = cluster.ask_in(node, jobs, put("k", "v"));
        let response = cluster.finish(ticket);
        assert!(!matches!(response, ClientResponse::Failed(_)), "{response:?}");
    };
    put_through(&mut cluster, A);
    cluster.kill(A);
    put_through(&mut cluster, B);
    cluster.restart(A);
    cluster.wait(ms(2000));
    put_through(&mut cluster, B);
    cluster.wait(ms(20_000));
    assert_eq!(cluster.leaders(), [B]);

    cluster.wait(ms(20_000));
    assert_eq!(cluster.leaders(), [A]);
}

#[test]
fn a_leader_with_a_full_disk_or_a_wrong_clock_hands_over() {
    let full_disk =
        |cluster: &mut Cluster| cluster.handle(A, ShardInput::DiskSpace(DiskSpace::Low));
    let wrong_clock = |cluster: &mut Cluster| {
        cluster.node(A).skew_ms = 3_600_000;
        cluster.node(A).fitness.clock = Some(ClockFault::Off { by_ms: 3_600_000 });
        cluster.publish();
    };
    for fault in [full_disk, wrong_clock] {
        for node in [A, B, C, D] {
            let mut cluster = Cluster::led();
            fault(&mut cluster);
            for count in 1..=2 {
                let response = cluster.call(node, increment("k"));
                assert_eq!(sum(response), count);
                cluster.wait(ms(31_000));
            }
            assert!(matches!(cluster.leaders()[..], [B | C]), "{:?}", cluster.leaders());
            assert_eq!(cluster.get(A, "k").unwrap(), "2");
            let version = cluster.stored(B, "k").unwrap().time();
            assert!(version.millis() <= cluster.now(B).unix_ms);
        }
    }
}

#[test]
fn full_disks_serve_reads_and_deletes_even_in_a_new_term() {
    let mut cluster = Cluster::led();
    cluster.put(A, "k", "v");
    [A, B, C]
        .into_iter()
        .for_each(|node| cluster.handle(node, ShardInput::DiskSpace(DiskSpace::Low)));
    for node in [A, B, D] {
        let response = cluster.call(node, set_if("k", Condition::Always, "more"));
        assert_eq!(failure(&response).cause, Some(Cause::DiskFull));
        assert_eq!(failure(&response).kind, FailureKind::Rejected);
        assert!(failure(&response).message.contains("disk is almost full"), "{response:?}");
    }
    cluster.kill(A);
    assert!(matches!(cluster.call(B, delete("first")), ClientResponse::Written { .. }));
    assert_eq!(cluster.get(C, "first"), None);
    assert_eq!(cluster.get(C, "k").unwrap(), "v");
}

#[test]
fn a_write_that_full_followers_refuse_names_the_reason() {
    let mut cluster = Cluster::led();
    [B, C].into_iter().for_each(|node| cluster.handle(node, ShardInput::DiskSpace(DiskSpace::Low)));
    let response = cluster.call(A, put("k", "v"));
    assert_eq!(failure(&response).kind, FailureKind::Indeterminate);
    assert!(failure(&response).message.contains("disk is almost full"), "{response:?}");
    assert!(matches!(cluster.call(A, delete("k")), ClientResponse::Written { .. }));
}

#[test]
fn requests_are_rejected_at_once_while_a_majority_is_down() {
    let mut cluster = Cluster::led();
    cluster.spec.down = vec![B, C];
    cluster.publish();
    let start = cluster.elapsed;
    for (node, operation) in [(A, get("k")), (A, put("k", "v")), (D, increment("k"))] {
        let response = cluster.call(node, operation);
        assert_eq!(failure(&response).kind, FailureKind::Rejected);
        assert!(failure(&response).message.contains("down: n2, n3"), "{response:?}");
    }
    assert_eq!((cluster.elapsed, cluster.stored(A, "k")), (start, None));
}

#[test]
fn a_leader_whose_log_fails_hands_over() {
    let mut cluster = Cluster::led();
    cluster.node(A).holds_log = true;
    cluster.drop_if(|it| it.kind == Kind::Accept);
    let write = cluster.ask(B, attempt(increment("k"), 1, None));
    cluster.run();
    cluster.heal();
    cluster.handle(A, ShardInput::LogFailed(kvorum_cluster::StoreError::Io("broken".into())));
    assert_eq!(sum(cluster.finish(write)), 1);
    assert_eq!(sum(cluster.call(D, increment("k"))), 2);
}
