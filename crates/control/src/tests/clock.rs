//! Tests of wall clock checks.

use super::super::*;
use super::bench::*;

fn fault(bench: &mut Bench, n: u64) -> Option<ClockFault> {
    bench.at(n).view().fitness().clock
}

#[test]
fn a_clock_fault_is_detected_logged_and_cleared() {
    let mut bench = bootstrapped();
    bench.skews.insert(address(2), 60_000);
    bench.run(seconds(1));
    assert!(matches!(fault(&mut bench, 2), Some(ClockFault::Off { by_ms: 59_000..61_000 })));
    assert_eq!((fault(&mut bench, 1), fault(&mut bench, 3)), (None, None));
    let notes = bench.at(2).notes();
    assert!(
        matches!(notes[..], [Note::ClockOff(ClockFault::Off { .. })]),
        "logged once: {notes:?}"
    );
    let figures = bench.at(2).control.figures();
    assert!(
        figures.clock_offset_ms.is_some_and(|offset| (59_000..61_000).contains(&offset)),
        "{figures:?}"
    );
    let warnings = bench.at(2).control.status(seconds(7)).warnings;
    assert!(
        warnings[0].starts_with("n2's clock is 60.0 s ahead of its peers' median"),
        "{warnings:?}"
    );
    bench.input(2, ControlInput::from(Report::WriteRefused));
    assert_eq!(bench.at(2).control.figures().clock_refusals, 1);

    bench.skews.clear();
    bench.run(seconds(1));
    assert_eq!(fault(&mut bench, 2), None);
    assert!(bench.at(2).notes().contains(&Note::ClockMended));
}

#[test]
fn a_restarted_node_is_ready_only_after_its_clock_is_checked() {
    for (skew, is_wrong) in [(60_000, true), (100, false)] {
        let mut bench = bootstrapped();
        let left = bench.kill(2);
        bench.skews.insert(address(2), skew);
        bench.start(again(2, &left));
        for _ in 0..400 {
            bench.run(Duration::from_millis(10));
            let may_write = bench.at(2).control.is_ready() && fault(&mut bench, 2).is_none();
            assert!(!may_write || !is_wrong, "the node would coordinate writes with a wrong clock");
        }
        assert!(bench.at(2).control.is_ready(), "the node still serves reads");
        assert_eq!(fault(&mut bench, 2).is_some(), is_wrong);
    }
}

#[test]
fn a_clock_jump_is_rechecked_and_published() {
    let mut bench = bootstrapped();
    let judged = |bench: &mut Bench| bench.at(1).view().fitness().wall_at_zero_ms.unwrap();
    let before = judged(&mut bench);
    bench.skews.insert(address(1), 12_000);
    bench.run(Duration::from_millis(500));
    assert_eq!(judged(&mut bench) - before, 12_000);
}

#[test]
fn of_two_nodes_the_one_whose_clock_has_jumped_yields() {
    for by_ms in [60_000, -60_000] {
        let mut bench = bootstrapped();
        bench.kill(3);
        bench.run(seconds(12));
        bench.skews.insert(address(2), by_ms);
        bench.run(seconds(5));
        assert_eq!(fault(&mut bench, 1), None);
        let Some(ClockFault::Off { by_ms: off_ms }) = fault(&mut bench, 2) else { panic!() };
        assert!(off_ms.abs_diff(by_ms) < 1000, "{off_ms}");
        assert!(!bench.at(1).view().fitness().is_clock_judged, "no value is dropped by it");

        bench.skews.clear();
        bench.run(seconds(5));
        assert_eq!((fault(&mut bench, 1), fault(&mut bench, 2)), (None, None));
    }
}

#[test]
fn a_clock_that_has_drifted_away_stays_wrong_when_the_third_node_fails() {
    let mut bench = bootstrapped();
    for step in 1..=20 {
        bench.skews.insert(address(2), step * -1000);
        bench.run(seconds(1));
    }
    bench.kill(3);
    bench.run(seconds(20));
    assert_eq!([1, 2].map(|n| fault(&mut bench, n).is_some()), [false, true]);
}

fn four_nodes() -> Bench {
    let mut bench = Bench::default();
    bench.start(founder(1, 4));
    for n in 2..=4 {
        bench.start(new_node(n));
    }
    bench.run(seconds(10));
    bench
}

fn writers(bench: &mut Bench) -> Vec<u64> {
    (1..=4).filter(|n| fault(bench, *n).is_none()).collect()
}

fn skew(bench: &mut Bench, nodes: [u64; 2], by_ms: i64) {
    for n in nodes {
        bench.skews.insert(address(n), by_ms);
    }
}

#[test]
fn in_a_tie_the_half_whose_clocks_have_not_jumped_goes_on() {
    for by_ms in [20_000, -20_000, 3_600_000, -3_600_000] {
        let mut bench = four_nodes();
        skew(&mut bench, [3, 4], by_ms);
        bench.run(seconds(5));
        assert_eq!(writers(&mut bench), [1, 2], "{by_ms}");
        let warnings = bench.at(1).control.health().warnings;
        assert!(warnings[0].contains("neither half is a majority"), "{warnings:?}");

        for n in [1, 2] {
            let left = bench.kill(n);
            bench.start(again(n, &left));
            bench.run(seconds(8));
        }
        assert_eq!(writers(&mut bench), [1, 2], "after a rolling restart: {by_ms}");

        bench.skews.clear();
        bench.run(seconds(5));
        assert_eq!(writers(&mut bench), [1, 2, 3, 4], "{by_ms}");
    }
}

#[test]
fn in_a_tie_after_a_drift_the_half_with_the_earlier_clocks_goes_on() {
    for (step_ms, earlier) in [(1000, [1, 2]), (-1000, [3, 4])] {
        let mut bench = four_nodes();
        for step in 1..=20 {
            skew(&mut bench, [3, 4], step * step_ms);
            bench.run(seconds(1));
        }
        bench.run(seconds(3));
        assert_eq!(writers(&mut bench), earlier);
    }
}

#[test]
fn a_half_that_restarts_with_a_wrong_clock_loses_the_tie() {
    let mut bench = four_nodes();
    let left = [bench.kill(3), bench.kill(4)];
    skew(&mut bench, [3, 4], -60_000);
    bench.start(again(3, &left[0]));
    bench.start(again(4, &left[1]));
    bench.run(seconds(8));
    assert_eq!(writers(&mut bench), [1, 2]);
}

#[test]
fn a_skew_within_the_limit_is_a_warning() {
    let mut bench = four_nodes();
    assert_eq!(bench.at(1).control.health().warnings, Vec::<String>::new());
    skew(&mut bench, [3, 4], 10_000);
    bench.run(seconds(3));
    assert_eq!(writers(&mut bench), [1, 2, 3, 4]);
    let health = bench.at(1).control.health();
    let start = "the clocks of n3, n4 are up to 10 s ahead of those of n1, n2: TTLs can end";
    assert!(health.problems.is_empty() && health.warnings[0].starts_with(start), "{health:?}");
}
