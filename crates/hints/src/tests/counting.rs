//! Mismatches between totals and index: entries that are not yet visible, unreported, recovered
//! late, or missing.

use std::vec::Vec;

use super::{Bench, read, send, sends};
use crate::{Config, Input, Kind, Seq};

#[test]
fn a_merge_during_a_read_updates_the_totals() {
    let mut bench = Bench::new(Config::default());
    let seqs = bench.owed('a', 1, 2);
    bench.input(Input::Up('a'));
    bench.hints.grew(&'a', &1, seqs[0], (10, Kind::Owed), (35, Kind::Owed));
    bench.rows('a', 1, &seqs, false);
    bench.delivered('a', 1, seqs[0]);
    assert_eq!(bench.hints.bytes(), 10);
}

#[test]
fn an_empty_page_corrects_recovered_totals_without_looping() {
    let mut bench = Bench::new(Config::default());
    let mut seqs = Vec::new();
    for number in 1..=3 {
        seqs.push(Seq(number << 20));
        let (target, partition, seq) = ('a', 1, Seq(number << 20));
        bench.input(Input::Recovered { target, partition, seq, bytes: 10, kind: Kind::Owed });
        // Reported twice, for example after a crash between writing a hint's two entries.
        bench.input(Input::Recovered { target, partition, seq, bytes: 10, kind: Kind::Spare });
    }
    bench.input(Input::Up('a'));
    let out = bench.rows('a', 1, &seqs[1..], false);
    assert_eq!(out, sends('a', 1, &seqs[1..]));
    assert_eq!((bench.hints.len(), bench.hints.bytes()), (2, 20));
    bench.delivered('a', 1, seqs[1]);
    bench.delivered('a', 1, seqs[2]);

    let (target, partition, seq) = ('a', 2, Seq(9 << 20));
    bench.input(Input::Recovered { target, partition, seq, bytes: 10, kind: Kind::Owed });
    assert!(bench.rows('a', 2, &[], false).is_empty());
    assert!(bench.hints.is_empty());
    assert_eq!(bench.next(), None);
}

#[test]
fn invisible_new_hints_are_polled_for_one_minute() {
    let mut bench = Bench::new(Config::default());
    let seqs = bench.owed('a', 1, 1);
    let mut out = bench.input(Input::Up('a'));
    let mut reads = 0;
    while !bench.hints.is_empty() {
        assert_eq!(out, [read('a', 1, seqs[0].before(), 256)]);
        reads += 1;
        assert!(bench.rows('a', 1, &[], false).is_empty());
        if let Some(next) = bench.next() {
            out = bench.wait_until(u64::try_from(next.as_millis()).expect("a small number"));
        }
    }
    assert_eq!((reads, bench.now), (121, 60_001));
    assert_eq!(bench.next(), None);
}

#[test]
fn further_hints_do_not_make_reads_for_invisible_ones_more_frequent() {
    let mut bench = Bench::new(Config::default());
    let seqs = bench.owed('a', 1, 1);
    bench.input(Input::Up('a'));
    bench.rows('a', 1, &[], false);
    for now in 2..501 {
        bench.now = now;
        bench.owed('a', 1, 1);
        assert!(bench.wait_until(now).is_empty());
    }
    assert_eq!(bench.wait_until(501), [read('a', 1, seqs[0].before(), 256)]);
    // The visibility timeout runs from the newest hint.
    bench.wait_until(60_400);
    bench.rows('a', 1, &[], false);
    assert_eq!(bench.hints.len(), 500);
}

#[test]
fn unreported_entries_are_counted_and_delivered() {
    let mut bench = Bench::new(Config { page: 2, ..Config::default() });
    let seqs: Vec<Seq> = (1..=3).map(Seq).collect();
    let (target, partition) = ('a', 1);
    bench.input(Input::Recovered { target, partition, seq: seqs[0], bytes: 10, kind: Kind::Owed });
    bench.input(Input::Up('a'));
    let out = bench.rows('a', 1, &seqs[..2], true);
    assert_eq!(
        out,
        [sends('a', 1, &seqs[..2]), [read('a', 1, Some(seqs[1]), 2)].to_vec()].concat()
    );
    assert_eq!(bench.hints.len(), 2);
    // Reading continues even after all hints in the totals have been delivered.
    bench.delivered('a', 1, seqs[0]);
    bench.delivered('a', 1, seqs[1]);
    assert_eq!(bench.rows('a', 1, &seqs[2..], false), sends('a', 1, &seqs[2..]));
    bench.delivered('a', 1, seqs[2]);
    assert_eq!((bench.hints.len(), bench.hints.bytes()), (0, 0));
}

#[test]
fn a_hint_recovered_behind_the_cursor_rewinds_it() {
    let mut bench = Bench::new(Config::default());
    let late =
        Input::Recovered { target: 'a', partition: 1, seq: Seq(2), bytes: 10, kind: Kind::Owed };
    bench.input(Input::Recovered {
        target: 'a',
        partition: 1,
        seq: Seq(5),
        bytes: 10,
        kind: Kind::Owed,
    });
    assert_eq!(bench.input(Input::Up('a')), [read('a', 1, Some(Seq(4)), 256)]);
    bench.input(late);
    // The response to the earlier read must not move the cursor past the recovered hint.
    assert_eq!(bench.rows('a', 1, &[Seq(5)], false), [read('a', 1, Some(Seq(1)), 256)]);
    assert_eq!(bench.rows('a', 1, &[Seq(2), Seq(5)], false), sends('a', 1, &[Seq(2), Seq(5)]));
    let late =
        Input::Recovered { target: 'a', partition: 1, seq: Seq(3), bytes: 10, kind: Kind::Owed };
    assert_eq!(bench.input(late), [read('a', 1, Some(Seq(2)), 256)]);
    assert_eq!(bench.rows('a', 1, &[Seq(3), Seq(5)], false), [send('a', 1, Seq(3))]);
    assert_eq!(bench.hints.len(), 3);
}

#[test]
fn a_page_of_in_flight_hints_is_skipped() {
    let mut bench = Bench::new(Config { page: 1, ..Config::default() });
    let found = |number| Input::Recovered {
        target: 'a',
        partition: 1,
        seq: Seq(number),
        bytes: 10,
        kind: Kind::Owed,
    };
    bench.input(found(5));
    bench.input(found(9));
    bench.input(Input::Up('a'));
    assert_eq!(
        bench.rows('a', 1, &[Seq(5)], true),
        [send('a', 1, Seq(5)), read('a', 1, Some(Seq(5)), 1)]
    );
    bench.input(found(3));
    assert_eq!(bench.rows('a', 1, &[Seq(9)], false), [read('a', 1, Some(Seq(2)), 1)]);
    assert_eq!(
        bench.rows('a', 1, &[Seq(3)], true),
        [send('a', 1, Seq(3)), read('a', 1, Some(Seq(3)), 1)]
    );
    assert_eq!(bench.rows('a', 1, &[Seq(5)], true), [read('a', 1, Some(Seq(5)), 1)]);
    assert_eq!(bench.rows('a', 1, &[Seq(9)], false), [send('a', 1, Seq(9))]);
}

#[test]
fn entries_known_only_from_a_page_are_not_forgotten_while_the_target_is_down() {
    let mut bench = Bench::new(Config { page: 1, ..Config::default() });
    let (target, partition, seq) = ('a', 1, Seq(5));
    bench.input(Input::Recovered { target, partition, seq, bytes: 10, kind: Kind::Owed });
    bench.input(Input::Up('a'));
    bench.rows('a', 1, &[seq], true);
    bench.delivered('a', 1, seq);
    bench.input(Input::Down('a'));
    assert!(bench.rows('a', 1, &[Seq(6)], false).is_empty() && bench.hints.is_empty());
    assert_eq!(bench.input(Input::Up('a')), [read('a', 1, Some(seq), 1)]);
    assert_eq!(bench.rows('a', 1, &[Seq(6)], false), [send('a', 1, Seq(6))]);
    assert_eq!(bench.hints.len(), 1);
}
