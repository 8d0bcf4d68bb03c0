//! Tests of slow links, stalled disks and the peers' clocks.

use super::super::*;
use super::bench::*;

const MS: fn(u64) -> Duration = Duration::from_millis;

fn round_trip(bench: &mut Bench) -> Duration {
    bench.at(1).view().round_trip(NodeId(2))
}

fn problems(bench: &mut Bench, n: u64) -> Vec<ProblemKind> {
    bench.at(n).control.health().problems.iter().map(|problem| problem.kind).collect()
}

fn sees_stall(bench: &mut Bench) -> [bool; 3] {
    [1, 2, 3].map(|n| bench.at(n).view().is_disk_stalled(NodeId(3)))
}

/// How far node 1 takes a peer's clock to be ahead, in milliseconds.
fn lead_ms(bench: &mut Bench, peer: u64) -> Option<i64> {
    let now = bench.now();
    Some(bench.at(1).view().conditions.clock_ms(NodeId(peer), now)? as i64 - now.unix_ms as i64)
}

#[test]
fn round_trips_follow_the_link_and_jitter_causes_no_views() {
    let mut bench = bootstrapped();
    assert_eq!(round_trip(&mut bench), Duration::ZERO);
    for (one_way, within, expected) in
        [(150, 2, 300..400), (500, 2, 1000..1001), (50, 5, 100..130), (1, 1, 0..1)]
    {
        bench.delay = MS(one_way);
        bench.run(seconds(within));
        let measured = round_trip(&mut bench).as_millis();
        assert!(expected.contains(&measured), "{measured} ms at {one_way} ms each way");
        let views = bench.at(1).views.len();
        for percent in [110, 90, 100] {
            bench.delay = MS(one_way) * percent / 100;
            bench.run(seconds(3));
        }
        assert_eq!(bench.at(1).views.len(), views);
    }
}

#[test]
fn messages_that_were_held_up_change_no_measurement() {
    let mut bench = bootstrapped();
    let before = bench.at(1).view().conditions.clone();
    bench.at(1).views.clear();
    bench.held_until = bench.elapsed + seconds(20);
    bench.run(seconds(25));
    assert!(bench.at(1).views.iter().all(|view| view.conditions == before));
}

#[test]
fn a_cluster_bootstraps_grows_and_suspects_nobody_over_slow_links() {
    let mut bench = Bench::default();
    bench.delay = MS(500);
    for n in 1..=5 {
        let seeds = (1..=5).map(address).collect();
        bench.start(ControlConfig { seeds, founding: Some(founding(n, 5)), ..new_node(n) });
    }
    bench.run(seconds(20));
    assert!((1..=5).all(|n| bench.at(n).control.is_ready()));
    // With this many members, a node does not watch all others.
    (6..=16).for_each(|n| bench.start(new_node(n)));
    bench.run(seconds(8));
    bench.at(1).notes();
    for n in 2..=16 {
        assert!(lead_ms(&mut bench, n).is_some());
        bench.input(1, ControlInput::from(Report::PeerFailed(NodeId(n))));
    }
    bench.run(seconds(2));
    assert_eq!(bench.at(1).notes(), []);
}

#[test]
fn a_hung_disk_is_avoided_at_once_and_reported_later() {
    let mut bench = bootstrapped();
    bench.at(3).disk_waits_since = Some(bench.elapsed);
    bench.run(MS(1500));
    assert_eq!(sees_stall(&mut bench), [true; 3]);
    assert_eq!(problems(&mut bench, 1), []);
    assert!(bench.at(3).control.is_ready());

    bench.run(seconds(4));
    assert_eq!(problems(&mut bench, 1), [ProblemKind::DiskStalled]);
    assert!(bench.at(1).control.status(seconds(11)).warnings[0].starts_with("n3's disk"));
    assert!(bench.at(3).control.not_ready_because().unwrap().starts_with("n3's disk"));

    // Each sync now takes 1.2 s.
    for step in 0..60 {
        if step % 6 == 0 {
            bench.at(3).disk_waits_since = Some(bench.elapsed);
        }
        bench.run(MS(200));
        assert_eq!(sees_stall(&mut bench), [true; 3]);
    }
    assert_eq!(problems(&mut bench, 3), []);
    bench.at(3).disk_waits_since = None;
    bench.run(seconds(7));
    assert_eq!(sees_stall(&mut bench), [false; 3]);
}

#[test]
fn a_pause_or_a_busy_disk_is_no_stall() {
    let mut bench = bootstrapped();
    bench.at(3).disk_waits_since = Some(bench.elapsed);
    let paused = bench.kill(3);
    bench.run(seconds(10));
    bench.resume(3, paused);
    for _ in 0..5 {
        bench.run(MS(800));
        bench.at(3).disk_waits_since = Some(bench.elapsed);
        assert_eq!(sees_stall(&mut bench), [false; 3]);
    }
}

#[test]
fn a_peers_clock_is_followed_both_ways_and_kept_while_it_is_down() {
    let mut bench = bootstrapped();
    for skew in [60_000, -5_000] {
        bench.skews.insert(address(2), skew);
        bench.run(seconds(1));
        assert_eq!(lead_ms(&mut bench, 2), Some(skew));
    }
    bench.kill(2);
    bench.run(seconds(30));
    assert_eq!(lead_ms(&mut bench, 2), Some(-5_000));
}

#[test]
fn two_clocks_that_disagree_are_reported_and_never_trusted() {
    let mut bench = Bench::default();
    bench.skews.insert(address(2), 7_200_000);
    bench.start(founder(1, 2));
    bench.start(new_node(2));
    bench.run(seconds(5));
    assert!(bench.at(2).views.iter().all(|view| !view.fitness().is_clock_judged));
    for n in 1..=2 {
        assert_eq!(
            problems(&mut bench, n),
            [ProblemKind::ClockWrong, ProblemKind::ClocksDisagree, ProblemKind::UnderReplicated]
        );
        let message = &bench.at(n).control.health().problems[1].message;
        assert!(message.starts_with("n2's clock is 7200 s ahead of n1's"), "{message}");
    }
    bench.skews.clear();
    bench.run(seconds(1));
    assert_eq!(problems(&mut bench, 1), [ProblemKind::UnderReplicated]);
    assert!(bench.at(2).view().fitness().is_clock_judged);
}
