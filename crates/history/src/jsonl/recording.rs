//! Matches completions to invocations, and splits the events into one history per key. `event`
//! parses the individual lines.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::DataType;
use super::event::{Event, Function, Type, Value};
use super::value::Values;
use crate::linearizability::{Call, Undecided, Unexplained, check, linearize};
use crate::model::{Counter, Register, Set, Text, counter, register, set, text};
use crate::operation::Moment;

/// A parsed history file.
#[derive(Debug)]
pub struct Recording {
    keys: Vec<KeyHistory>,
    operations: usize,
    processes: usize,
    failed: usize,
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
    object: DataType,
    key: String,
    operations: Vec<Operation>,
    texts_by_id: Arc<[Arc<str>]>,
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
struct Operation {
    process: u64,
    function: Function,
    argument: Stored,
    invoked: usize,
    end: Option<End>,
}

#[derive(Debug)]
struct End {
    line: usize,
    found: Stored,
    swapped: Option<bool>,
}

/// Interned values.
#[derive(Debug, PartialEq, Eq)]
enum Stored {
    None,
    One(usize),
    Pair([usize; 2]),
    All(Vec<usize>),
}

type Calls<I, O> = Vec<Call<I, O>>;

impl KeyHistory {
    /// The key, as JSON.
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
        let Operation { process, function, ref argument, invoked, ref end } = self.operations[call];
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
        Register { initial: NULL }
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
        let moment = |line: usize| Moment(line as u64);
        let call = |operation: &Operation| Call {
            process: operation.process,
            input: input(operation),
            invoked: moment(operation.invoked),
            returned: operation.end.as_ref().map(|end| (moment(end.line), output(end))),
        };
        self.operations.iter().map(call).collect()
    }
}

/// The interned id of `null`, a register's initial value.
const NULL: usize = 0;

/// Builds a [`Recording`] from events.
pub(super) struct Recorder {
    object: DataType,
    keys: BTreeMap<String, usize>,
    operations: Vec<Vec<Operation>>,
    /// The last operation of each process: its key, its index for that key, and whether it is in
    /// flight.
    last: BTreeMap<u64, Last>,
    failed: Vec<Vec<usize>>,
    values: Values,
}

struct Last {
    key: usize,
    number: usize,
    is_in_flight: bool,
}

impl Recorder {
    pub(super) fn new(object: DataType) -> Self {
        let mut values = Values::default();
        assert_eq!(values.number("null".into()), NULL, "null is the first value");
        Self {
            object,
            keys: BTreeMap::new(),
            operations: Vec::new(),
            last: BTreeMap::new(),
            failed: Vec::new(),
            values,
        }
    }

    pub(super) fn add(&mut self, line: usize, event: Event) -> Result<(), String> {
        let Event { process, kind, function, key, value, swapped } = event;
        let value = self.store(value);
        if kind == Type::Invoke {
            let key = self.key(key.ok_or("missing field key")?);
            let operations = &mut self.operations[key];
            self.last.insert(process, Last { key, number: operations.len(), is_in_flight: true });
            operations.push(Operation {
                process,
                function,
                argument: value,
                invoked: line,
                end: None,
            });
            return Ok(());
        }
        let last = self.last.get_mut(&process).filter(|last| last.is_in_flight);
        let last = last
            .ok_or_else(|| format!("process {process} has no operation in flight to complete"))?;
        let operation = &mut self.operations[last.key][last.number];
        let invoked_with = |what: &str| {
            format!(
                "the operation of process {process} was invoked on line {} {what}",
                operation.invoked
            )
        };
        if operation.function != function {
            return Err(invoked_with(&format!(
                "as {}, not {}",
                operation.function.name(),
                function.name()
            )));
        }
        if key.is_some_and(|key| self.keys.get(&key) != Some(&last.key)) {
            return Err(invoked_with("with another key"));
        }
        if !function.has_result() && value != Stored::None && value != operation.argument {
            return Err(invoked_with("with another value"));
        }
        last.is_in_flight = false;
        match kind {
            Type::Ok => {
                let found = if function.has_result() { value } else { Stored::None };
                operation.end = Some(End { line, found, swapped });
            }
            Type::Fail => self.failed[last.key].push(last.number),
            Type::Info | Type::Invoke => {}
        }
        Ok(())
    }

    fn key(&mut self, key: String) -> usize {
        let next = self.keys.len();
        let number = *self.keys.entry(key).or_insert(next);
        if number == next {
            self.operations.push(Vec::new());
            self.failed.push(Vec::new());
        }
        number
    }

    fn store(&mut self, value: Value) -> Stored {
        match value {
            Value::None => Stored::None,
            Value::One(one) => Stored::One(self.values.number(one)),
            Value::Pair(pair) => Stored::Pair(pair.map(|one| self.values.number(one))),
            Value::All(all) => {
                Stored::All(all.into_iter().map(|one| self.values.number(one)).collect())
            }
        }
    }

    pub(super) fn finish(self) -> Recording {
        let texts_by_id = self.values.into_texts();
        let object = self.object;
        let operations = self.operations.iter().map(Vec::len).sum();
        let failed = self.failed.iter().map(Vec::len).sum();
        let mut names: Vec<_> = self.keys.into_iter().map(|(key, number)| (number, key)).collect();
        names.sort_unstable();
        let keys = names.into_iter().zip(self.operations).zip(self.failed);
        let keys = keys.map(|(((_, key), operations), mut failed)| {
            failed.sort_unstable();
            let may_have_effect =
                |(number, operation)| failed.binary_search(&number).is_err().then_some(operation);
            let operations =
                operations.into_iter().enumerate().filter_map(may_have_effect).collect();
            KeyHistory { object, key, operations, texts_by_id: texts_by_id.clone() }
        });
        Recording { keys: keys.collect(), operations, processes: self.last.len(), failed }
    }
}
