//! Prunes the search with the versions that calls return. A linearization passes through all of
//! them in ascending order, and an indeterminate write helps only if it leads to the next one.

use std::collections::{BTreeMap, BTreeSet};

use super::{Command, Condition, Input, Output, State, Versioned};
use crate::model::{Abstraction, Asked, Model, Numbering};

#[derive(Debug)]
pub(super) struct Guided<'a> {
    calls: Vec<Asked<'a, Input, Output>>,
    classes: Vec<Option<usize>>,
    /// The open calls with equal commands share a number.
    families: Vec<Option<usize>>,
    /// For each call, the latest deadline of the changes that it depends on.
    deadlines: Vec<u64>,
    /// For each returned version, the value that it requires: that which an acknowledged increment
    /// started from, or else its own.
    versions: BTreeMap<u64, Option<i64>>,
    /// The values that conditions compare with.
    expected: BTreeSet<i64>,
    /// The deadlines of the open increments in ascending order, each with the sums of the negative
    /// and of the positive amounts from there on.
    reach: Vec<(u64, i64, i64)>,
}

impl<'a> Guided<'a> {
    pub(super) fn new(calls: &[Asked<'a, Input, Output>]) -> Self {
        let (mut versions, mut expected) = (BTreeMap::new(), BTreeSet::new());
        let mut reach = Vec::new();
        for Asked { input, output } in calls {
            match (input.command, output) {
                (Command::Increment { amount, .. }, Some(Output::Changed { version, value })) => {
                    versions.insert(*version, value.and_then(|sum| sum.checked_sub(amount)));
                }
                (_, Some(Output::Changed { version, .. })) => _ = versions.insert(*version, None),
                (_, Some(Output::Found(Some((version, value))))) => {
                    versions.entry(*version).or_insert(Some(*value));
                }
                (Command::Increment { amount, .. }, None) => {
                    reach.push((input.deadline.0, amount.min(0), amount.max(0)));
                }
                _ => {}
            }
            if let Command::Write { condition: Condition::Value(value), .. } = input.command {
                expected.insert(value);
            }
        }
        reach.sort_unstable();
        let (mut down, mut up) = (0i64, 0i64);
        for entry in reach.iter_mut().rev() {
            (down, up) = (down.saturating_add(entry.1), up.saturating_add(entry.2));
            (entry.1, entry.2) = (down, up);
        }
        let mut open = Numbering::new();
        let class = |(index, call): (usize, &Asked<'_, Input, Output>)| match call.output {
            Some(_) => Some(index),
            None if call.input.command == Command::Read => None,
            None => Some(calls.len() + open.number((call.input.command, call.input.deadline))),
        };
        let classes = calls.iter().enumerate().map(class).collect();
        let mut commands = Numbering::new();
        let family = |call: &Asked<'_, Input, Output>| {
            call.output.is_none().then(|| commands.number(call.input.command))
        };
        let (families, deadlines) = (calls.iter().map(family).collect(), deadlines(calls));
        Self { calls: calls.to_vec(), classes, families, deadlines, versions, expected, reach }
    }

    fn next_version(&self, state: &State) -> Option<(&u64, &Option<i64>)> {
        self.versions.range(state.version.checked_add(1)?..).next()
    }

    /// Whether open increments can turn `value` into one that a call needs.
    fn is_useful(&self, state: &State, value: i64) -> bool {
        let first = self.reach.partition_point(|(deadline, ..)| *deadline < state.issued);
        let (_, down, up) = self.reach.get(first).copied().unwrap_or_default();
        let reachable = value.saturating_add(down)..=value.saturating_add(up);
        let required = self.next_version(state).and_then(|(_, value)| *value);
        required.is_some_and(|value| reachable.contains(&value))
            || self.expected.range(reachable).next().is_some()
    }
}

impl Abstraction for Guided<'_> {
    type State = State;

    fn initial(&self) -> State {
        State::default()
    }

    fn step(&self, state: &State, call: usize) -> Option<State> {
        let Asked { input, output } = self.calls[call];
        let after = Versioned.step(state, input, output)?;
        let is_promising = match (output, after.held) {
            (Some(_), _) if after.version == state.version => true,
            (Some(_), _) => self.next_version(state).is_some_and(|(it, _)| *it == after.version),
            (None, None) => true,
            // A value with a new lease is a way to make the register absent.
            (None, Some(held)) => {
                held.lease.is_some() && held.lease != state.held.and_then(|it| it.lease)
                    || self.is_useful(state, held.value)
            }
        };
        is_promising.then_some(after)
    }

    fn class(&self, call: usize) -> Option<usize> {
        self.classes[call]
    }

    /// A call that changes nothing is best linearized as soon as it is legal.
    fn is_eager(&self, state: &State, call: usize) -> bool {
        matches!(self.calls[call].output, Some(Output::Found(_)))
            && state.held.is_none_or(|held| held.has_version)
    }

    fn is_blind(&self, _: usize) -> bool {
        false
    }

    fn is_obsolete(&self, state: &State, call: usize) -> bool {
        let held = state.held.and_then(|held| held.lease).map(Command::Expire);
        self.deadlines[call] < state.issued && held != Some(self.calls[call].input.command)
    }

    fn family(&self, call: usize) -> Option<(usize, u64)> {
        self.families[call].map(|family| (family, self.deadlines[call]))
    }
}

/// The deadline of each change. That of an expiry is the latest of the changes with its lease.
fn deadlines(calls: &[Asked<'_, Input, Output>]) -> Vec<u64> {
    let mut leases = BTreeMap::new();
    for Asked { input, .. } in calls {
        if let Command::Write { lease: Some(lease), .. }
        | Command::Increment { lease: Some(lease), .. } = input.command
        {
            let latest = leases.entry(lease).or_insert(0);
            *latest = input.deadline.0.max(*latest);
        }
    }
    let deadline = |Asked { input, .. }: &Asked<'_, Input, Output>| match input.command {
        Command::Expire(lease) => leases.get(&lease).copied().unwrap_or(0),
        Command::Read | Command::Clear => u64::MAX,
        Command::Write { .. } | Command::Increment { .. } => input.deadline.0,
    };
    calls.iter().map(deadline).collect()
}
