use proptest::prelude::*;

use super::*;

const CAPACITY: usize = 8;

fn of(stream: &[u8]) -> Summary<u8, ()> {
    let mut summary = Summary::new(CAPACITY);
    stream.iter().for_each(|key| summary.record(*key, 3, || ()));
    summary
}

/// A few frequent items among many rare ones.
fn stream() -> impl Strategy<Value = Vec<u8>> {
    prop::collection::vec(prop_oneof![0..3_u8, 0..40_u8], 0..300)
}

fn assert_describes(summary: &Summary<u8, ()>, stream: &[u8]) {
    assert_eq!(summary.total(), stream.len() as u64);
    assert!(summary.entries().len() <= CAPACITY);
    let bound = (stream.len() / CAPACITY) as u64;
    assert!(summary.floor() <= bound, "{summary:?}");
    for key in 0..40 {
        let exact = stream.iter().filter(|it| **it == key).count() as u64;
        let Some(entry) = summary.entries().iter().find(|entry| entry.key == key) else {
            assert!(exact <= summary.floor(), "{key} is missing from {summary:?}");
            continue;
        };
        assert!((entry.guaranteed()..=entry.count).contains(&exact), "{exact}: {entry:?}");
        assert!(entry.error <= bound, "{entry:?}");
        assert_eq!(entry.weight, 3 * entry.guaranteed());
    }
}

proptest! {
    #[test]
    fn the_true_counts_are_within_the_bounds(stream in stream()) {
        assert_describes(&of(&stream), &stream);
    }

    #[test]
    fn merging_keeps_the_bounds(streams in prop::collection::vec(stream(), 1..6)) {
        let mut merged = Summary::new(CAPACITY);
        streams.iter().for_each(|stream| merged.merge(&of(stream)));
        assert_describes(&merged, &streams.concat());
    }

    #[test]
    fn merging_commutes_and_survives_sending(a in stream(), b in stream()) {
        let (mut left, mut right) = (of(&a), of(&b));
        left.merge(&of(&b));
        right.merge(&of(&a));
        let sent = Summary::from_parts(CAPACITY, left.total(), left.floor(), left.entries().into());
        prop_assert_eq!(sent, right);
    }
}

#[test]
fn an_even_stream_has_no_frequent_item_although_its_counts_are_high() {
    let summary = of(&(0..4000).map(|at| (at % 200) as u8).collect::<Vec<_>>());
    assert!(summary.entries().iter().all(|entry| entry.count >= 400));
    assert_eq!(summary.frequent(0.02, 1).count(), 0);
}

#[test]
fn frequent_items_need_both_the_share_and_the_count() {
    let summary = of(&[1, 2, 2, 2, 3, 3]);
    let keys = |share, count| summary.frequent(share, count).map(|it| it.key).collect::<Vec<_>>();
    assert_eq!((keys(0.3, 1), keys(0.5, 1), keys(0.0, 3)), ([2, 3].into(), [2].into(), [2].into()));
}
