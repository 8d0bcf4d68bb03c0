//! Pure functions that derive member states from the suspicions of all members. `gossip/judging.rs`
//! calls them and applies the verdicts.
//!
//! A member is judged by its *witnesses*: the credible members that suspect it. Credibility depends
//! on the verdicts, and the verdicts depend on credibility. Iterating may never converge (for
//! example, three members suspect each other in a cycle and a fourth suspects all three), so there
//! are exactly two passes. The first counts every member that has not left, is not down and is not
//! suspected by the observer. The second also excludes the members that the first pass found not
//! live.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use crate::member::State;

/// A suspected member and its witnesses.
#[derive(Clone, Debug)]
pub(crate) struct Case<I> {
    pub(crate) target: I,
    /// The distinct members whose suspicions of the target hold, possibly including the observer.
    pub(crate) witnesses: Vec<I>,
}

/// The observer's view of the other members.
pub(crate) trait Observer<I> {
    /// Whether this member's suspicions count in the first pass: it is known, has not left, is not
    /// down, and is not suspected by the observer.
    fn is_credible(&self, member: &I) -> bool;
    /// Number of credible members.
    fn credible(&self) -> usize;
    /// Number of witnesses required to mark a member down.
    fn needed(&self) -> usize;
}

/// Returns the state of a member that has not left.
///
/// `usable` members could be witnesses, and `witnesses` of them suspect the member. `needed`
/// witnesses make it `Down`. With only one possible witness, a crash cannot be distinguished from a
/// network partition, so the member is `Unreachable`.
pub(crate) fn verdict(witnesses: usize, usable: usize, needed: usize) -> State {
    assert!(witnesses <= usable, "every witness is a usable member");
    match (witnesses, usable) {
        (0, _) => State::Up,
        (1, 1) => State::Unreachable,
        (enough, _) if enough >= needed => State::Down,
        _ => State::Suspect,
    }
}

/// Returns the verdicts for `cases`, in order. All other members are up.
///
/// Takes O(suspicions * log(members)).
pub(crate) fn judge<I: Ord + Clone>(cases: &[Case<I>], observer: &impl Observer<I>) -> Vec<State> {
    let mut not_live = BTreeSet::new();
    let mut credible = observer.credible();
    let first = run_pass(cases, observer, &not_live, credible);
    for (case, _) in cases.iter().zip(first).filter(|(_, state)| !state.is_live()) {
        credible -= usize::from(observer.is_credible(&case.target));
        not_live.insert(case.target.clone());
    }
    run_pass(cases, observer, &not_live, credible)
}

/// Runs one pass, counting all credible members that are not in `except`.
fn run_pass<I: Ord>(
    cases: &[Case<I>],
    observer: &impl Observer<I>,
    except: &BTreeSet<I>,
    credible: usize,
) -> Vec<State> {
    let mut asked: BTreeMap<&I, bool> = BTreeMap::new();
    let mut counts =
        |id| *asked.entry(id).or_insert_with(|| observer.is_credible(id) && !except.contains(id));
    let mut verdicts = Vec::with_capacity(cases.len());
    for case in cases {
        let witnesses =
            case.witnesses.iter().filter(|it| **it != case.target && counts(it)).count();
        let usable = credible - usize::from(counts(&case.target));
        verdicts.push(verdict(witnesses, usable, observer.needed()));
    }
    verdicts
}

#[cfg(test)]
mod tests;
