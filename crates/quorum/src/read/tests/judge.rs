//! Checks each step of a read against its whole history.
//!
//! For a single set it expects the exact effects, since replicas are contacted in preference order.
//! Where several choices are equally good, as with overlapping sets, it checks their number and
//! that they suffice.

use crate::oracle::{Case, Facts, Step, all, enough, fewest, without};
use crate::{Effect, Input, Outcome};
use std::vec::Vec;

/// The reason for a call to the read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Call {
    /// The start, or an input.
    Heard(Option<Input>),
    /// `late` has elapsed since these replicas were contacted.
    Late(Vec<usize>),
    /// The deadline has passed.
    Over,
}

pub(super) fn sends(effects: &[Effect]) -> Vec<usize> {
    let sent =
        |effect: &Effect| if let Effect::Send { replica } = effect { Some(*replica) } else { None };
    effects.iter().filter_map(sent).collect()
}

pub(super) fn stand_ins(effects: &[Effect]) -> Vec<usize> {
    let asked = |effect: &Effect| {
        if let Effect::StandIn { replica } = effect { Some(*replica) } else { None }
    };
    effects.iter().filter_map(asked).collect()
}

/// Sorts slots by preference: first those that are not down, each group in position order.
fn preferred(case: &Case<'_>, slots: &[usize]) -> Vec<usize> {
    let up = without(slots, &[case.down]);
    all(&[&up, &without(slots, &[&up])])
}

pub(super) fn judge(case: &Case<'_>, history: &[Step], call: &Call, effects: &[Effect]) {
    let input = if let Call::Heard(input) = call { *input } else { None };
    let (before, facts) = (Facts::after(case, history, None), Facts::after(case, history, input));
    let context = || std::format!("{case:?}, after {history:?}, at {call:?}: {effects:?}");
    if !facts.done.is_empty() {
        return assert_eq!(effects, [], "the read has ended, {}", context());
    }
    if *call == Call::Over {
        return assert_eq!(effects, [Effect::Done(Outcome::TimedOut)], "{}", context());
    }
    let has = all(&[&facts.answered, &facts.stood_in]);
    if enough(case.sets, &has) {
        return assert_eq!(effects, [Effect::Done(Outcome::Reached)], "{}", context());
    }
    let left = case.stand_ins - facts.covered.len();
    let unsettled = without(&(0..case.n).collect::<Vec<_>>(), &[&facts.answered, &facts.erred]);
    let coming = all(&[&has, &facts.pending]);
    let viable = all(&[&coming, &without(&unsettled, &[case.down])]);
    let every = all(&[&coming, &unsettled]);
    let failed = without(&facts.erred, &[&facts.covered]);
    let greedy = case.sets.len() > 2;
    let ends = effects == [Effect::Done(Outcome::Impossible)];
    let possible = fewest(case.sets, &every, &failed, left).is_some();
    assert!(if greedy { possible || ends } else { possible != ends }, "{}", context());
    if ends {
        return;
    }

    let (covered, sent) = (stand_ins(effects), sends(effects));
    assert_eq!(covered.len() + sent.len(), effects.len(), "unexpected effects, {}", context());
    let down = without(case.down, &[&facts.answered, &facts.erred]);
    let missing = without(&all(&[&failed, &down]), &[&facts.covered, &has]);
    match call {
        Call::Late(awaited) => {
            let late: Vec<usize> =
                facts.open().into_iter().filter(|slot| awaited.contains(slot)).collect();
            judge_late(case, &facts, &viable, &late, &missing, left, effects);
            return;
        }
        _ => judge_covered(case, &viable, &every, &missing, left, &covered),
    }

    // Every contacted replica is useful, and a down replica is contacted only as a last resort.
    let viable = all(&[&viable, &covered]);
    let taken = all(&[&facts.sent, &coming, &covered]);
    let candidates = without(&unsettled, &[&taken]);
    for &replica in &sent {
        assert!(candidates.contains(&replica), "{}", context());
        assert!(
            may_ask(case, &has, &viable, replica),
            "{replica} was contacted needlessly, {}",
            context()
        );
    }
    let in_flight = all(&[&coming, &covered, &facts.open()]);
    assert!(
        enough(case.sets, &all(&[&in_flight, &sent])),
        "too few requests are in flight, {}",
        context()
    );
    let lost = matches!(
        input,
        Some(Input::Error { replica })
            if before.open().contains(&replica)
                && !coming.contains(&replica)
                && !covered.contains(&replica)
    );
    assert!(
        lost || !enough(case.sets, &in_flight) || sent.is_empty(),
        "asked without need, {}",
        context()
    );
    if let [(members, need)] = &case.sets[..] {
        let shortfall =
            need.saturating_sub(members.iter().filter(|slot| in_flight.contains(slot)).count());
        let lost = lost
            && covered.is_empty()
            && matches!(input, Some(Input::Error { replica }) if members.contains(&replica));
        let want = shortfall.max(usize::from(lost));
        let usable: Vec<usize> = candidates
            .into_iter()
            .filter(|&replica| may_ask(case, &has, &viable, replica))
            .collect();
        let order = preferred(case, &usable);
        assert_eq!(sent, order[..want.min(order.len())], "{}", context());
    }
}

/// Whether an unmet set contains the replica and, if it is down, cannot be met without down
/// replicas.
fn may_ask(case: &Case<'_>, has: &[usize], viable: &[usize], replica: usize) -> bool {
    case.sets.iter().any(|set| {
        let alone = [set.clone()].into();
        let last_resort = !enough(&alone, viable);
        set.0.contains(&replica)
            && !enough(&alone, has)
            && (!case.down.contains(&replica) || last_resort)
    })
}

/// Fallbacks are requested only when the replicas are not enough, and then as few as possible.
fn judge_covered(
    case: &Case<'_>,
    viable: &[usize],
    every: &[usize],
    missing: &[usize],
    left: usize,
    covered: &[usize],
) {
    let context = || std::format!("{case:?}: {covered:?} of {missing:?}, hoping for {viable:?}");
    assert!(
        covered.len() <= left && covered.iter().all(|slot| missing.contains(slot)),
        "{}",
        context()
    );
    let greedy = case.sets.len() > 2;
    match fewest(case.sets, viable, missing, left) {
        Some(0) => assert_eq!(covered, [], "{}", context()),
        Some(needed) if !greedy => {
            assert_eq!(covered.len(), needed, "{}", context());
            assert!(enough(case.sets, &all(&[viable, covered])), "{}", context());
        }
        Some(needed) => assert!(covered.len() >= needed.min(left), "{}", context()),
        None => {
            assert!(enough(case.sets, &all(&[every, covered])), "{}", context());
            if let [(members, _)] = &case.sets[..] {
                let useful = missing.iter().filter(|slot| members.contains(slot)).count();
                assert_eq!(
                    covered.len(),
                    left.min(useful),
                    "all available fallbacks are used, {}",
                    context()
                );
            }
        }
    }
}

/// A late hedge contacts one more replica, or a fallback if none is left and a replica is late.
fn judge_late(
    case: &Case<'_>,
    facts: &Facts,
    viable: &[usize],
    late: &[usize],
    missing: &[usize],
    left: usize,
    effects: &[Effect],
) {
    let context =
        || std::format!("{case:?}, {facts:?}, late {late:?}, missing {missing:?}: {effects:?}");
    let has = all(&[&facts.answered, &facts.stood_in]);
    let gone = all(&[&facts.answered, &facts.erred, &facts.sent, &facts.stood_in, &facts.pending]);
    let unasked: Vec<usize> = without(&(0..case.n).collect::<Vec<_>>(), &[&gone])
        .into_iter()
        .filter(|&replica| may_ask(case, &has, viable, replica))
        .collect();
    if let Some(&replica) = preferred(case, &unasked).first() {
        return assert_eq!(effects, [Effect::Send { replica }], "{}", context());
    }
    assert!(effects.len() <= left.min(1), "{}", context());
    let waiting: Vec<_> = case
        .sets
        .iter()
        .filter(|set| {
            !enough(&[(*set).clone()].into(), &has) && set.0.iter().any(|slot| late.contains(slot))
        })
        .collect();
    let useful = |slots: &[usize]| -> Vec<usize> {
        let free = without(slots, &[&facts.covered, &has]);
        free.into_iter().filter(|slot| waiting.iter().any(|set| set.0.contains(slot))).collect()
    };
    let (first, then) = (useful(&without(missing, &[&facts.open()])), useful(late));
    let slot = first.first().or(then.first()).filter(|_| left > 0);
    assert_eq!(stand_ins(effects).first(), slot, "{}", context());
}
