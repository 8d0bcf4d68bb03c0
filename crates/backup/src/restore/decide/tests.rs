use Decision::{Complete, Conflict, Create, Delete, Keep, Overwrite, Skip, Unchanged};
use kvorum_client::Timestamp;

use super::*;

/// `milk`, or `milk@5` with an expiry time.
fn value(text: &'static str) -> Value {
    let (bytes, expiry) = text.split_once('@').unwrap_or((text, ""));
    Value { bytes: bytes.into(), expires_at_ms: expiry.parse().ok() }
}

fn wanted(values: &[&'static str]) -> Wanted {
    Wanted { values: values.iter().copied().map(value).collect(), ..Wanted::default() }
}

fn version(value: &Value, actor: u64) -> Version {
    let (bytes, expires_at_ms) = (value.bytes.clone(), value.expires_at_ms);
    Version { value: bytes, actor, timestamp: Timestamp(1), expires_at_ms }
}

/// As an application wrote them.
fn held(values: &[&'static str]) -> Held {
    Held { versions: values.iter().map(|it| version(&value(it), 1)).collect(), ..Held::default() }
}

fn in_each_mode(wanted: &Wanted, held: &Held) -> [Decision; 3] {
    [RestoreMode::Empty, RestoreMode::Missing, RestoreMode::Replace]
        .map(|mode| decide(mode, wanted, held))
}

#[test]
fn only_replace_overwrites_or_deletes() {
    let differs = [Conflict, Keep, Overwrite];
    let cases: [(&[&str], &[&str], _); 12] = [
        (&[], &[], [Skip; 3]),
        (&["a"], &[], [Create; 3]),
        (&["a"], &["a"], [Unchanged; 3]),
        (&["a", "b@5", "a"], &["b@5", "a", "a"], [Unchanged; 3]),
        (&[], &["a"], [Conflict, Skip, Delete]),
        (&["a"], &["b"], differs),
        (&["a"], &["a@5"], differs),
        (&["a@4"], &["a@5"], differs),
        (&["a"], &["a", "b"], differs),
        (&["a"], &["a", "a"], differs),
        (&["a", "b", "c"], &["a", "a"], differs),
        (&["a", "b"], &["b"], [Complete, Keep, Complete]),
    ];
    for (backup, target, expected) in cases {
        assert_eq!(in_each_mode(&wanted(backup), &held(target)), expected, "{backup:?} {target:?}");
    }
    let hash = Wanted { value_type: ValueType::HASH, ..wanted(&["a"]) };
    assert_eq!(in_each_mode(&hash, &held(&["a"])), differs);
}

#[test]
fn an_interrupted_key_is_completed_in_every_mode_with_the_remaining_copies() {
    let wanted = wanted(&["milk", "bread", "milk", "milk@5"]);
    let all = absent_siblings(&wanted, &[]);
    let order: Vec<_> = all.iter().map(|it| (it.rank, it.number)).collect();
    assert_eq!(order, [(3, 0), (2, 1), (1, 0), (0, 0)]);
    for written in 1..=all.len() {
        let copy = |it: &Sibling<'_>| version(it.value, copy_actor(it.value, it.number));
        let held = Held { versions: all[..written].iter().map(copy).collect(), ..Held::default() };
        assert_eq!(absent_siblings(&wanted, &held.versions), all[written..]);
        let expected = if written == all.len() { Unchanged } else { Complete };
        assert_eq!(in_each_mode(&wanted, &held), [expected; 3], "after {written}");
    }
}

#[test]
fn a_value_that_expires_during_the_comparison_is_no_conflict() {
    let after_expiry = |backup, target| {
        let (mut wanted, mut held) = (wanted(backup), held(target));
        drop_expired(&mut wanted, &mut held, 5);
        decide(RestoreMode::Empty, &wanted, &held)
    };
    assert_eq!(after_expiry(&["a@5"], &[]), Skip);
    assert_eq!(after_expiry(&["a@6"], &[]), Create);
    assert_eq!(after_expiry(&["a@5"], &["a@5"]), Skip);
    assert_eq!(after_expiry(&["a@5", "b"], &["a@5", "b"]), Unchanged);
    // The cluster lists it, so it is live there, whatever this machine's clock says.
    assert_eq!(after_expiry(&["b"], &["a@5"]), Conflict);
}

#[test]
fn a_foreign_write_is_a_new_version_that_the_backup_does_not_have() {
    let (wanted, before) = (wanted(&["a", "b"]), held(&["old"]).versions);
    assert!(!has_foreign_write(&wanted, &before, &held(&["old", "b"]).versions));
    assert!(has_foreign_write(&wanted, &before, &held(&["new", "b"]).versions));
}

#[test]
fn expired_values_are_revived_and_a_repeated_restore_accepts_its_copies() {
    use RestoreMode::{Empty, Missing, Replace};
    let check = |mode, backup, target, expected, decision| {
        let mut revived = wanted(backup);
        let mut held = held(target);
        revive(mode, &mut revived, &mut held, 5, Duration::from_millis(10));
        assert_eq!(revived.values, wanted(expected).values);
        assert_eq!(decide(mode, &revived, &held), decision, "{backup:?} {target:?}");
    };
    check(Empty, &["a@5", "b@6", "c"], &[], &["a@15", "b@6", "c"], Create);
    check(Empty, &["a@5"], &["a@5"], &["a@15"], Create);
    check(Empty, &["a@1"], &["a@12"], &["a@12"], Unchanged);
    check(Empty, &["a@1", "a@2"], &["a@12"], &["a@12", "a@12"], Complete);
    check(Empty, &["a@1", "a@9"], &["a@9"], &["a@15", "a@9"], Complete);
    check(Empty, &["a@1"], &["a"], &["a@15"], Conflict);
    check(Missing, &["a@1"], &["b@12"], &["a@15"], Keep);
    check(Replace, &["a@1"], &["a@12"], &["a@15"], Overwrite);
}
