//! Tests of what updates decide.

use bytes::Bytes;
use kvorum_journal::Watch;
use kvorum_record::{Entry, PLAIN, Status, Unapplied};

use super::command::Command;
use super::journal::{Action, Adoption, PageRequest, PartitionCommand};
use super::update::{Decision, Environment};
use super::{Condition, Expiry, Invocation, Update};

const GIVEN: Environment = Environment { unix_ms: 1000, default_ttl_ms: Some(50) };

fn entry(value: &'static str, expires_at_ms: Option<u64>) -> Entry {
    Entry { value: value.into(), tag: PLAIN, expires_at_ms }
}

pub(crate) fn set(condition: Condition, expiry: Expiry) -> Update {
    Update::Set { condition, value: "new".into(), expiry }
}

pub(crate) fn add(amount: i64) -> Update {
    Update::Increment { amount, expiry: Expiry::Ttl(None) }
}

pub(crate) fn conditions() -> [Condition; 6] {
    let [empty, old] = ["", "old"].map(|it| Condition::Value(it.into()));
    [Condition::Always, Condition::Absent, empty, old, Condition::Version(0), Condition::Version(7)]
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
        let holds = |update: Update| {
            update.apply(current, GIVEN)
                != Decision::Keep(Status::Unapplied(Unapplied::ConditionUnmet))
        };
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
fn a_command_restores_the_reason_that_an_encoding_omits() {
    let on_partition = |action| {
        Command::Partition(Box::new(PartitionCommand { storage_id: 1, partition: 0, action }))
    };
    for (command, reason) in [
        (Command::Update(set(Condition::Absent, Expiry::Ttl(None))), Unapplied::ConditionUnmet),
        (Command::Update(Update::Procedure(Invocation::default())), Unapplied::TooLarge),
        (Command::ReadOnlyProcedure(Invocation::default()), Unapplied::TooLarge),
        (on_partition(Action::Watch(Watch::default())), Unapplied::CursorExpired),
        (on_partition(Action::Page(PageRequest::default())), Unapplied::NeedsJournal),
        (on_partition(Action::Adopt(Adoption::default())), Unapplied::AdoptionRefused),
    ] {
        let status = Status::Unapplied(reason);
        assert_eq!(status.number(), 1);
        assert_eq!(command.explain(Status::from_number(1).unwrap()), status);
        assert_eq!(command.explain(Status::Applied), Status::Applied);
    }
}
