//! Tests of what updates decide, and of how commands and outcomes are encoded.

use bytes::Bytes;
use kvorum_register::{Ballot, Term};
use kvorum_vclock::Timestamp;

use super::anchor::Anchor;
use super::command::{Command, Outcome, dot_of};
use super::update::{Decision, Entry, Environment, PLAIN, Status};
use super::{Condition, Expiry, Update, Updated, is_update};
use crate::{Attempt, FailureKind, KeyspaceId, Operation, Record, Response};

const GIVEN: Environment = Environment { unix_ms: 1000, default_ttl_ms: Some(50) };

fn entry(value: &'static str, expires_at_ms: Option<u64>) -> Entry {
    Entry { value: value.into(), tag: PLAIN, expires_at_ms }
}

fn set(condition: Condition, expiry: Expiry) -> Update {
    Update::Set { condition, value: "new".into(), expiry }
}

fn add(amount: i64) -> Update {
    Update::Increment { amount, expiry: Expiry::Ttl(None) }
}

fn conditions() -> [Condition; 6] {
    let [empty, old] = ["", "old"].map(|it| Condition::Value(it.into()));
    [Condition::Always, Condition::Absent, empty, old, Condition::Version(0), Condition::Version(7)]
}

fn commands() -> Vec<Command> {
    let proposal = Ballot::new(Term::new(300, 2, 1), u64::MAX);
    let resolve = Command::Resolve { storage_id: KeyspaceId(9), proposal };
    let mut updates = vec![add(i64::MIN), Update::Increment { amount: 1, expiry: Expiry::At(5) }];
    for condition in conditions() {
        let expiries = [Expiry::Ttl(None), Expiry::Ttl(Some(0)), Expiry::At(5)];
        updates.extend(expiries.map(|expiry| set(condition.clone(), expiry)));
        let (value, expiry) = ("new".into(), Expiry::At(5));
        updates.push(Update::SetTyped { condition: condition.clone(), value, tag: 4, expiry });
        updates.push(Update::Delete { condition });
    }
    let call = |needs_space| Update::Call { call: "call".into(), needs_space };
    updates.extend([call(true), call(false)]);
    let anchor =
        Anchor { storage_id: KeyspaceId(9), version: Timestamp::from_bits(7), is_legacy: true };
    let others =
        [Command::Read, Command::ReadAtLeader, resolve, Command::Anchored(call(true), anchor)];
    let anchor = Anchor { is_legacy: false, ..anchor };
    let both =
        |update: Update| [Command::Anchored(update.clone(), anchor), Command::Update(update)];
    updates.into_iter().flat_map(both).chain(others).collect()
}

#[test]
fn a_condition_holds_only_for_its_value_or_version() {
    let (old, empty) = (entry("old", None), entry("", None));
    let typed = Entry { tag: 1, ..old.clone() };
    let cases = [
        (None, [true, true, false, false, true, false]),
        (Some((&old, 7)), [true, false, false, true, false, true]),
        (Some((&empty, 8)), [true, false, true, false, false, false]),
        (Some((&typed, 7)), [true, false, false, false, false, true]),
    ];
    for (current, expected) in cases {
        let holds =
            |update: Update| update.apply(current, GIVEN) != Decision::Keep(Status::ConditionUnmet);
        assert_eq!(conditions().map(|it| holds(set(it, Expiry::Ttl(None)))), expected);
        assert_eq!(conditions().map(|condition| holds(Update::Delete { condition })), expected);
    }
}

#[test]
fn a_set_replaces_the_expiry() {
    for (expiry, expected) in [
        (Expiry::Ttl(None), Some(1050)),
        (Expiry::Ttl(Some(0)), None),
        (Expiry::Ttl(Some(7)), Some(1007)),
        (Expiry::Ttl(Some(u64::MAX)), Some(u64::MAX)),
        (Expiry::At(3), Some(3)),
    ] {
        let decision = set(Condition::Always, expiry).apply(Some((&entry("", Some(9)), 1)), GIVEN);
        let next = Some(entry("new", expected));
        assert_eq!(decision, Decision::Change { next, output: Bytes::new() });
    }
}

#[test]
fn an_increment_starts_at_zero_and_keeps_the_expiry() {
    let sum =
        |text, at_ms| Decision::Change { next: Some(entry(text, at_ms)), output: text.into() };
    assert_eq!(add(-3).apply(None, GIVEN), sum("-3", Some(1050)));
    for at_ms in [None, Some(9)] {
        assert_eq!(add(3).apply(Some((&entry("-3", at_ms), 1)), GIVEN), sum("0", at_ms));
    }
}

#[test]
fn an_increment_needs_a_canonical_integer_and_room() {
    let apply = |entry: Entry, amount| add(amount).apply(Some((&entry, 1)), GIVEN);
    let malformed = ["", "x", " 1", "1\n", "+1", "01", "-0", "1.0", "9223372036854775808"];
    let typed = Entry { tag: 1, ..entry("1", None) };
    for entry in malformed.map(|it| entry(it, None)).into_iter().chain([typed]) {
        assert_eq!(apply(entry, 1), Decision::Keep(Status::NotAnInteger));
    }
    for (text, amount) in [("9223372036854775807", 1), ("-1", i64::MIN)] {
        assert_eq!(apply(entry(text, None), amount), Decision::Keep(Status::Overflow));
    }
}

#[test]
fn a_command_survives_as_an_operation() {
    let attempt = Some(Attempt { id: 4, retried_after_ms: Some(5), first_asked: None });
    for command in commands() {
        let operation = command.to_operation("k".into(), attempt, 2);
        assert!(is_update(&operation));
        assert_eq!((operation.key(), operation.attempt()), (Some(&"k".into()), attempt));
        assert_eq!(Command::from_operation(&operation), Some((command, 2)));
    }
}

#[test]
fn a_malformed_command_is_refused() {
    let contexts: [&[u8]; 8] = [
        &[1, 0, 0],
        &[0xf5, 0],
        &[0xf5, 0, 99],
        &[0xf5, 0, 2, 0, 0, 0, 9, 1],
        &[0xf5, 0, 3],
        &[0xf5, 0, 3, 99],
        &[0xf5, 0, 4, 3, 1],
        &[0xf5, 0, 5, 1],
    ];
    for malformed in contexts {
        let mut operation = add(1).into_operation("k".into(), None);
        let Operation::Put { context, .. } = &mut operation else { panic!("{operation:?}") };
        *context = malformed.into();
        assert_eq!(Command::from_operation(&operation), None, "{malformed:?}");
    }
}

#[test]
fn an_outcome_survives_as_a_response() {
    let version = Timestamp::from_bits(7);
    let applied = Outcome::unchanged(Status::Applied, None);
    let applied = Outcome { version, expires_at_ms: Some(9), output: "1".into(), ..applied };
    assert_eq!(Outcome::from_response(applied.clone().into_response()), Ok(applied.clone()));
    let updated = Updated::from_response(applied.into_response()).unwrap();
    assert_eq!((updated.is_applied, updated.version, updated.output), (true, 7, "1".into()));

    let found = Record::lww(dot_of(version), Some(b"v"), Some(9));
    for (found, expected) in
        [(Some(found), (7, Some(9), Some("v".into()))), (None, (0, None, None))]
    {
        let response = Outcome::unchanged(Status::ConditionUnmet, found).into_response();
        let updated = Updated::from_response(response).unwrap();
        assert!(!updated.is_applied);
        assert_eq!((updated.version, updated.expires_at_ms, updated.current), expected);
    }
}

#[test]
fn a_malformed_outcome_is_indeterminate() {
    let outcome = || Outcome::unchanged(Status::Applied, None);
    let mut unknown_status = outcome().into_response();
    if let Response::Value { context, .. } = &mut unknown_status {
        *context = vec![99; 17].into();
    }
    for response in [outcome().into_value(), outcome().into_written(), unknown_status] {
        assert_eq!(Updated::from_response(response).unwrap_err().kind, FailureKind::Indeterminate);
    }
}
