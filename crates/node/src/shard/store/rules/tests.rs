use kvorum_record::{ActorId, Attempted};
use kvorum_vclock::{Context, Dot, Timestamp};

use super::*;

const FLOOR: u64 = 100;
const CLOSED: u64 = 200;

fn rules() -> Rules {
    let mut marks = Marks::default();
    (marks.floor, marks.closed) = (FLOOR, CLOSED);
    Rules { marks, is_incomplete: false, grace: Duration::from_secs(10), ..Rules::default() }
}

fn dot(ms: u64) -> Dot<ActorId> {
    Dot { time: Timestamp::from_parts(ms, 0), actor: ActorId(ms) }
}

fn value(ms: u64) -> Record {
    Record::lww(dot(ms), Some(b"v"), None)
}

fn tombstone(ms: u64) -> Record {
    Record::lww(dot(ms), None, None)
}

/// A causal record whose siblings have these timestamps, and are values or tombstones.
fn siblings(versions: &[(u64, bool)]) -> Record {
    let add = |stored: Option<Record>, (ms, is_value): &(u64, bool)| {
        let value = is_value.then_some(&b"v"[..]);
        let written = Record::causal(stored.as_ref(), &Context::new(), dot(*ms), value, None, 999);
        Some(written.unwrap().0)
    };
    versions.iter().fold(None, add).unwrap()
}

fn apply(rules: Rules, stored: Option<&Record>, change: Change) -> Option<Record> {
    rules.apply(stored, change).unwrap().0
}

#[test]
fn only_a_pull_adds_a_closed_version_and_nothing_adds_a_settled_one() {
    for ms in [FLOOR, CLOSED] {
        assert_eq!(rules().apply(None, Change::Write(value(ms))), Err(Rejection::TooOld));
        assert_eq!(apply(rules(), None, Change::Leftover(value(ms))), None);
    }
    assert_eq!(apply(rules(), None, Change::Pull(value(FLOOR))), None);
    assert_eq!(apply(rules(), None, Change::Pull(value(CLOSED))), Some(value(CLOSED)));
    assert_eq!(apply(rules(), None, Change::Write(value(CLOSED + 1))), Some(value(CLOSED + 1)));
}

#[test]
fn an_old_write_that_changes_nothing_is_acknowledged() {
    assert_eq!(apply(rules(), Some(&value(150)), Change::Write(value(50))), Some(value(150)));
    assert_eq!(apply(rules(), None, Change::Write(tombstone(50))), None);
    let late_delete = rules().apply(Some(&value(40)), Change::Write(tombstone(50)));
    assert_eq!(late_delete, Err(Rejection::TooOld));
}

#[test]
fn a_new_sibling_does_not_bring_back_a_settled_one() {
    let written = apply(rules(), None, Change::Write(siblings(&[(50, true), (300, true)])));
    assert_eq!(written, Some(siblings(&[(300, true)])));
    let with_closed = Change::Write(siblings(&[(150, true), (300, true)]));
    assert_eq!(rules().apply(None, with_closed.clone()), Err(Rejection::MissingSibling));
    assert!(rules().apply(Some(&siblings(&[(150, true)])), with_closed).is_ok());
}

#[test]
fn a_settled_sibling_is_pulled_only_if_its_context_entry_may_have_been_pruned() {
    let theirs = siblings(&[(50, true), (300, true)]);
    for (entries, versions) in [(60..92, 2), (60..91, 1), (10..42, 1)] {
        let context = entries.map(|ms| (ms, dot(ms).time)).collect();
        let (own, _) = Record::causal(None, &context, dot(300), Some(b"v"), None, 9999).unwrap();
        let pulled = apply(rules(), Some(&own), Change::Pull(theirs.clone())).unwrap();
        assert_eq!(pulled.versions().count(), versions);
        assert_eq!(apply(rules(), Some(&own), Change::Leftover(theirs.clone())), Some(own));
    }
}

#[test]
fn mirroring_replaces_settled_versions_even_by_older_ones() {
    let rules = Rules { is_incomplete: true, ..rules() };
    assert_eq!(apply(rules, Some(&value(50)), Change::Mirror(None)), None);
    assert_eq!(apply(rules, Some(&value(50)), Change::Mirror(Some(value(40)))), Some(value(40)));
    assert_eq!(apply(rules, Some(&value(150)), Change::Mirror(None)), Some(value(150)));
    let own = siblings(&[(50, true), (300, true)]);
    let mirrored = apply(rules, Some(&own), Change::Mirror(Some(siblings(&[(60, true)]))));
    assert_eq!(mirrored, Some(siblings(&[(60, true), (300, true)])));
}

#[test]
fn the_purge_removes_only_garbage_below_the_floor() {
    let expiring = |ms, end| Record::lww(dot(ms), Some(b"v"), Some(end));
    for garbage in [tombstone(FLOOR), expiring(50, FLOOR), siblings(&[(40, false), (50, false)])] {
        assert_eq!(apply(rules(), Some(&garbage), Change::Purge), None);
        let incomplete = Rules { is_incomplete: true, ..rules() };
        assert_eq!(apply(incomplete, Some(&garbage), Change::Purge), Some(garbage));
    }
    for kept in [value(50), tombstone(FLOOR + 1), expiring(50, FLOOR + 1), expiring(150, 50)] {
        assert_eq!(apply(rules(), Some(&kept), Change::Purge), Some(kept));
    }
    let mixed = siblings(&[(40, true), (50, false), (150, false)]);
    let purged = apply(rules(), Some(&mixed), Change::Purge);
    assert_eq!(purged, Some(siblings(&[(40, true), (150, false)])));
}

#[test]
fn retry_ids_stay_for_ten_minutes_however_short_the_grace_period_is() {
    let record = tombstone(50).remembering([Attempted { dot: dot(50), id: 1 }].into_iter());
    let mut rules = rules();
    // The clock is at least the grace period ahead of the floor.
    rules.marks.floor = 50 + 590_000 - 1;
    assert_eq!(apply(rules, Some(&record), Change::Purge), Some(record.clone()));
    rules.marks.floor += 1;
    assert_eq!(apply(rules, Some(&record), Change::Purge), None);
}
