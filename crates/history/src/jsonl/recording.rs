//! A parsed history, as one list of operations per key, and the checks on it.

use std::sync::Arc;

use super::DataType;
use super::event::Function;
use crate::diagram::{Description, draw};
use crate::linearizability::{Call, Stuck, Undecided, Unexplained, check, linearize};
use crate::model::{Counter, Register, Set, Text, counter, register, set, text};
use crate::operation::Moment;

/// A parsed history file.
#[derive(Debug)]
pub struct Recording {
    pub(super) keys: Vec<KeyHistory>,
    pub(super) operations: usize,
    pub(super) processes: usize,
    pub(super) failed: usize,
}

impl Recording {
    /// The per-key histories, in order of first appearance.
    #[must_use]
    pub fn keys(&self) -> &[KeyHistory] {
        &self.keys
    }

    /// The number of operations invoked.
    #[must_use]
    pub fn operations(&self) -> usize {
        self.operations
    }

    /// The number of processes that invoked an operation.
    #[must_use]
    pub fn processes(&self) -> usize {
        self.processes
    }

    /// The number of operations that definitely had no effect. They are omitted from the per-key
    /// histories.
    #[must_use]
    pub fn failed(&self) -> usize {
        self.failed
    }

    /// The number of indeterminate operations.
    #[must_use]
    pub fn unknown(&self) -> usize {
        self.keys
            .iter()
            .map(|key| key.operations.iter().filter(|operation| operation.end.is_none()).count())
            .sum()
    }
}

/// The operations on one key, excluding those that failed.
#[derive(Debug)]
pub struct KeyHistory {
    pub(super) object: DataType,
    pub(super) key: String,
    pub(super) operations: Vec<Operation>,
    pub(super) texts_by_id: Arc<[Arc<str>]>,
}

/// An operation formatted for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The process that invoked the operation.
    pub process: u64,
    /// The line number of the invocation, starting at 1.
    pub invoked: usize,
    /// The line number of the completion, if the outcome is known.
    pub completed: Option<usize>,
    /// The operation and its argument, such as `cas [1,2]`.
    pub asked: String,
    /// The outcome, such as `swapped` or `unknown`.
    pub outcome: String,
}

#[derive(Debug)]
pub(super) struct Operation {
    pub(super) process: u64,
    pub(super) function: Function,
    pub(super) argument: Stored,
    /// The line of the invocation. In EDN a line may hold many events, so `began` orders them.
    pub(super) invoked: usize,
    pub(super) began: Moment,
    pub(super) end: Option<End>,
}

#[derive(Debug)]
pub(super) struct End {
    pub(super) line: usize,
    pub(super) at: Moment,
    pub(super) found: Stored,
    pub(super) swapped: Option<bool>,
}

/// Interned values.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Stored {
    None,
    One(usize),
    Pair([usize; 2]),
    All(Vec<usize>),
}

type Calls<I, O> = Vec<Call<I, O>>;

impl KeyHistory {
    /// The key, as JSON, or as EDN if it was read from EDN.
    #[must_use]
    pub fn key(&self) -> &str {
        &self.key
    }

    /// The number of operations.
    #[must_use]
    pub fn len(&self) -> usize {
        self.operations.len()
    }

    /// Whether all operations on the key failed.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    /// The operation at index `call`, in invocation order.
    ///
    /// # Panics
    /// If `call` is out of bounds.
    #[must_use]
    pub fn line(&self, call: usize) -> Line {
        let Operation { process, function, ref argument, invoked, ref end, .. } =
            self.operations[call];
        let asked = match argument {
            Stored::None => function.name().into(),
            argument => format!("{} {}", function.name(), self.show(argument)),
        };
        let outcome = match end {
            None => "unknown".into(),
            Some(End { swapped: Some(true), .. }) => "swapped".into(),
            Some(End { swapped: Some(false), .. }) => "not swapped".into(),
            Some(End { found: Stored::None, .. }) => "ok".into(),
            Some(End { found, .. }) => self.show(found),
        };
        Line { process, invoked, completed: end.as_ref().map(|end| end.line), asked, outcome }
    }

    /// When the operation at index `call` returned, if its outcome is known. Unlike line numbers,
    /// these moments are distinct even if one line holds several events.
    ///
    /// # Panics
    /// If `call` is out of bounds.
    #[must_use]
    pub fn returned(&self, call: usize) -> Option<Moment> {
        self.operations[call].end.as_ref().map(|end| end.at)
    }

    /// Whether the history is linearizable; see [`linearize`].
    ///
    /// # Errors
    /// If the search exceeded its limits.
    pub fn is_linearizable(&self) -> Result<bool, Undecided> {
        let order = match self.object {
            DataType::Register => linearize(&self.register(), &self.register_calls()),
            DataType::Set => linearize(&Set::default(), &self.set_calls()),
            DataType::String => linearize(&Text, &self.text_calls()),
            DataType::Counter => linearize(&Counter::default(), &self.counter_calls()),
        };
        order.map(|order| order.is_some())
    }

    /// Returns a linearization, or the shortest non-linearizable prefix; see [`check`](check()).
    ///
    /// # Errors
    /// If the history is not linearizable, or the search exceeded its limits.
    pub fn check(&self) -> Result<Vec<usize>, Unexplained> {
        match self.object {
            DataType::Register => check(&self.register(), &self.register_calls()),
            DataType::Set => check(&Set::default(), &self.set_calls()),
            DataType::String => check(&Text, &self.text_calls()),
            DataType::Counter => check(&Counter::default(), &self.counter_calls()),
        }
    }

    /// Draws a violation that [`check`](Self::check) found as an HTML page; see
    /// [`diagram`](crate::diagram).
    ///
    /// # Panics
    /// If `stuck` belongs to another history.
    #[must_use]
    pub fn to_html(&self, stuck: &Stuck) -> String {
        let named = format!("Key {}", self.key);
        // Operations in EDN need no key.
        let subject = if self.key == "nil" { "The history" } else { &named };
        let describe = |call| {
            let Line { invoked, completed, asked, outcome, .. } = self.line(call);
            let place = match completed {
                Some(completed) if completed > invoked => format!("lines {invoked} to {completed}"),
                _ => format!("line {invoked}"),
            };
            Description { input: asked, output: outcome, place }
        };
        match self.object {
            DataType::Register => {
                let show = |value: &usize| self.show(&Stored::One(*value));
                draw(subject, &self.register(), &self.register_calls(), stuck, describe, show)
            }
            DataType::Set => {
                draw(subject, &Set::default(), &self.set_calls(), stuck, describe, |all| {
                    self.show(&Stored::All(all.iter().copied().collect()))
                })
            }
            DataType::String => draw(subject, &Text, &self.text_calls(), stuck, describe, |text| {
                format!("{text:?}")
            }),
            DataType::Counter => {
                let calls = self.counter_calls();
                draw(subject, &Counter::default(), &calls, stuck, describe, i64::to_string)
            }
        }
    }

    fn show(&self, stored: &Stored) -> String {
        let list = |numbers: &[usize]| {
            let texts_by_id: Vec<&str> =
                numbers.iter().map(|number| &*self.texts_by_id[*number]).collect();
            format!("[{}]", texts_by_id.join(","))
        };
        match stored {
            Stored::None => String::new(),
            Stored::One(number) => self.texts_by_id[*number].to_string(),
            Stored::Pair(pair) => list(pair),
            Stored::All(all) => list(all),
        }
    }

    fn register(&self) -> Register<usize> {
        Register { initial: INITIAL }
    }

    fn register_calls(&self) -> Calls<register::Input<usize>, register::Output<usize>> {
        let input = |operation: &Operation| match operation.argument {
            Stored::One(value) => register::Input::Write(value),
            Stored::Pair([old, new]) => register::Input::Cas { old, new },
            _ => register::Input::Read,
        };
        let output = |end: &End| match (end.swapped, &end.found) {
            (Some(swapped), _) => register::Output::Swapped(swapped),
            (None, Stored::One(value)) => register::Output::Value(*value),
            _ => register::Output::Written,
        };
        self.calls(input, output)
    }

    fn set_calls(&self) -> Calls<set::Input<usize>, set::Output<usize>> {
        let input = |operation: &Operation| match operation.argument {
            Stored::One(element) => set::Input::Add(element),
            _ => set::Input::Read,
        };
        let output = |end: &End| match &end.found {
            Stored::All(elements) => set::Output::Elements(elements.clone()),
            _ => set::Output::Added,
        };
        self.calls(input, output)
    }

    fn text_calls(&self) -> Calls<text::Input, text::Output> {
        let decode = |number: &usize| -> String {
            serde_json::from_str(&self.texts_by_id[*number])
                .expect("the value was validated as a JSON string")
        };
        let input = |operation: &Operation| match (operation.function, &operation.argument) {
            (Function::Append, Stored::One(text)) => text::Input::Append(decode(text)),
            (_, Stored::One(text)) => text::Input::Write(decode(text)),
            _ => text::Input::Read,
        };
        let output = |end: &End| match &end.found {
            Stored::One(text) => text::Output::Text(decode(text)),
            _ => text::Output::Written,
        };
        self.calls(input, output)
    }

    fn counter_calls(&self) -> Calls<counter::Input, i64> {
        let number = |stored: &Stored| -> i64 {
            self.show(stored).parse().expect("the value was validated as an integer")
        };
        let input = |operation: &Operation| match operation.function {
            Function::Incr => counter::Input::Add(number(&operation.argument)),
            _ => counter::Input::Read,
        };
        self.calls(input, |end| number(&end.found))
    }

    fn calls<I, O>(
        &self,
        input: impl Fn(&Operation) -> I,
        output: impl Fn(&End) -> O,
    ) -> Calls<I, O> {
        let call = |operation: &Operation| Call {
            process: operation.process,
            input: input(operation),
            invoked: operation.began,
            returned: operation.end.as_ref().map(|end| (end.at, output(end))),
        };
        self.operations.iter().map(call).collect()
    }
}

/// The interned id of a register's initial value.
pub(super) const INITIAL: usize = 0;
