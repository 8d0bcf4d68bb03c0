//! The history of one key, and its check.

use std::fmt;

use kvorum_history::Moment;
use kvorum_history::linearizability::{Call, Unexplained, check};
use kvorum_history::model::{Counter, Register, counter, register};

/// A key is retired after this many operations, or indeterminate ones, which keeps its check cheap.
const MAX_CALLS: usize = 400;
const MAX_INDETERMINATE: usize = 4;
/// How many of the operations before a violation are shown.
const SHOWN: usize = 3;

/// A value; `None` if the key is absent.
pub(super) type Value = Option<i64>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    Read,
    /// A put or a delete.
    Write(Value),
    /// With a `version`, the server compares that instead of `old`. A key never has the same value
    /// twice, so the two are equivalent.
    Cas {
        old: Value,
        new: Value,
        version: Option<u64>,
    },
    Increment(i64),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reply {
    /// The result of a read or an increment.
    Value(Value),
    Written,
    Swapped(bool),
}

/// Why a key did not pass.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// A description of the first operation that cannot be linearized.
    Violation(String),
    Undecided,
}

#[derive(Debug, Default)]
pub(super) struct Key {
    /// The value of a counter or register before `calls`.
    initial: Value,
    /// Completed and indeterminate operations.
    calls: Vec<Call<Request, Reply>>,
    pub(super) in_flight: usize,
}

impl Key {
    pub(super) fn record(&mut self, call: Call<Request, Reply>) {
        self.calls.push(call);
    }

    pub(super) fn is_full(&self) -> bool {
        let indeterminate = self.calls.iter().filter(|call| call.returned.is_none());
        self.calls.len() >= MAX_CALLS || indeterminate.count() >= MAX_INDETERMINATE
    }

    /// Forgets the completed operations. `value` must come from a read that began after them all.
    /// The indeterminate ones may still take effect.
    pub(super) fn restart_from(&mut self, value: Value) {
        self.initial = value;
        self.calls.retain(|call| call.returned.is_none());
        self.calls.shrink_to_fit();
    }

    /// Checks the history. No operation may be in flight.
    pub(super) fn check(&self, is_counter: bool) -> Result<(), Flaw> {
        let checked = if is_counter { self.check_counter() } else { self.check_register() };
        match checked {
            Ok(_) => Ok(()),
            Err(Unexplained::Stuck(stuck)) => {
                let last = &stuck.linearized[stuck.linearized.len().saturating_sub(SHOWN)..];
                let describe = |call: &usize| describe(&self.calls[*call]);
                let before: Vec<_> = last.iter().map(describe).collect();
                let before = if before.is_empty() {
                    Shown(self.initial).to_string()
                } else {
                    before.join("; ")
                };
                Err(Flaw::Violation(format!("{}, after: {before}", describe(&stuck.call))))
            }
            Err(_) => Err(Flaw::Undecided),
        }
    }

    fn check_register(&self) -> Result<Vec<usize>, Unexplained> {
        let input = |request| match request {
            Request::Read => register::Input::Read,
            Request::Write(value) => register::Input::Write(value),
            Request::Cas { old, new, .. } => register::Input::Cas { old, new },
            Request::Increment(_) => unreachable!("only counters are incremented"),
        };
        let output = |reply| match reply {
            Reply::Value(value) => register::Output::Value(value),
            Reply::Written => register::Output::Written,
            Reply::Swapped(is_swapped) => register::Output::Swapped(is_swapped),
        };
        check(&Register { initial: self.initial }, &self.translated(input, output))
    }

    fn check_counter(&self) -> Result<Vec<usize>, Unexplained> {
        let input = |request| match request {
            Request::Increment(amount) => counter::Input::Add(amount),
            _ => counter::Input::Read,
        };
        let output = |reply| match reply {
            Reply::Value(value) => value.unwrap_or(0),
            _ => unreachable!("a counter is only read and incremented"),
        };
        check(&Counter::new(self.initial.unwrap_or(0)), &self.translated(input, output))
    }

    fn translated<I, O>(
        &self,
        input: impl Fn(Request) -> I,
        output: impl Fn(Reply) -> O,
    ) -> Vec<Call<I, O>> {
        let translate = |call: &Call<Request, Reply>| Call {
            process: call.process,
            input: input(call.input),
            invoked: call.invoked,
            returned: call.returned.map(|(at, reply): (Moment, _)| (at, output(reply))),
        };
        self.calls.iter().map(translate).collect()
    }
}

impl Request {
    /// The operation's name in a recorded history.
    pub(super) fn name(self) -> &'static str {
        match self {
            Request::Read => "read",
            Request::Write(_) => "write",
            Request::Cas { .. } => "cas",
            Request::Increment(_) => "incr",
        }
    }

    /// The argument, as JSON.
    pub(super) fn argument(self) -> String {
        match self {
            Request::Read => Shown(None).to_string(),
            Request::Write(value) => Shown(value).to_string(),
            Request::Cas { old, new, .. } => format!("[{},{}]", Shown(old), Shown(new)),
            Request::Increment(amount) => amount.to_string(),
        }
    }
}

/// Displays a value as JSON.
pub(super) struct Shown(pub(super) Value);

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(number) => write!(f, "{number}"),
            None => f.write_str("null"),
        }
    }
}

fn describe(call: &Call<Request, Reply>) -> String {
    let asked = match call.input {
        Request::Read => "read".into(),
        request => format!("{} {}", request.name(), request.argument()),
    };
    let outcome = match call.returned.map(|(_, reply)| reply) {
        None => " (indeterminate)".into(),
        Some(Reply::Value(value)) => format!(" -> {}", Shown(value)),
        Some(Reply::Written) => String::new(),
        Some(Reply::Swapped(true)) => " -> swapped".into(),
        Some(Reply::Swapped(false)) => " -> not swapped".into(),
    };
    format!("client {} {asked}{outcome}", call.process)
}
