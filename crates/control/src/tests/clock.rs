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
fn two_nodes_cannot_detect_a_wrong_clock() {
    let mut bench = Bench::default();
    bench.start(founder(1, 2));
    bench.start(new_node(2));
    bench.run(seconds(5));
    bench.skews.insert(address(2), 60_000);
    bench.run(seconds(20));
    assert_eq!((fault(&mut bench, 1), fault(&mut bench, 2)), (None, None));
}
