//! Jepsen-style histories in JSON Lines: one event per line, in real-time order.
//!
//! This module parses the format into one history of [calls](crate::linearizability::Call) per key,
//! for [`linearizability`](crate::linearizability) to check. It reads from a [`BufRead`] and opens
//! no files.
//!
//! # The format
//!
//! ```json
//! {"process":3,"type":"invoke","f":"write","key":"k","value":7}
//! {"process":4,"type":"invoke","f":"read","key":"k"}
//! {"process":3,"type":"ok","f":"write"}
//! {"process":4,"type":"ok","f":"read","value":7}
//! ```
//!
//! - `process`: a non-negative integer. A process runs one operation at a time.
//! - `type`: `invoke`, or a completion: `ok`; `fail` (definitely had no effect); `info`
//!   (indeterminate). An operation without a completion is indeterminate too. If a process invokes
//!   another operation first, the earlier one stays indeterminate permanently.
//! - `f`: an operation of the [`Object`].
//!   - A *register* starts as `null`. It has `write` of a `value`, `read`, and `cas` of a `value`
//!     `[old, new]`. The `ok` of a `cas` has `"swapped": true`, or `false` if the register did not
//!     hold `old`.
//!   - A *set* starts empty. It has `add` of an element, and `read`, which returns an array of all
//!     elements in any order. An array with a duplicate is never a valid result.
//!   - A *string* starts as `""`. It has `write`, `append` and `read`.
//!   - A *counter* ([`read_counters`]) starts at 0. It has `incr`, whose `value` is the amount in
//!     `invoke` and the new count in `ok`, and `read`. All are 64-bit integers, but a read may
//!     return `null` for 0.
//! - `key`: a string or a number; `"1"` and `1` are different keys. Completions may omit it.
//! - `value`: the argument in `invoke`, or the result in the `ok` of a read. The `invoke` of a read
//!   may omit it or give `null`. Completions of other operations may omit or repeat it; `fail` and
//!   `info` may also give `null`. It is ignored in the `fail` or `info` of a read.
//! - Other fields and blank lines are ignored. `type` and `f` are case-insensitive.
//!
//! Line order is real-time order: an operation that completes on one line precedes any operation
//! invoked on a later line.
//!
//! # Equality of values
//!
//! Register values and set elements can be any JSON. They are compared as text, ignoring whitespace
//! between tokens and differences in string escaping. So `1`, `1.0` and `1e0` are distinct, as are
//! objects whose members are in a different order. Numbers of any size keep their digits and are
//! never rounded.

pub(crate) mod event;
mod recorder;
mod recording;
mod value;

use std::io::BufRead;

pub(crate) use recorder::Recorder;
pub use recording::{KeyHistory, Line, Recording};

/// The maximum line length, in bytes.
pub const LONGEST_LINE: usize = 16 * 1024 * 1024;

/// The data type of each key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object {
    /// A [`Register`](crate::model::Register) of JSON values.
    Register,
    /// A [`Set`](crate::model::Set) of JSON values.
    Set,
    /// A [`Text`](crate::model::Text).
    String,
}

/// An [`Object`] or a counter. `Object` is exhaustive, so it cannot grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DataType {
    Register,
    Set,
    String,
    Counter,
}

impl From<Object> for DataType {
    fn from(object: Object) -> Self {
        match object {
            Object::Register => Self::Register,
            Object::Set => Self::Set,
            Object::String => Self::String,
        }
    }
}

/// An error reading or parsing a history.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Reading from the source failed.
    #[error("cannot read line {line}: {source}")]
    Io {
        /// The line number, starting at 1.
        line: usize,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// A line is malformed.
    #[error("line {line}: {problem}")]
    Line {
        /// The line number, starting at 1.
        line: usize,
        /// A description of the problem and of the expected input.
        problem: String,
    },
}

/// Reads a complete history from `source`.
///
/// ```
/// use kvorum_history::jsonl::{Object, read};
///
/// let lines = r#"
///     {"process":0,"type":"invoke","f":"add","key":"k","value":1}
///     {"process":0,"type":"ok","f":"add"}
///     {"process":1,"type":"invoke","f":"read","key":"k"}
///     {"process":1,"type":"ok","f":"read","value":[]}
/// "#;
/// let recording = read(lines.as_bytes(), Object::Set).unwrap();
/// assert_eq!((recording.operations(), recording.keys().len()), (2, 1));
/// let found = recording.keys()[0].check().unwrap_err();
/// assert_eq!(recording.keys()[0].line(found.stuck().unwrap().call).completed, Some(5));
/// ```
///
/// # Errors
/// If reading fails, or a line does not follow the [format](self).
pub fn read(source: impl BufRead, object: Object) -> Result<Recording, Error> {
    read_as(source, object.into())
}

/// Like [`read`], for a history in which each key is a [`Counter`](crate::model::Counter).
///
/// # Errors
/// If reading fails, or a line does not follow the [format](self).
pub fn read_counters(source: impl BufRead) -> Result<Recording, Error> {
    read_as(source, DataType::Counter)
}

fn read_as(mut source: impl BufRead, object: DataType) -> Result<Recording, Error> {
    let mut recording = Recorder::new(object, "null".into());
    let mut line = Vec::new();
    for number in 1.. {
        line.clear();
        // Allow for the newline after a line of maximum length.
        let mut limited = std::io::Read::take(&mut source, LONGEST_LINE as u64 + 1);
        if limited
            .read_until(b'\n', &mut line)
            .map_err(|source| Error::Io { line: number, source })?
            == 0
        {
            break;
        }
        let problem = |problem| Error::Line { line: number, problem };
        if line.last() == Some(&b'\n') {
            line.pop();
        } else if line.len() > LONGEST_LINE {
            return Err(problem(format!("expected at most {LONGEST_LINE} bytes")));
        }
        let text =
            str::from_utf8(&line).map_err(|error| problem(format!("expected UTF-8: {error}")))?;
        if !text.trim().is_empty() {
            let event = event::parse(text, object).map_err(problem)?;
            recording.add(number, event).map_err(problem)?;
        }
    }
    Ok(recording.finish())
}

#[cfg(test)]
mod tests;
