//! Replay: order, windows, rate limiting, failures, and concurrent writes.

use std::vec::Vec;

use super::{Bench, ms, read, send, sends};
use crate::{Config, Effect, Input, Kind};

#[test]
fn nothing_is_read_or_sent_until_the_target_is_up() {
    let mut bench = Bench::new(Config::default());
    let seqs = bench.owed('a', 1, 3);
    assert_eq!(bench.next(), None);
    assert!(bench.wait_until(100_000).is_empty());
    assert_eq!(bench.input(Input::Up('a')), [read('a', 1, seqs[0].before(), 256)]);
    // A repeated `Up` has no effect.
    assert!(bench.input(Input::Up('a')).is_empty());
    assert_eq!(bench.rows('a', 1, &seqs, false), sends('a', 1, &seqs));
    for seq in &seqs {
        assert!(bench.delivered('a', 1, *seq).is_empty());
    }
    assert!(bench.hints.is_empty() && bench.hints.summaries().next().is_none());
    assert_eq!(bench.next(), None);
}

#[test]
fn the_partition_with_the_oldest_hint_comes_first() {
    let mut bench = Bench::new(Config { page: 2, ..Config::default() });
    let (first, second) = (bench.owed('a', 7, 2), bench.owed('a', 3, 3));
    let last = bench.owed('a', 7, 1);
    assert_eq!(bench.input(Input::Up('a')), [read('a', 7, first[0].before(), 2)]);
    let out = bench.rows('a', 7, &first, true);
    // Partition 7 has more hints, but those of partition 3 are older.
    assert_eq!(
        out,
        [sends('a', 7, &first), [read('a', 3, second[0].before(), 2)].to_vec()].concat()
    );
    let out = bench.rows('a', 3, &second[..2], true);
    assert_eq!(
        out,
        [sends('a', 3, &second[..2]), [read('a', 7, Some(first[1]), 2)].to_vec()].concat()
    );
    let out = bench.rows('a', 7, &last, false);
    assert_eq!(out, [send('a', 7, last[0]), read('a', 3, Some(second[1]), 2)]);
    assert_eq!(bench.rows('a', 3, &second[2..], false), sends('a', 3, &second[2..]));
}

#[test]
fn the_window_limits_sends_and_reads() {
    let mut bench = Bench::new(Config { in_flight: 2, page: 3, ..Config::default() });
    let seqs = bench.owed('a', 1, 4);
    bench.input(Input::Up('a'));
    assert_eq!(bench.rows('a', 1, &seqs[..3], true), sends('a', 1, &seqs[..2]));
    // Responses may arrive in any order.
    assert_eq!(bench.delivered('a', 1, seqs[1]), [send('a', 1, seqs[2])]);
    // While the window was full, the next page was not read.
    assert_eq!(bench.delivered('a', 1, seqs[0]), [read('a', 1, Some(seqs[2]), 3)]);
    assert_eq!(bench.rows('a', 1, &seqs[3..], false), [send('a', 1, seqs[3])]);
    assert_eq!(bench.hints.len(), 2);
}

#[test]
fn targets_share_the_rate_limit_round_robin() {
    // The bucket allows a burst of 100 bytes, then one 10-byte hint every 10 ms.
    let mut bench = Bench::new(Config { bytes_per_second: 1000, ..Config::default() });
    for target in ['a', 'b', 'c'] {
        let seqs = bench.owed(target, 1, 20);
        bench.input(Input::Down(target));
        bench.hints.handle(ms(1), 1, Input::Up(target), &mut Vec::new());
        if target != 'c' {
            // 'a' uses up the burst, so the hints of 'b' must wait.
            let sent = bench.rows(target, 1, &seqs, false).len();
            assert_eq!(sent, if target == 'a' { 11 } else { 0 });
        } else {
            assert!(bench.rows(target, 1, &seqs, false).is_empty());
        }
    }
    let mut order = Vec::new();
    for _ in 0..9 {
        let next = bench.next().expect("there is more to send");
        let out = bench.wait_until(u64::try_from(next.as_millis()).expect("a small number"));
        assert!(matches!(out[..], [Effect::Send { .. }]), "{out:?}");
        order.extend(out.into_iter().map(|it| match it {
            Effect::Send { target, .. } => (target, bench.now),
            other => panic!("{other:?}"),
        }));
    }
    let targets: Vec<char> = order.iter().map(|it| it.0).collect();
    assert_eq!(targets, ['b', 'c', 'a', 'b', 'c', 'a', 'b', 'c', 'a']);
    assert_eq!((order[0].1, order[8].1), (11, 91));
}

#[test]
fn backoff_doubles_on_failure_and_resets_on_success() {
    let mut bench = Bench::new(Config { in_flight: 3, ..Config::default() });
    let seqs = bench.owed('a', 1, 5);
    bench.input(Input::Up('a'));
    bench.rows('a', 1, &seqs, false);
    let mut at = bench.now;
    for pause in [500, 1000, 2000, 4000, 8000, 16_000, 30_000, 30_000] {
        // Hints that were in flight together count as one failure.
        for seq in &seqs[..3] {
            assert!(bench.failed('a', 1, *seq).is_empty());
        }
        at += pause;
        assert_eq!(bench.next(), Some(ms(at)));
        assert!(bench.wait_until(at - 1).is_empty());
        // Failed hints are retried first.
        assert_eq!(bench.wait_until(at), sends('a', 1, &seqs[..3]));
    }
    assert_eq!(bench.failed('a', 1, seqs[1]).len(), 0);
    // A success does not end a backoff that another failure started.
    assert!(bench.delivered('a', 1, seqs[0]).is_empty());
    assert_eq!(bench.next(), Some(ms(at + 30_000)));
    assert_eq!(bench.wait_until(at + 30_000), sends('a', 1, &[seqs[1], seqs[3]]));
    bench.failed('a', 1, seqs[3]);
    assert_eq!(bench.next(), Some(ms(at + 30_500)));
    // `Up` ends the backoff.
    assert_eq!(bench.input(Input::Up('a')), [send('a', 1, seqs[3])]);
}

#[test]
fn replay_pauses_while_a_target_is_down_and_retries_failures_first() {
    let mut bench = Bench::new(Config { in_flight: 2, ..Config::default() });
    let seqs = bench.owed('a', 1, 4);
    bench.input(Input::Up('a'));
    bench.rows('a', 1, &seqs, false);
    assert!(bench.input(Input::Down('a')).is_empty());
    assert!(bench.failed('a', 1, seqs[1]).is_empty());
    assert_eq!(bench.next(), None);
    // The other hint is still in flight, and is not sent twice. The discarded page is read again.
    let out = bench.input(Input::Up('a'));
    assert_eq!(out, [send('a', 1, seqs[1])]);
    // This hint was sent before the target came back up, so its failure causes no backoff.
    assert_eq!(bench.failed('a', 1, seqs[0]), [send('a', 1, seqs[0])]);
    assert_eq!(bench.delivered('a', 1, seqs[1]), [read('a', 1, Some(seqs[1]), 256)]);
    assert_eq!(bench.rows('a', 1, &seqs[2..], false), [send('a', 1, seqs[2])]);
    assert_eq!(bench.delivered('a', 1, seqs[0]), [send('a', 1, seqs[3])]);
}

#[test]
fn a_page_that_comes_after_the_target_went_down_is_not_used() {
    let mut bench = Bench::new(Config::default());
    let seqs = bench.owed('a', 1, 2);
    bench.input(Input::Up('a'));
    bench.input(Input::Down('a'));
    assert!(bench.rows('a', 1, &seqs, false).is_empty());
    assert_eq!(bench.hints.len(), 2);
    assert_eq!(bench.input(Input::Up('a')), [read('a', 1, seqs[0].before(), 256)]);
}

#[test]
fn a_changed_hint_stays_and_is_sent_again() {
    let mut bench = Bench::new(Config::default());
    let seqs = bench.owed('a', 1, 1);
    bench.input(Input::Up('a'));
    bench.rows('a', 1, &seqs, false);
    bench.hints.grew(&'a', &1, seqs[0], (10, Kind::Owed), (25, Kind::Owed));
    let changed = Input::Changed { target: 'a', partition: 1, seq: seqs[0] };
    assert_eq!(bench.input(changed), [send('a', 1, seqs[0])]);
    assert_eq!((bench.hints.len(), bench.hints.bytes()), (1, 25));
    bench.delivered('a', 1, seqs[0]);
    assert_eq!((bench.hints.len(), bench.hints.bytes()), (0, 0));
}

#[test]
fn hints_taken_during_the_replay_are_found_by_later_reads() {
    let mut bench = Bench::new(Config { page: 2, ..Config::default() });
    let mut seqs = bench.owed('a', 1, 2);
    bench.input(Input::Up('a'));
    seqs.extend(bench.owed('a', 1, 1));
    // The page was read before the third hint was stored.
    let out = bench.rows('a', 1, &seqs[..2], false);
    assert_eq!(out, sends('a', 1, &seqs[..2]));
    let again = bench.next().expect("another read is scheduled");
    let out = bench.wait_until(u64::try_from(again.as_millis()).expect("a small number"));
    assert_eq!(out, [read('a', 1, Some(seqs[1]), 2)]);
    assert_eq!(bench.rows('a', 1, &seqs[2..], false), [send('a', 1, seqs[2])]);
    for seq in seqs {
        bench.delivered('a', 1, seq);
    }
    assert!(bench.hints.is_empty());
    // The first hint for a target that is up is read immediately.
    let seq = bench.take('a', 2, 10, Kind::Spare);
    assert_eq!(bench.next(), Some(ms(bench.now)));
    assert_eq!(bench.wait_until(bench.now), [read('a', 2, seq.before(), 2)]);
}

#[test]
fn a_failed_read_is_tried_again_after_a_while() {
    let mut bench = Bench::new(Config::default());
    let seqs = bench.owed('a', 1, 1);
    bench.input(Input::Up('a'));
    assert!(bench.input(Input::PageFailed { target: 'a', partition: 1 }).is_empty());
    assert_eq!(bench.next(), Some(ms(501)));
    assert_eq!(bench.wait_until(501), [read('a', 1, seqs[0].before(), 256)]);
}
