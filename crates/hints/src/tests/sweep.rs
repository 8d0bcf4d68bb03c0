//! Dropping expired best-effort hints, during replay or in a sweep while the target is down.

use core::time::Duration;
use std::vec::Vec;

use super::{Bench, drop, ms, read, send};
use crate::{Config, Input, Kind, Seq, Taken};

const HOUR: u64 = 60 * 60 * 1000;

fn aged() -> Config {
    Config { max_age: Duration::from_secs(3 * 60 * 60), ..Config::default() }
}

fn page(partition: u8, rows: &[(Seq, Kind)], more: bool) -> Input<char, u8> {
    let rows = rows.iter().map(|(seq, kind)| (*seq, 10, *kind)).collect();
    Input::Page { target: 'a', partition, rows, more }
}

#[test]
fn replay_drops_expired_best_effort_hints_and_delivers_counted_ones() {
    let mut bench = Bench::new(aged());
    let (spare, owed) = (bench.take('a', 1, 10, Kind::Spare), bench.take('a', 1, 10, Kind::Owed));
    bench.now = 2 * HOUR;
    let young = bench.take('a', 1, 10, Kind::Spare);
    bench.now = 3 * HOUR + 2;
    bench.input(Input::Up('a'));
    let out = bench.input(page(
        1,
        &[(spare, Kind::Spare), (owed, Kind::Owed), (young, Kind::Spare)],
        false,
    ));
    assert_eq!(out, [drop('a', 1, spare), send('a', 1, owed), send('a', 1, young)]);
    assert_eq!(bench.hints.take_dirty(), [('a', 1)]);
    bench.delivered('a', 1, spare);
    assert_eq!((bench.hints.len(), bench.hints.bytes()), (2, 20));
    // A delivery does not mark the partition dirty.
    bench.delivered('a', 1, owed);
    assert!(bench.hints.take_dirty().is_empty());
}

#[test]
fn a_hint_of_exactly_the_maximum_age_is_still_sent() {
    let mut bench = Bench::new(aged());
    let spare = bench.take('a', 1, 10, Kind::Spare);
    bench.now = 3 * HOUR + 1;
    bench.input(Input::Up('a'));
    assert_eq!(bench.input(page(1, &[(spare, Kind::Spare)], false)), [send('a', 1, spare)]);
    // The hint fails and expires, so it is not retried.
    bench.failed('a', 1, spare);
    assert_eq!(bench.wait_until(3 * HOUR + 501), [drop('a', 1, spare)]);
}

#[test]
fn a_down_target_is_swept_each_minute_where_hints_may_have_expired() {
    let mut bench = Bench::new(aged());
    let owed = bench.take('a', 1, 10, Kind::Owed);
    let first = bench.take('a', 1, 10, Kind::Spare);
    bench.take('a', 2, 10, Kind::Owed);
    bench.now = HOUR;
    let young = bench.take('a', 1, 10, Kind::Spare);
    bench.take('a', 3, 10, Kind::Spare);
    assert_eq!(bench.next(), Some(ms(0)));
    assert!(bench.wait_until(3 * HOUR - 30_000).is_empty());
    assert_eq!(bench.next(), Some(ms(3 * HOUR + 30_000)));
    // A minute has not passed since the last sweep.
    assert!(bench.wait_until(3 * HOUR + 29_999).is_empty());
    // Partition 2 has no best-effort hints, and those of partition 3 have not expired.
    assert_eq!(bench.wait_until(3 * HOUR + 30_000), [read('a', 1, owed.before(), 256)]);
    let rows = [(owed, Kind::Owed), (first, Kind::Spare), (young, Kind::Spare)];
    assert_eq!(bench.input(page(1, &rows, false)), [drop('a', 1, first)]);
    assert_eq!(bench.hints.take_dirty(), [('a', 1)]);
    bench.delivered('a', 1, first);
    assert_eq!(bench.hints.len(), 4);
    // Swept entries are not read again.
    assert!(bench.wait_until(3 * HOUR + 90_000).is_empty());
    let out = bench.wait_until(4 * HOUR + 60_000);
    assert_eq!(out, [read('a', 1, Some(first), 256)]);
    let out = bench.input(page(1, &[(young, Kind::Spare)], false));
    assert_eq!(out, [drop('a', 1, young), read('a', 3, Some(young), 256)]);
    // The counted hint is still delivered.
    bench.input(page(3, &[], false));
    bench.delivered('a', 1, young);
    assert_eq!(bench.input(Input::Up('a')), [read('a', 1, owed.before(), 256)]);
    // An entry that is being deleted is not dropped twice.
    let rows = [(owed, Kind::Owed), (first, Kind::Spare), (young, Kind::Spare)];
    assert_eq!(bench.input(page(1, &rows, false))[0], send('a', 1, owed));
    assert_eq!(bench.hints.len(), 3);
}

#[test]
fn a_sweep_goes_page_by_page_and_waits_for_its_drops() {
    let mut bench = Bench::new(Config { in_flight: 1, page: 2, ..aged() });
    let seqs: Vec<Seq> = (0..5).map(|_| bench.take('a', 1, 10, Kind::Spare)).collect();
    let rows: Vec<(Seq, Kind)> = seqs.iter().map(|seq| (*seq, Kind::Spare)).collect();
    assert_eq!(bench.wait_until(4 * HOUR), [read('a', 1, seqs[0].before(), 2)]);
    let out = bench.input(page(1, &rows[..2], true));
    assert_eq!(out, [drop('a', 1, seqs[0]), drop('a', 1, seqs[1]), read('a', 1, Some(seqs[1]), 1)]);
    assert_eq!(bench.input(page(1, &rows[2..3], true)), [drop('a', 1, seqs[2])]);
    assert_eq!(bench.delivered('a', 1, seqs[0]), [read('a', 1, Some(seqs[2]), 1)]);
    bench.delivered('a', 1, seqs[1]);
    bench.delivered('a', 1, seqs[2]);
    let out = bench.input(page(1, &rows[3..4], true));
    assert_eq!(out, [drop('a', 1, seqs[3]), read('a', 1, Some(seqs[3]), 2)]);
    assert_eq!(bench.input(page(1, &rows[4..], false)), [drop('a', 1, seqs[4])]);
    bench.delivered('a', 1, seqs[3]);
    bench.delivered('a', 1, seqs[4]);
    assert!(bench.hints.is_empty());
    assert_eq!((bench.hints.take_dirty().len(), bench.next()), (1, None));
}

#[test]
fn failed_hints_of_a_down_target_are_swept() {
    let mut bench = Bench::new(aged());
    let spare = bench.take('a', 1, 10, Kind::Spare);
    bench.input(Input::Up('a'));
    bench.input(page(1, &[(spare, Kind::Spare)], false));
    bench.input(Input::Down('a'));
    bench.failed('a', 1, spare);
    assert_eq!(bench.wait_until(4 * HOUR), [drop('a', 1, spare)]);
    // The store failed, so the drop waits for the next sweep.
    assert!(bench.failed('a', 1, spare).is_empty());
    assert_eq!(bench.next(), Some(ms(4 * HOUR + 60_000)));
    assert_eq!(bench.wait_until(4 * HOUR + 60_000), [drop('a', 1, spare)]);
}

#[test]
fn a_target_that_only_fails_is_swept_during_its_pauses() {
    let mut bench = Bench::new(Config { in_flight: 1, ..aged() });
    let (owed, spare) = (bench.take('a', 1, 10, Kind::Owed), bench.take('a', 1, 10, Kind::Spare));
    bench.input(Input::Up('a'));
    let rows = [(owed, Kind::Owed), (spare, Kind::Spare)];
    assert_eq!(bench.input(page(1, &rows, false)), [send('a', 1, owed)]);
    bench.now = 4 * HOUR;
    assert_eq!(bench.failed('a', 1, owed), [read('a', 1, Some(owed), 256)]);
    assert_eq!(bench.input(page(1, &rows[1..], false)), [drop('a', 1, spare)]);
    assert_eq!(bench.wait_until(4 * HOUR + 500), []);
    assert_eq!(bench.delivered('a', 1, spare), [send('a', 1, owed)]);
}

#[test]
fn a_hint_that_became_counted_is_kept_despite_a_stale_entry() {
    let mut bench = Bench::new(aged());
    let seq = bench.take('a', 1, 10, Kind::Spare);
    assert_eq!(bench.wait_until(4 * HOUR), [read('a', 1, seq.before(), 256)]);
    // A write merges in while the read is outstanding.
    bench.hints.grew(&'a', &1, seq, (10, Kind::Spare), (20, Kind::Owed));
    assert!(bench.input(page(1, &[(seq, Kind::Spare)], false)).is_empty());
    assert_eq!(bench.input(Input::Up('a')), [read('a', 1, seq.before(), 256)]);
    assert_eq!(bench.input(page(1, &[(seq, Kind::Owed)], false)), [send('a', 1, seq)]);
    bench.delivered('a', 1, seq);
    assert_eq!((bench.hints.len(), bench.hints.bytes()), (0, 0));
}

#[test]
fn a_declined_drop_leaves_a_counted_hint() {
    let mut bench = Bench::new(aged());
    let seq = bench.take('a', 1, 10, Kind::Spare);
    // The merge precedes the read, but is not visible to it.
    bench.hints.grew(&'a', &1, seq, (10, Kind::Spare), (10, Kind::Owed));
    bench.take('a', 1, 10, Kind::Spare);
    bench.wait_until(4 * HOUR);
    assert_eq!(bench.input(page(1, &[(seq, Kind::Spare)], false)), [drop('a', 1, seq)]);
    assert!(bench.input(Input::Changed { target: 'a', partition: 1, seq }).is_empty());
    bench.now = 8 * HOUR;
    assert!(bench.input(Input::Up('a')).contains(&send('a', 1, seq)));
    bench.delivered('a', 1, seq);
    assert_eq!(bench.hints.summaries().map(|it| (it.count, it.owed)).collect::<Vec<_>>(), [(1, 0)]);
}

#[test]
fn a_hint_delivered_ahead_of_the_cursor_is_not_resent() {
    let mut bench = Bench::new(aged());
    let (first, second) = (bench.take('a', 1, 10, Kind::Spare), bench.take('a', 1, 10, Kind::Owed));
    bench.wait_until(4 * HOUR);
    assert_eq!(bench.input(page(1, &[(first, Kind::Spare)], false)), [drop('a', 1, first)]);
    bench.hints.grew(&'a', &1, first, (10, Kind::Spare), (10, Kind::Owed));
    bench.input(Input::Changed { target: 'a', partition: 1, seq: first });
    assert_eq!(
        bench.input(Input::Up('a')),
        [read('a', 1, first.before(), 256), send('a', 1, first)]
    );
    bench.delivered('a', 1, first);
    // The delivered hint's entry is still being deleted.
    let rows = [(first, Kind::Owed), (second, Kind::Owed)];
    assert_eq!(bench.input(page(1, &rows, false)), [send('a', 1, second)]);
    bench.delivered('a', 1, second);
    assert!(bench.hints.is_empty());
}

#[test]
fn a_store_that_fails_ends_the_sweep_until_the_next() {
    let mut bench = Bench::new(aged());
    let (first, second) =
        (bench.take('a', 1, 10, Kind::Spare), bench.take('a', 2, 10, Kind::Spare));
    bench.wait_until(4 * HOUR);
    let out = bench.input(page(1, &[(first, Kind::Spare)], false));
    assert_eq!(out, [drop('a', 1, first), read('a', 2, second.before(), 256)]);
    assert!(bench.failed('a', 1, first).is_empty());
    assert!(bench.input(page(2, &[(second, Kind::Spare)], false)).is_empty());
    let out = bench.wait_until(4 * HOUR + 60_000);
    assert_eq!(out, [drop('a', 1, first), read('a', 2, second.before(), 256)]);
}

#[test]
fn a_counted_hint_stays_counted_after_a_best_effort_merge() {
    let mut bench = Bench::new(aged());
    let seq = bench.take('a', 1, 10, Kind::Owed);
    bench.now = 4 * HOUR;
    bench.input(Input::Up('a'));
    bench.hints.grew(&'a', &1, seq, (10, Kind::Owed), (20, Kind::Spare));
    assert_eq!(bench.input(page(1, &[(seq, Kind::Owed)], false)), [send('a', 1, seq)]);
    bench.hints.grew(&'a', &1, seq, (20, Kind::Owed), (30, Kind::Spare));
    bench.input(Input::Failed { target: 'a', partition: 1, seq });
    assert_eq!(bench.wait_until(4 * HOUR + 500), [send('a', 1, seq)]);
}

#[test]
fn best_effort_hints_that_would_not_expire_are_rejected_after_a_clock_jump() {
    let mut bench = Bench::new(aged());
    let years = 10 * 365 * 24 * HOUR;
    assert!(matches!(bench.hints.take(years, 'a', 1, 10, Kind::Spare), Taken::New(_)));
    assert_eq!(bench.hints.take(HOUR, 'a', 2, 10, Kind::Spare), Taken::Refused);
    assert_eq!(bench.hints.take_dirty(), [('a', 2)], "anti-entropy repairs the write instead");
    assert!(matches!(bench.hints.take(HOUR, 'a', 2, 10, Kind::Owed), Taken::New(_)));
}
