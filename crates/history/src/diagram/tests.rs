use proptest::prelude::*;

use super::explanation::Obstacle;
use super::*;
use crate::Moment;
use crate::linearizability::check;
use crate::model::key_value::tests::histories;
use crate::model::register::{Input, Output};
use crate::model::{KeyValue, Register};

fn call<I, O>(input: I, invoked: u64, returned: Option<(u64, O)>) -> Call<I, O> {
    let returned = returned.map(|(at, output)| (Moment(at), output));
    Call { process: invoked, input, invoked: Moment(invoked), returned }
}

/// The state and the obstacle at every position that the page shows.
fn positions<M: Model<State: Debug>>(
    model: &M,
    calls: &[Call<M::Input, M::Output>],
    stuck: &Stuck,
) -> Vec<(String, Obstacle)> {
    let blank =
        |_| Description { input: String::new(), output: String::new(), place: String::new() };
    let Explanation { start, steps, pending, .. } =
        Explanation::new(model, calls, stuck, blank, |state| format!("{state:?}"));
    let later = steps.into_iter().chain(pending).map(|(_, position)| position);
    [start].into_iter().chain(later).map(|position| (position.state, position.obstacle)).collect()
}

fn explain(calls: &[Call<Input<u8>, Output<u8>>]) -> Vec<(String, Obstacle)> {
    let model = Register { initial: 0 };
    positions(&model, calls, check(&model, calls).unwrap_err().stuck().unwrap())
}

#[test]
fn a_stale_read_is_too_late_for_the_old_value() {
    let found = explain(&[
        call(Input::Write(1), 0, Some((1, Output::Written))),
        call(Input::Write(2), 2, None),
        call(Input::Read, 3, Some((4, Output::Value(0)))),
    ]);
    let expected = [("0", Obstacle::Precedes(1)), ("1", Obstacle::Result), ("2", Obstacle::Result)];
    assert_eq!(found, expected.map(|(state, obstacle)| (state.to_owned(), obstacle)));
}

#[test]
fn of_two_successful_swaps_the_second_would_break_the_first() {
    let found = explain(&[
        call(Input::Cas { old: 0, new: 1 }, 0, Some((2, Output::Swapped(true)))),
        call(Input::Cas { old: 0, new: 2 }, 1, Some((3, Output::Swapped(true)))),
    ]);
    assert_eq!(found, [("0".into(), Obstacle::Breaks(1)), ("1".into(), Obstacle::Result)]);
}

#[test]
fn the_page_is_escaped_and_bounded() {
    let value = |number: u64| format!("<script>{number}{}", "\"&".repeat(500));
    let write = |at, returned| call(Input::Write(value(at)), at, returned);
    let mut calls: Vec<_> =
        (0..500).map(|at| write(2 * at, Some((2 * at + 1, Output::Written)))).collect();
    calls.extend((1000..1100).map(|at| write(at, None)));
    calls.push(call(Input::Read, 2000, Some((2001, Output::Value(value(0))))));
    let model = Register { initial: String::new() };
    let page = html(&model, &calls, check(&model, &calls).unwrap_err().stuck().unwrap());
    assert!(page.len() < 256 * 1024, "{}", page.len());
    assert_eq!(page.matches("<rect").count(), 16 + 8 + 1);
    for present in ["&lt;script&gt;998", "steps 1 to 484 are not shown", "and 92 earlier ones"] {
        assert!(page.contains(present), "{present}");
    }
    for absent in ["<script", "src=", "href=", "url(", "@import"] {
        assert!(!page.contains(absent), "{absent}");
    }
}

proptest! {
    #[test]
    fn every_position_of_every_violation_has_an_obstacle(calls in histories()) {
        let model = KeyValue::new();
        if let Err(error) = model.check(&calls) {
            let stuck = error.stuck().unwrap();
            for (_, obstacle) in positions(&model, &calls, stuck) {
                prop_assert!(!matches!(obstacle, Obstacle::Unknown | Obstacle::Unreachable));
            }
            let page = html(&model, &calls, stuck);
            prop_assert_eq!(page.matches("<rect").count(), stuck.prefix.len());
            prop_assert!(!page.contains("width=\"-"));
        }
    }
}
