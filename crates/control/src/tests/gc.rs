//! Tests of the garbage collection horizon, and of its explanations for operators.

use kvorum_cluster::{GcReport, GcTimes, HoldupReason, purge_waits};
use kvorum_record::{Attempted, Record};
use kvorum_vclock::Dot;

use super::super::*;
use super::bench::*;

const ALL: [u64; 3] = [1, 2, 3];

/// Three nodes with a grace period of `grace` seconds, whose horizon has started to advance.
fn collecting(grace: u64) -> Bench {
    let mut bench = bootstrap_on(Bench::with_gc_grace(seconds(grace)));
    run(&mut bench, &ALL, grace.clamp(10, 70));
    assert!(times(&mut bench, 1).horizon_ms > 0);
    bench
}

fn times(bench: &mut Bench, n: u64) -> GcTimes {
    bench.at(n).view().gc().expect("garbage collection has started")
}

/// Runs for some seconds, in which all shards of `nodes` clear their fences.
fn run(bench: &mut Bench, nodes: &[u64], span: u64) {
    for _ in 0..span {
        bench.run(seconds(1));
        for (n, shard) in nodes.iter().flat_map(|n| [(*n, 0), (*n, 1)]) {
            clear(bench, n, shard, &[]);
        }
    }
}

fn clear(bench: &mut Bench, n: u64, shard: u16, waiting_for: &[NodeId]) {
    let cleared_ms = bench.at(n).view().gc().map_or(0, |times| times.fence_ms);
    let (shard, waiting_for) = (ShardIndex(shard), waiting_for.to_vec());
    let report = GcReport { shard, cleared_ms, waiting_for, tombstones: 2, ..GcReport::default() };
    bench.report_gc(n, report);
}

fn announcement(bench: &mut Bench, n: u64) -> u64 {
    bench.at(n).control.members.gc_announcement(NodeId(n)).unwrap_or(0)
}

/// The lasting holdups, as node `n` sees them.
fn holdups(bench: &mut Bench, n: u64) -> Vec<(u64, HoldupReason)> {
    let status = bench.at(n).control.gc_status().unwrap();
    status.lasting_holdups().map(|holdup| (holdup.id.0, holdup.reason)).collect()
}

#[test]
fn collection_is_off_without_a_grace_period() {
    let mut bench = bootstrapped();
    assert!(bench.at(1).views.iter().all(|view| view.gc().is_none()));
    assert_eq!(bench.at(1).control.gc_status(), None);
}

#[test]
fn the_horizon_trails_the_clock_in_quiet_steps() {
    let mut bench = collecting(600);
    let (views, epoch) = (bench.at(1).views.len(), bench.at(1).control.epoch());
    bench.at(1).notes();
    for _ in 0..120 {
        run(&mut bench, &ALL, 1);
        let GcTimes { fence_ms, horizon_ms, .. } = times(&mut bench, 1);
        let age_ms = bench.now().unix_ms - horizon_ms;
        assert!((600_000..=665_000).contains(&age_ms) && horizon_ms <= fence_ms, "{age_ms}");
        assert_eq!(bench.at(1).control.gc_status().unwrap().holdups, []);
    }
    assert!((3..=4).contains(&(bench.at(1).views.len() - views)));
    assert_eq!((bench.at(1).control.epoch(), bench.at(1).notes()), (epoch, Vec::new()));
    assert_eq!(bench.at(1).control.gc_status().unwrap().counts.tombstones, 4);
}

#[test]
fn a_node_announces_nothing_until_all_its_shards_have_reported() {
    let mut bench = bootstrap_on(Bench::with_gc_grace(seconds(10)));
    run(&mut bench, &[1, 2], 10);
    clear(&mut bench, 3, 0, &[]);
    run(&mut bench, &[1, 2], 5);
    assert_eq!((announcement(&mut bench, 3), times(&mut bench, 1).horizon_ms), (0, 0));
    clear(&mut bench, 3, 1, &[]);
    run(&mut bench, &[1, 2], 5);
    assert!(times(&mut bench, 1).horizon_ms > 0);
}

#[test]
fn counted_hints_in_one_shard_hold_the_horizon_back() {
    let mut bench = collecting(10);
    let queue = HintQueue { target: NodeId(3), count: 1, bytes: 9, owed: 1, oldest_unix_ms: WALL };
    let hints = |queues| ControlInput::from(Report::Hints { shard: ShardIndex(0), queues });
    bench.input(2, hints(vec![queue]));
    let cleared_ms = times(&mut bench, 2).fence_ms;
    for _ in 0..30 {
        run(&mut bench, &[1, 3], 1);
        clear(&mut bench, 2, 1, &[]);
    }
    assert!(times(&mut bench, 1).horizon_ms <= cleared_ms);
    assert_eq!(holdups(&mut bench, 1), [(2, HoldupReason::CountedHints)]);
    assert_eq!(bench.at(1).control.health().problems, []);
    bench.input(2, hints(Vec::new()));
    run(&mut bench, &ALL, 6);
    assert!(times(&mut bench, 1).horizon_ms > cleared_ms);
    assert_eq!(holdups(&mut bench, 1), []);
}

#[test]
fn a_member_that_is_down_holds_the_horizon_back_until_it_is_removed() {
    let mut bench = collecting(10);
    let announced_ms = announcement(&mut bench, 3);
    bench.kill(3);
    run(&mut bench, &[1, 2], 6);
    assert_eq!(holdups(&mut bench, 1), [], "a restart takes as long");
    run(&mut bench, &[1, 2], 30);
    assert!(times(&mut bench, 1).horizon_ms <= announced_ms);
    assert_eq!(holdups(&mut bench, 2), [(3, HoldupReason::Down)]);
    bench.change_layout(1, 1, NodeChange::Remove { name: "n3".into(), is_forced: false }.into());
    run(&mut bench, &[1, 2], 10);
    assert!(times(&mut bench, 1).horizon_ms > announced_ms + 30_000);
    assert_eq!(holdups(&mut bench, 2), []);
}

/// Like [`run`], with shards that also name their cluster version.
fn run_with_versions(bench: &mut Bench, nodes: &[u64], span: u64) {
    for _ in 0..span {
        bench.run(seconds(1));
        for (n, shard) in nodes.iter().flat_map(|n| [(*n, 0), (*n, 1)]) {
            let report = GcReport {
                shard: ShardIndex(shard),
                cleared_ms: times(bench, n).fence_ms,
                cleared_version: bench.at(n).view().catalog.version(),
                ..GcReport::default()
            };
            bench.report_gc(n, report);
        }
    }
}

/// Whether the horizon of four nodes goes on rising while n3 is down, with the reason that `status`
/// gives.
fn passes_n3(meanwhile: impl FnOnce(&mut Bench)) -> (bool, HoldupReason) {
    let mut bench = Bench::with_gc_grace(seconds(10));
    bench.start(founder(1, 4));
    for n in 2..=4 {
        bench.start(new_node(n));
    }
    bench.run(seconds(5));
    run_with_versions(&mut bench, &[1, 2, 3, 4], 20);
    let announced_ms = announcement(&mut bench, 3);
    bench.kill(3);
    run_with_versions(&mut bench, &[1, 2, 4], 4);
    meanwhile(&mut bench);
    run_with_versions(&mut bench, &[1, 2, 4], 40);
    let GcTimes { fence_ms, horizon_ms, .. } = times(&mut bench, 1);
    assert!(horizon_ms <= fence_ms);
    (horizon_ms > announced_ms, holdups(&mut bench, 1)[0].1)
}

#[test]
fn the_horizon_rises_without_one_member_that_is_down() {
    assert_eq!(passes_n3(|_| {}), (true, HoldupReason::ReplicaDown));
}

#[test]
fn a_member_that_is_down_holds_the_horizon_back_after_another_has_lost_data() {
    let lose_data = |bench: &mut Bench| {
        let left = bench.kill(2);
        bench.start(ControlConfig { in_doubt: Some("a test".into()), ..again(2, &left) });
        bench.run(seconds(5));
    };
    assert_eq!(passes_n3(lose_data), (false, HoldupReason::Down));
}

#[test]
fn a_member_that_is_down_holds_the_horizon_back_while_a_keyspace_is_sloppy() {
    use kvorum_cluster::{Consistency, KeyspaceChange, KeyspaceOptions};

    let make_sloppy = |bench: &mut Bench| {
        let consistency = Some(Some(Consistency::Sloppy));
        let options = KeyspaceOptions { consistency, ..KeyspaceOptions::default() };
        let change = KeyspaceChange::Alter { name: "default".into(), options };
        bench.input(1, ControlInput::propose(1, ClusterChange::Keyspace(change), seconds(5)));
    };
    assert_eq!(passes_n3(make_sloppy), (false, HoldupReason::Down));
}

#[test]
fn a_wrong_clock_neither_raises_nor_lowers_the_fence() {
    for skew_ms in [600_000, -600_000] {
        let mut bench = collecting(10);
        let announced_ms = announcement(&mut bench, 2);
        bench.skews.insert(address(2), skew_ms);
        run(&mut bench, &ALL, 25);
        assert_eq!(announcement(&mut bench, 2), announced_ms);
        assert!((announced_ms..bench.now().unix_ms).contains(&times(&mut bench, 2).fence_ms));
        assert_eq!(holdups(&mut bench, 1), [(2, HoldupReason::WrongClock)]);
    }
}

#[test]
fn the_first_view_after_a_restart_is_fenced_above_the_last_announcement() {
    let mut bench = collecting(10);
    let announced_ms = announcement(&mut bench, 2);
    let left = bench.kill(2);
    bench.skews.insert(address(2), -25_000);
    bench.start(again(2, &left));
    for view in &bench.at(2).views {
        assert!(view.gc().unwrap().fence_ms >= announced_ms);
    }
}

#[test]
fn a_fence_from_a_wrong_clock_is_withdrawn_with_the_reports_about_it() {
    let mut bench = Bench::with_gc_grace(seconds(10));
    bench.skews.insert(address(1), 3_600_000);
    bench.start(founder(1, 1));
    run(&mut bench, &[1], 10);
    let wrong_ms = times(&mut bench, 1).fence_ms;
    assert!(announcement(&mut bench, 1) > bench.now().unix_ms);
    bench.skews.clear();
    bench.run(seconds(1));
    let fence_ms = times(&mut bench, 1).fence_ms;
    assert!(fence_ms < bench.now().unix_ms);
    // The shards now hold counted hints, and repeat their last reports.
    bench.run(seconds(20));
    for shard in [0, 1].map(ShardIndex) {
        bench.report_gc(1, GcReport { shard, cleared_ms: wrong_ms, ..GcReport::default() });
    }
    assert!(announcement(&mut bench, 1) <= fence_ms);
}

#[test]
fn a_replica_that_prevents_checkpoints_is_named_only_if_that_lasts() {
    let mut bench = collecting(10);
    for (span, expected) in [(5, vec![]), (20, vec![(3, HoldupReason::Unresponsive)])] {
        for _ in 0..span {
            run(&mut bench, &ALL, 1);
            clear(&mut bench, 2, 0, &[NodeId(3)]);
        }
        assert_eq!(holdups(&mut bench, 1), expected);
    }
    run(&mut bench, &ALL, 5);
    assert_eq!(holdups(&mut bench, 1), []);
}

#[test]
fn a_member_with_a_longer_grace_period_is_named() {
    let mut bench = collecting(10);
    let left = bench.kill(3);
    bench.gc_grace = Some(seconds(600));
    bench.start(again(3, &left));
    run(&mut bench, &ALL, 40);
    assert_eq!(holdups(&mut bench, 1), [(3, HoldupReason::Behind)]);
}

#[test]
fn why_lists_what_a_purge_waits_for() {
    let mut bench = collecting(10);
    let waits = |bench: &mut Bench, record: &Record| {
        let (now_ms, process) = (bench.now().unix_ms, bench.at(1));
        let status = process.control.gc_status().unwrap();
        let waits = purge_waits(record, PartitionId(0), process.view(), &status, now_ms);
        waits.into_iter().map(|it| (it.reason, it.node, it.until_ms)).collect::<Vec<_>>()
    };
    let at_ms = bench.now().unix_ms;
    let dot = Dot { time: Timestamp::from_parts(at_ms, 0), actor: ActorId(1) };
    let tombstone = Record::lww(dot, None, None);
    let expiring = Record::lww(dot, Some(b"v"), Some(at_ms + 5_000));
    let retried = tombstone.remembering([Attempted { dot, id: 7 }].into_iter());
    let grace = |until_ms| ("grace_period", None, Some(until_ms));
    let retry_ids = ("retry_ids", None, Some(at_ms + 600_000));
    assert_eq!(waits(&mut bench, &Record::lww(dot, Some(b"v"), None)), []);
    assert_eq!(waits(&mut bench, &expiring), []);
    assert_eq!(waits(&mut bench, &tombstone), [grace(at_ms + 10_000)]);
    assert_eq!(waits(&mut bench, &retried), [grace(at_ms + 10_000), retry_ids.clone()]);

    run(&mut bench, &ALL, 11);
    assert_eq!(waits(&mut bench, &expiring), [grace(at_ms + 15_000)]);
    assert_eq!(waits(&mut bench, &tombstone), [("checkpoint", None, None)]);
    assert_eq!(waits(&mut bench, &retried), [retry_ids]);

    // The horizon has not passed the second record, and n3 is a replica of both.
    run(&mut bench, &ALL, 3);
    bench.kill(3);
    run(&mut bench, &[1, 2], 8);
    for record in [tombstone, expiring] {
        assert_eq!(waits(&mut bench, &record), [("down", Some("n3".to_owned()), None)]);
    }
}
