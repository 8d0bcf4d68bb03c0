//! Checks each step of a write against its whole history.
//!
//! Where the rules leave no choice, it expects the exact effects. Where several choices are equally
//! good, as with overlapping sets, it checks their number and that they suffice.

use crate::oracle::{Case, Facts, Step, all, enough, fewest, without};
use crate::{Effect, Input, Outcome};
use std::vec::Vec;

/// The timer phase at a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Before `cover_after`.
    Early,
    /// `cover_after` has passed.
    Covering,
    /// The deadline has passed or, after the end, `settle_after`.
    Over,
}

fn slots(effects: &[Effect], which: fn(&Effect) -> Option<usize>) -> Vec<usize> {
    effects.iter().filter_map(which).collect()
}

pub(super) fn stand_ins(effects: &[Effect]) -> Vec<usize> {
    slots(
        effects,
        |effect| if let Effect::StandIn { replica } = effect { Some(*replica) } else { None },
    )
}

fn sends(effects: &[Effect]) -> Vec<usize> {
    slots(
        effects,
        |effect| if let Effect::Send { replica } = effect { Some(*replica) } else { None },
    )
}

/// Checks the first step, which sends all requests or none.
pub(super) fn judge_start(case: &Case<'_>, effects: &[Effect]) {
    let up = without(&(0..case.n).collect::<Vec<_>>(), &[case.down]);
    let needed = fewest(case.sets, &up, case.down, case.stand_ins);
    let greedy = case.sets.len() > 2;
    if effects == [Effect::Done(Outcome::Impossible)] {
        assert!(needed.is_none() || greedy, "{case:?} was rejected");
        return;
    }
    let covered = stand_ins(effects);
    let needed = needed.expect("an impossible write is rejected");
    assert!(
        if greedy { covered.len() >= needed } else { covered.len() == needed },
        "{case:?}: {effects:?}"
    );
    if let [(members, _)] = &case.sets[..] {
        assert_eq!(covered, within(case.down, members)[..needed], "the lowest ones, {case:?}");
    }
    judge_fallbacks(case, &up, case.down, &covered, case.stand_ins);
    let expected = (up.into_iter().map(|replica| Effect::Send { replica }))
        .chain(covered.iter().map(|&replica| Effect::StandIn { replica }))
        .chain(without(case.down, &[&covered]).into_iter().map(|replica| Effect::Hint { replica }));
    assert_eq!(effects, expected.collect::<Vec<_>>(), "{case:?}");
}

/// Checks any later step.
pub(super) fn judge(
    case: &Case<'_>,
    history: &[Step],
    input: Option<Input>,
    phase: Phase,
    effects: &[Effect],
) {
    let facts = Facts::after(case, history, input);
    let context =
        || std::format!("{case:?}, after {history:?}, at {input:?}, {phase:?}: {effects:?}");
    assert_eq!(sends(effects), [], "everything was sent at the start, {}", context());
    assert!(facts.done.len() <= 1, "{}", context());

    let failed = without(&all(&[case.down, &facts.erred]), &[&facts.answered]);
    let has = all(&[&facts.answered, &facts.stood_in]);
    let (outcome, covered) = match facts.done.first() {
        Some(outcome) => (Some(*outcome), Vec::new()),
        None if phase == Phase::Over => (Some(Outcome::TimedOut), Vec::new()),
        None if enough(case.sets, &has) => (Some(Outcome::Reached), Vec::new()),
        None => judge_covering(case, &facts, &failed, phase, effects),
    };
    let ended = facts.done.is_empty().then_some(outcome).flatten();

    let missing = without(&(0..case.n).collect::<Vec<_>>(), &[&has, &facts.hinted]);
    let pending = all(&[&facts.pending, &covered]);
    let abandoned = match outcome {
        // A write that succeeds in this step settles later; one that succeeded earlier may settle
        // now.
        None => failed,
        Some(Outcome::Reached) if phase != Phase::Over || ended.is_some() => failed,
        Some(_) => (0..case.n).collect(),
    };
    let waits = outcome.is_none()
        || (outcome == Some(Outcome::Reached) && (phase != Phase::Over || ended.is_some()));
    let hinted = missing
        .iter()
        .copied()
        .filter(|p| abandoned.contains(p) && !(waits && pending.contains(p)));

    let mut expected: Vec<Effect> =
        covered.iter().map(|&replica| Effect::StandIn { replica }).collect();
    expected.extend(ended.map(Effect::Done));
    // A write that was never sent requests no hints.
    let unsent = facts.sent.is_empty() && facts.covered.is_empty();
    expected.extend(hinted.filter(|_| !unsent).map(|replica| Effect::Hint { replica }));
    assert_eq!(effects, expected, "{}", context());
}

/// Checks the fallbacks of a write that has not yet succeeded. Returns its outcome and the slots
/// that get fallbacks.
fn judge_covering(
    case: &Case<'_>,
    facts: &Facts,
    failed: &[usize],
    phase: Phase,
    effects: &[Effect],
) -> (Option<Outcome>, Vec<usize>) {
    let (left, greedy) = (case.stand_ins - facts.covered.len(), case.sets.len() > 2);
    let open = facts.open();
    let certain = all(&[&facts.answered, &facts.stood_in, &facts.pending]);
    let candidates = without(failed, &[&facts.covered]);
    let needed = fewest(case.sets, &all(&[&certain, &open]), &candidates, left);
    let covered = stand_ins(effects);
    if greedy && effects.contains(&Effect::Done(Outcome::Impossible)) {
        return (Some(Outcome::Impossible), Vec::new());
    }
    let Some(needed) = needed else { return (Some(Outcome::Impossible), Vec::new()) };

    let dead: Vec<usize> = covered.iter().copied().filter(|slot| failed.contains(slot)).collect();
    let unresponsive = without(&covered, &[&dead]);
    assert!(
        if greedy { dead.len() >= needed } else { dead.len() == needed },
        "{case:?} {facts:?}: {effects:?}"
    );
    judge_fallbacks(case, &all(&[&certain, &open]), &candidates, &dead, left);
    if let [(members, need)] = &case.sets[..] {
        // Replicas without a hint come first, then the lowest position.
        let fresh = without(&candidates, &[&facts.hinted]);
        let order = within(&all(&[&fresh, &without(&candidates, &[&fresh])]), members);
        assert!(dead.iter().all(|slot| order[..needed].contains(slot)), "{dead:?} of {order:?}");
        // Unresponsive replicas make up the remainder.
        let certain = all(&[&certain, &dead]);
        let shortfall =
            need.saturating_sub(members.iter().filter(|slot| certain.contains(slot)).count());
        let unresponsive_slots = within(&without(&open, &[&facts.covered]), members);
        let max = if phase == Phase::Early { 0 } else { shortfall.min(left - needed) };
        assert_eq!(
            unresponsive,
            unresponsive_slots[..max.min(unresponsive_slots.len())],
            "{case:?} {facts:?}: {effects:?}"
        );
    } else {
        let candidates = without(&open, &[&facts.covered]);
        assert!(phase != Phase::Early || unresponsive.is_empty());
        assert!(unresponsive.iter().all(|slot| candidates.contains(slot)));
        let certain = all(&[&certain, &dead]);
        if phase != Phase::Early
            && let Some(needed) = fewest(case.sets, &certain, &candidates, left - dead.len())
            && !greedy
        {
            assert_eq!(unresponsive.len(), needed, "{case:?} {facts:?}: {effects:?}");
        }
    }
    (None, covered)
}

/// The slots that are members of a set.
fn within(slots: &[usize], members: &[usize]) -> Vec<usize> {
    slots.iter().copied().filter(|slot| members.contains(slot)).collect()
}

/// Checks that the chosen slots are candidates, do not exceed the available fallbacks, and meet the
/// requirement.
fn judge_fallbacks(
    case: &Case<'_>,
    has: &[usize],
    candidates: &[usize],
    covered: &[usize],
    left: usize,
) {
    assert!(covered.len() <= left && covered.iter().all(|slot| candidates.contains(slot)));
    assert!(
        enough(case.sets, &all(&[has, covered])),
        "{case:?}: {covered:?} do not make {has:?} enough"
    );
}
