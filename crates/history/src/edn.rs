//! Jepsen's histories in [EDN](https://github.com/edn-format/edn), such as `history.edn`.
//!
//! The result is the same [`Recording`] as that of [`jsonl`](crate::jsonl), which also describes
//! the data types. This module reads from a [`BufRead`] and opens no files.
//!
//! # The format
//!
//! ```text
//! {:process 0, :type :invoke, :f :cas, :value [1 2]}
//! {:process :nemesis, :type :info, :f :start}
//! #jepsen.history.Op{:process 0, :type :ok, :f :cas, :value [1 2], :time 3417}
//! ```
//!
//! A history is a sequence of maps in real-time order, either bare or in a vector or list. Line
//! breaks do not matter, and a map may have a tag.
//!
//! - `:process`: a non-negative integer. Events of `:nemesis` are ignored.
//! - `:type`: `:invoke`, `:ok`, `:fail` (no effect) or `:info` (indeterminate).
//! - `:f`: an operation of the data type. `:get` is a synonym of `:read`, and `:put` of `:write`.
//!   - A register has `:read`, `:write`, `:delete`, which writes `nil`, and `:cas` of `[old new]`.
//!     A `:cas` that is `:ok` has swapped; one that fails says nothing about the register.
//!   - A string has `:read`, `:write` and `:append`. Reading `nil` means `""`.
//!   - A set has `:add` and `:read`, which returns a set, a vector, a list, or `nil` if empty.
//!   - A counter has `:incr` of an amount, which returns the new count, and `:read`. Reading `nil`
//!     means 0.
//! - `:value`: the argument or result. It is ignored in `:fail`, `:info` and the `:invoke` of a
//!   read. With [`Reader::independent`], it is a tuple `[key value]`.
//! - `:key`: any value. Operations without one share the key `nil`.
//! - Other fields are ignored, including `:time` and `:index`.
//!
//! # Equality of values
//!
//! The order within maps and sets does not matter, a list equals a vector, and `1`, `+1` and `1N`
//! are equal. Other numbers, characters and tagged values are compared as they are written.
//!
//! # Limits
//!
//! An event has at most [`LONGEST_LINE`](crate::jsonl::LONGEST_LINE) bytes, and is nested at most
//! 64 levels deep. Only one event is held in parsed form at a time.

mod event;
mod form;
mod parser;

use std::io::BufRead;

use crate::jsonl::{DataType, Error, Object, Recorder, Recording};
use parser::Parser;

/// Reads histories in EDN.
///
/// ```
/// use kvorum_history::edn::Reader;
/// use kvorum_history::jsonl::Object;
///
/// let history = "
///     {:process 0, :type :invoke, :f :write, :value [:x 1]}
///     {:process 0, :type :ok, :f :write, :value [:x 1]}
///     {:process 1, :type :invoke, :f :read, :value [:x nil]}
///     {:process 1, :type :ok, :f :read, :value [:x nil]}";
/// let recording = Reader::new(Object::Register).independent(true).read(history.as_bytes())?;
/// let key = &recording.keys()[0];
/// assert_eq!((key.key(), key.is_linearizable()), (":x", Ok(false)));
/// # Ok::<(), kvorum_history::jsonl::Error>(())
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Reader {
    object: DataType,
    is_independent: bool,
    ignores_nil_reads: bool,
    /// The initial value of registers, in canonical form.
    initial: String,
}

/// Why [`Reader::initial`] rejected a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("bad initial value: {0}")]
pub struct InvalidInitial(String);

impl Reader {
    /// A reader for histories in which each key is an `object`.
    pub fn new(object: Object) -> Self {
        Self::of(object.into())
    }

    /// A reader for histories in which each key is a [`Counter`](crate::model::Counter).
    pub fn counters() -> Self {
        Self::of(DataType::Counter)
    }

    fn of(object: DataType) -> Self {
        Self { object, is_independent: false, ignores_nil_reads: false, initial: "nil".into() }
    }

    /// Whether each `:value` is a tuple `[key value]`, as `jepsen.independent` writes them. The
    /// default is `false`.
    pub fn independent(self, is_independent: bool) -> Self {
        Self { is_independent, ..self }
    }

    /// Whether a read of `nil` is legal in every state, as in the registers of Knossos. Such reads
    /// then count as indeterminate. The default is `false`, because it hides lost writes.
    pub fn ignore_nil_reads(self, ignores_nil_reads: bool) -> Self {
        Self { ignores_nil_reads, ..self }
    }

    /// Sets the initial value of registers, written in EDN. The default is `nil`.
    ///
    /// # Errors
    /// If `edn` is not exactly one value, or the data type is not a register.
    pub fn initial(self, edn: &str) -> Result<Self, InvalidInitial> {
        if self.object != DataType::Register {
            return Err(InvalidInitial("only a register can have one".into()));
        }
        let form = Parser::new(edn.as_bytes()).only_form();
        let form = form.map_err(|error| InvalidInitial(error.to_string()))?;
        Ok(Self { initial: form.to_string(), ..self })
    }

    /// Reads a complete history from `source`.
    ///
    /// # Errors
    /// If reading fails, or the text does not follow the [format](self). The error has a line
    /// number.
    pub fn read(&self, source: impl BufRead) -> Result<Recording, Error> {
        let mut parser = Parser::new(source);
        let mut recorder = Recorder::new(self.object, self.initial.clone());
        while let Some((line, form)) = parser.next_event()? {
            let problem = |problem| Error::Line { line, problem };
            if let Some(event) = event::parse(&form, self).map_err(problem)? {
                recorder.add(line, event).map_err(problem)?;
            }
        }
        Ok(recorder.finish())
    }
}

#[cfg(test)]
mod tests;
