use proptest::prelude::*;

use super::*;
use crate::linearizability::{Call, check};

const INCREMENT: Command = Command::Increment { amount: 1, lease: None };

/// The same model without its abstraction.
struct Unguided;

impl Model for Unguided {
    type State = State;
    type Input = Input;
    type Output = Output;

    fn initial(&self) -> State {
        State::default()
    }

    fn step(&self, state: &State, input: &Input, output: Option<&Output>) -> Option<State> {
        Versioned.step(state, input, output)
    }
}

fn write(condition: Condition, value: i64) -> Command {
    Command::Write { condition, value: Some(value), lease: None }
}

fn changed(version: u64, value: i64) -> Option<Output> {
    Some(Output::Changed { version, value: Some(value) })
}

fn found(version: u64, value: i64) -> Option<Output> {
    Some(Output::Found(Some((version, value))))
}

/// Whether the calls are linearizable if each is invoked after the deadline of the one before.
fn is_legal(script: &[(Command, Option<Output>)]) -> bool {
    let call = |(at, (command, output)): (u64, &(Command, Option<Output>))| {
        let (invoked, ended) = (Moment(2 * at), Moment(2 * at + 1));
        let input = Input::new(*command).during(invoked, ended);
        Call { process: 0, input, invoked, returned: output.map(|output| (ended, output)) }
    };
    check(&Versioned, &(0..).zip(script).map(call).collect::<Vec<_>>()).is_ok()
}

#[test]
fn a_write_is_applied_exactly_if_its_condition_holds() {
    let first = (write(Condition::Absent, 5), changed(3, 5));
    let conditions = [
        (Condition::Absent, false),
        (Condition::Value(5), true),
        (Condition::Value(6), false),
        (Condition::Version(3), true),
        (Condition::Version(2), false),
    ];
    for (condition, holds) in conditions {
        assert_eq!(is_legal(&[first, (write(condition, 7), changed(4, 7))]), holds);
        assert_eq!(is_legal(&[first, (write(condition, 7), found(3, 5))]), !holds);
    }
}

#[test]
fn versions_rise_across_a_clear_and_through_indeterminate_writes() {
    let (first, clear) = ((INCREMENT, changed(3, 1)), (Command::Clear, Some(Output::Cleared)));
    assert!(is_legal(&[first, clear, (INCREMENT, changed(4, 1))]));
    assert!(!is_legal(&[first, clear, (INCREMENT, changed(3, 1))]));
    assert!(is_legal(&[first, (INCREMENT, None), (Command::Read, found(4, 2))]));
    assert!(!is_legal(&[first, (INCREMENT, None), (Command::Read, found(2, 2))]));
}

#[test]
fn an_indeterminate_increment_applies_at_most_once_and_not_after_its_deadline() {
    let open = (INCREMENT, None);
    assert!(is_legal(&[open, (INCREMENT, changed(3, 2))]));
    assert!(!is_legal(&[open, (INCREMENT, changed(3, 3))]));
    assert!(!is_legal(&[open, (INCREMENT, changed(3, 1)), (INCREMENT, changed(5, 3))]));
}

#[test]
fn a_value_expires_no_earlier_than_allowed_and_does_not_return() {
    let leased = (Command::Increment { amount: 1, lease: Some(9) }, changed(3, 1));
    let (expire, gone) = ((Command::Expire(9), None), (Command::Read, Some(Output::Found(None))));
    assert!(is_legal(&[leased, (INCREMENT, changed(4, 2)), expire, gone]));
    assert!(!is_legal(&[leased, gone, expire]));
    assert!(!is_legal(&[leased, expire, gone, (Command::Read, found(3, 1))]));
    assert!(!is_legal(&[leased, (write(Condition::Always, 1), changed(4, 1)), expire, gone]));
}

fn any_call() -> impl Strategy<Value = Call<Input, Output>> {
    let (value, lease) = (|| 1..4i64, || prop::option::weighted(0.3, 0..2u64));
    let condition = prop_oneof![
        Just(Condition::Always),
        Just(Condition::Absent),
        value().prop_map(Condition::Value),
        (1..5u64).prop_map(Condition::Version),
    ];
    let command = prop_oneof![
        2 => Just(Command::Read),
        4 => (condition, prop::option::weighted(0.8, value()), lease())
            .prop_map(|(condition, value, lease)| Command::Write { condition, value, lease }),
        4 => (-1..3i64, lease()).prop_map(|(amount, lease)| Command::Increment { amount, lease }),
        1 => (0..2u64).prop_map(Command::Expire),
        1 => Just(Command::Clear),
    ];
    let result = (0..10u8, 1..5u64, value());
    (command, result, 0..6u64, 0..6u64).prop_map(|(command, (kind, version, value), at, lasts)| {
        let output = match (command, kind) {
            (Command::Expire(_), _) | (Command::Write { .. } | Command::Increment { .. }, 4..) => {
                None
            }
            (Command::Clear, _) => Some(Output::Cleared),
            (Command::Read, 0..3) => Some(Output::Found(None)),
            (Command::Read, _) | (Command::Write { .. }, 0) => found(version, value),
            (Command::Write { value, .. }, _) => Some(Output::Changed { version, value }),
            (Command::Increment { .. }, _) => changed(version, value),
        };
        let (invoked, ended) = (Moment(at), Moment(at + lasts));
        let input = Input::new(command).during(invoked, ended);
        Call { process: 0, input, invoked, returned: output.map(|output| (ended, output)) }
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5000))]

    #[test]
    fn pruning_does_not_change_the_verdict(calls in prop::collection::vec(any_call(), 1..8)) {
        prop_assert_eq!(check(&Versioned, &calls).is_ok(), check(&Unguided, &calls).is_ok());
    }
}
