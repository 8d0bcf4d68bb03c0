//! A register whose changes have rising versions, with conditional writes, increments and expiry.
//!
//! Results carry versions, which order the acknowledged changes. The search therefore stays fast
//! with many concurrent clients, and branches only on indeterminate calls.

mod guided;

use super::{Abstraction, Asked, Model};
use crate::Moment;

/// A register that is absent at first, and otherwise holds an integer.
///
/// ```
/// use kvorum_history::Moment;
/// use kvorum_history::linearizability::{Call, check};
/// use kvorum_history::model::versioned::{Command, Input, Output, Versioned};
///
/// let increment = |at, version, sum| Call {
///     process: 0,
///     input: Input::new(Command::Increment { amount: 1, lease: None }),
///     invoked: Moment(at),
///     returned: Some((Moment(at + 1), Output::Changed { version, value: Some(sum) })),
/// };
/// assert!(check(&Versioned, &[increment(0, 7, 1), increment(2, 9, 2)]).is_ok());
/// assert!(check(&Versioned, &[increment(0, 7, 1), increment(2, 9, 3)]).is_err());
/// assert!(check(&Versioned, &[increment(0, 7, 1), increment(2, 6, 2)]).is_err());
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versioned;

/// An operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Command {
    /// Reads the value and its version.
    Read,
    /// Stores or deletes the value, if the condition holds.
    Write {
        /// The condition.
        condition: Condition,
        /// The new value; `None` deletes.
        value: Option<i64>,
        /// Names the value for [`Command::Expire`], if it expires.
        lease: Option<u64>,
    },
    /// Adds to the value, where an absent one is 0.
    Increment {
        /// The amount.
        amount: i64,
        /// The lease of a new value. An existing one keeps its own.
        lease: Option<u64>,
    },
    /// Removes the value that has this lease. Add it as an indeterminate call, invoked at the
    /// earliest time at which the value may expire.
    Expire(u64),
    /// Removes the value without reporting a version, as a truncation does.
    Clear,
}

/// What a write requires of the register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Condition {
    /// Nothing.
    Always,
    /// It is absent.
    Absent,
    /// It holds this value.
    Value(i64),
    /// Its value has this version, which a call must have returned before this one was invoked.
    Version(u64),
}

/// A command, and optionally the period in which the store may start it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Input {
    command: Command,
    issued: Moment,
    deadline: Moment,
}

/// The result of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Output {
    /// A read, or a write whose condition does not hold, found this version and value.
    Found(Option<(u64, i64)>),
    /// A write or an increment was applied.
    Changed {
        /// The version of the change, which must exceed all earlier ones.
        version: u64,
        /// The resulting value.
        value: Option<i64>,
    },
    /// The register was cleared.
    Cleared,
}

/// The state of a [`Versioned`] register.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    held: Option<Held>,
    /// The highest version that a call has returned.
    version: u64,
    /// The latest time at which an acknowledged change was issued.
    issued: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Held {
    value: i64,
    lease: Option<u64>,
    /// Whether the value has the state's version. That of an indeterminate write is unknown until a
    /// call finds it.
    has_version: bool,
}

impl Input {
    /// A command without a deadline.
    #[must_use]
    pub fn new(command: Command) -> Self {
        Self { command, issued: Moment(0), deadline: Moment(u64::MAX) }
    }

    /// Requires that the command, even if it is indeterminate, does not follow an acknowledged
    /// change that was issued after its deadline. An old indeterminate increment then cannot
    /// explain a later one that was applied twice.
    #[must_use]
    pub fn during(self, issued: Moment, deadline: Moment) -> Self {
        Self { issued, deadline, ..self }
    }
}

impl State {
    fn value(&self) -> Option<i64> {
        self.held.map(|held| held.value)
    }

    fn satisfies(&self, condition: Condition) -> bool {
        match condition {
            Condition::Always => true,
            Condition::Absent => self.held.is_none(),
            Condition::Value(value) => self.value() == Some(value),
            Condition::Version(version) => {
                self.held.is_some_and(|held| held.has_version) && self.version == version
            }
        }
    }

    /// The state after a call has found `found` in it, if that is possible.
    fn observed(self, found: Option<(u64, i64)>) -> Option<Self> {
        let (Some(held), Some((version, value))) = (self.held, found) else {
            return (self.held.is_none() && found.is_none()).then_some(self);
        };
        let fits = if held.has_version { version == self.version } else { version > self.version };
        let held = Held { has_version: true, ..held };
        (fits && held.value == value).then_some(Self { held: Some(held), version, ..self })
    }

    /// The state after a change, if `output` can be its result.
    fn changed(
        self,
        input: &Input,
        (value, lease): (Option<i64>, Option<u64>),
        output: Option<&Output>,
    ) -> Option<Self> {
        let held = value.map(|value| Held { value, lease, has_version: output.is_some() });
        match output {
            _ if input.deadline.0 < self.issued => None,
            None => Some(Self { held, ..self }),
            Some(&Output::Changed { version, value: reported }) => {
                let issued = self.issued.max(input.issued.0);
                (version > self.version && reported == value).then_some(Self {
                    held,
                    version,
                    issued,
                })
            }
            Some(_) => None,
        }
    }
}

impl Model for Versioned {
    type State = State;
    type Input = Input;
    type Output = Output;

    fn initial(&self) -> State {
        State::default()
    }

    fn step(&self, state: &State, input: &Input, output: Option<&Output>) -> Option<State> {
        let absent = State { held: None, ..*state };
        match (input.command, output) {
            (Command::Read, None) => Some(*state),
            (Command::Read, Some(Output::Found(found))) => state.observed(*found),
            (Command::Write { condition, .. }, Some(Output::Found(found))) => {
                state.observed(*found).filter(|state| !state.satisfies(condition))
            }
            (Command::Write { condition, value, lease }, _) if state.satisfies(condition) => {
                state.changed(input, (value, lease), output)
            }
            (Command::Increment { amount, lease }, _) => {
                let sum = state.value().unwrap_or(0).checked_add(amount)?;
                let lease = state.held.map_or(lease, |held| held.lease);
                state.changed(input, (Some(sum), lease), output)
            }
            (Command::Expire(lease), None) => (state.held?.lease == Some(lease)).then_some(absent),
            (Command::Clear, None | Some(Output::Cleared)) => Some(absent),
            _ => None,
        }
    }

    fn abstraction<'a>(&'a self, calls: &[Asked<'a, Input, Output>]) -> impl Abstraction + 'a {
        guided::Guided::new(calls)
    }
}

#[cfg(test)]
mod tests;
