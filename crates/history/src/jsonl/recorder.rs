//! Matches completions to invocations, and splits the events into one history per key.

use std::collections::BTreeMap;

use super::DataType;
use super::event::{Event, Type, Value};
use super::recording::{End, INITIAL, KeyHistory, Operation, Recording, Stored};
use super::value::Values;
use crate::operation::Moment;

/// Builds a [`Recording`] from events.
pub(crate) struct Recorder {
    object: DataType,
    keys: BTreeMap<String, usize>,
    operations: Vec<Vec<Operation>>,
    /// The last operation of each process: its key, its index for that key, and whether it is in
    /// flight.
    last: BTreeMap<u64, Last>,
    failed: Vec<Vec<usize>>,
    values: Values,
    /// The number of events added.
    events: u64,
}

struct Last {
    key: usize,
    number: usize,
    is_in_flight: bool,
}

impl Recorder {
    /// `initial` is a register's initial value, in canonical form.
    pub(crate) fn new(object: DataType, initial: String) -> Self {
        let mut values = Values::default();
        assert_eq!(values.number(initial), INITIAL, "the initial value is interned first");
        Self {
            object,
            keys: BTreeMap::new(),
            operations: Vec::new(),
            last: BTreeMap::new(),
            failed: Vec::new(),
            values,
            events: 0,
        }
    }

    pub(crate) fn add(&mut self, line: usize, event: Event) -> Result<(), String> {
        let Event { process, kind, function, key, value, swapped } = event;
        let value = self.store(value);
        self.events += 1;
        let at = Moment(self.events);
        if kind == Type::Invoke {
            let key = self.key(key.ok_or("missing field key")?);
            let operations = &mut self.operations[key];
            self.last.insert(process, Last { key, number: operations.len(), is_in_flight: true });
            operations.push(Operation {
                process,
                function,
                argument: value,
                invoked: line,
                began: at,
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
                operation.end = Some(End { line, at, found, swapped });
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

    pub(crate) fn finish(self) -> Recording {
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
