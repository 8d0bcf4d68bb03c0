//! Tests of strong records and their receipts.

use kvorum_register::{Ballot, Lineage, Term};
use proptest::prelude::*;

use super::super::attempts::{ATTEMPTS_KEPT_MS, MAX_ATTEMPTS};
use super::super::*;
use crate::entry::{Entry, Status};

fn at(ms: u64) -> Timestamp {
    Timestamp::from_parts(ms, 0)
}

/// A receipt whose id is its time.
fn receipt(id: u64) -> Receipt {
    Receipt { id, version: at(id), status: Status::Applied, output: "out".into() }
}

fn receipts(all: impl IntoIterator<Item = Receipt>) -> Receipts {
    let mut receipts = Receipts::default();
    all.into_iter().for_each(|receipt| receipts.add(receipt));
    receipts
}

fn ballot() -> impl Strategy<Value = Ballot> {
    let number = || prop_oneof![0u64..2, 127u64..129, Just(u64::MAX)];
    (number(), number(), 0u8..3, number())
        .prop_map(|(epoch, round, place, n)| Ballot::new(Term::new(epoch, round, place), n))
}

fn parts() -> impl Strategy<Value = (Ballot, History, Timestamp, Option<Entry>)> {
    let value = prop::collection::vec(any::<u8>(), 0..3);
    let entry = (value, any::<u8>(), prop::option::of(0u64..9))
        .prop_map(|(value, tag, expires_at_ms)| Entry { value: value.into(), tag, expires_at_ms });
    let kept = prop::collection::vec((0u64..99, 0u8..4), 0..3);
    let history = (ballot(), ballot(), kept, 0u64..2).prop_map(|(floor, base, kept, evicted)| {
        let mut receipts = receipts(kept.into_iter().map(|(id, status)| Receipt {
            status: Status::from_number(status).unwrap(),
            ..receipt(id)
        }));
        receipts.evicted = at(evicted);
        History { lineage: Lineage::first(floor).extended(base, Term::default()), receipts }
    });
    (ballot(), history, (0u64..4).prop_map(at), prop::option::of(entry))
}

fn record() -> impl Strategy<Value = Record> {
    parts().prop_map(|(ballot, history, version, entry)| {
        Record::strong(ballot, &history, version, entry.as_ref())
    })
}

/// Reads every part of a record that was accepted as valid.
fn read_all(record: &Record) {
    assert_eq!(record.ballot().is_some(), record.is_strong());
    assert_eq!(record.history().is_some(), record.is_strong());
    let _ = (record.entry(), record.digest(), record.retry_ids_until_ms(), format!("{record:?}"));
}

proptest! {
    #[test]
    fn a_record_survives_its_encoding((ballot, history, version, entry) in parts()) {
        let bytes = Record::strong(ballot, &history, version, entry.as_ref()).as_bytes().clone();
        let record = Record::parse(bytes).unwrap();
        prop_assert_eq!((record.ballot(), record.time()), (Some(ballot), version));
        prop_assert_eq!(record.has_tombstone(), entry.is_none());
        prop_assert_eq!((record.history(), record.entry()), (Some(history), entry));
    }

    #[test]
    fn a_record_that_is_cut_before_its_value_is_invalid(record in record()) {
        let bytes = record.as_bytes();
        for length in 0..bytes.len() - record.entry().map_or(0, |entry| entry.value.len()) {
            prop_assert!(Record::parse(bytes.slice(..length)).is_err(), "{length}");
        }
    }

    #[test]
    fn a_corrupt_record_is_invalid_or_readable(record in record(), byte: u8) {
        for index in 0..record.as_bytes().len() {
            let mut bytes = record.as_bytes().to_vec();
            bytes[index] = byte;
            Record::parse(bytes.into()).iter().for_each(read_all);
        }
    }

    #[test]
    fn merging_keeps_the_highest_ballot_in_any_order(a in record(), b in record(), c in record()) {
        let both = |a: &Record, b: &Record| merge(Some(a.clone()), Some(b.clone())).unwrap();
        prop_assert_eq!(both(&a, &b).ballot(), a.ballot().max(b.ballot()));
        prop_assert_eq!(both(&a, &b), both(&b, &a));
        prop_assert_eq!(both(&both(&a, &b), &c), both(&a, &both(&b, &c)));
        prop_assert_eq!(both(&a, &a), a);
    }

    #[test]
    fn compaction_never_ends_a_value(record in record()) {
        prop_assert_eq!(record.without_expired(u64::MAX), None);
    }
}

#[test]
fn the_encoding_is_pinned() {
    let history = History { receipts: receipts([receipt(1)]), ..History::default() };
    let entry = Entry { value: "v".into(), tag: 6, expires_at_ms: None };
    let ballot = Ballot::new(Term::new(1, 2, 3), 300);
    let record = Record::strong(ballot, &history, Timestamp::from_bits(9), Some(&entry));
    let parts: [&[u8]; 8] = [
        &[5, 0, 0, 0, 51],
        &[1, 2, 3, 0xac, 2, 6],
        &[0; 5 + 16],
        &1u64.to_be_bytes(),
        &at(1).to_bits().to_be_bytes(),
        b"\0\0\0\0\x03out",
        &[1, 0, 0, 0, 0, 0, 0, 0, 0, 9],
        b"\0\0\0\0\0\0\0\0v",
    ];
    assert_eq!(record.as_bytes()[..], parts.concat());

    // Releases up to 0.3.0 set the highest bit of some statuses.
    let mut older = parts;
    older[5] = b"\x80\0\0\0\x03out";
    assert_eq!(Record::parse(older.concat().into()).unwrap().history(), Some(history));
}

#[test]
fn a_rewrite_differs_for_repair() {
    let [a, b] = [1, 2].map(|counter| {
        Record::strong(Ballot::new(Term::default(), counter), &History::default(), at(1), None)
    });
    assert_ne!(a.digest(), b.digest());
    assert_ne!(a.with_dots(<[u8]>::to_vec), b.with_dots(<[u8]>::to_vec));
}

#[test]
fn only_the_oldest_receipts_are_evicted() {
    let mut all = receipts((1..=MAX_ATTEMPTS as u64 + 3).map(receipt));
    assert_eq!(all.evict(0, 0), [1, 2, 3].map(receipt));
    assert_eq!([1, 2, 3, 4].map(|id| all.get(id).is_some()), [false, false, false, true]);
    assert_eq!((all.evicted, all.lost), (at(3), Timestamp::MIN));
    assert_eq!(all.evict(0, 0), []);
}

#[test]
fn receipts_expire_after_ten_minutes_and_count_as_lost() {
    let mut all = receipts([receipt(1), receipt(2), receipt(3)]);
    all.expire(at(3 + ATTEMPTS_KEPT_MS));
    assert_eq!([1, 2, 3].map(|id| all.get(id).is_some()), [false, false, true]);
    assert_eq!((all.evicted, all.lost), (at(2), at(2)));
}
