//! Formatting shared by the commands: keys, sizes, durations, tables and JSON.

pub(crate) mod advice;
pub(crate) mod ask;
pub(crate) mod private;
pub(crate) mod terminal;

use std::time::{SystemTime, UNIX_EPOCH};

use kvorum_cli::{Failure, one_line};
use kvorum_client::{Replicas, Written, json};
use serde::Serialize;

pub(crate) use kvorum_cli::internal::{Align, Cell, Table, quoted, size, supports_colour};
pub(crate) use kvorum_cli::internal::{age, wrapped};
pub(crate) use kvorum_cli::print;

use crate::KVCTL;
use crate::output::terminal::print_json_text;
use crate::target::Target;

/// Prints a JSON value on one line.
pub(crate) fn print_json(value: &impl Serialize) -> Result<(), Failure> {
    let mut line = serde_json::to_string(value)
        .map_err(|error| Failure::other(format!("cannot write the result as JSON: {error}")))?;
    line.push('\n');
    print_json_text(&line)
}

/// The wall clock, in milliseconds since the Unix epoch.
pub(crate) fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// An actor id, in the same form as in JSON.
pub(crate) fn actor(actor: u64) -> String {
    format!("{actor:016x}")
}

/// The kind of a completed write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Write {
    Stored,
    Deleted {
        /// Whether the key existed, if known.
        existed: Option<bool>,
        /// Whether several keys were deleted, so that the output must name the key.
        are_several: bool,
    },
}

/// Prints the result of a write.
pub(crate) fn print_written(
    target: &Target,
    write: Write,
    key: &[u8],
    written: &Written,
) -> Result<(), Failure> {
    if target.wants_json() {
        return match write {
            Write::Stored => print_json(&json::put(key, written)),
            Write::Deleted { existed, .. } => print_json(&json::delete(key, written, existed)),
        };
    }
    let Replicas { wanted, answered, sloppy, .. } = written.replicas;
    let done = match write {
        Write::Stored => "stored".to_owned(),
        Write::Deleted { existed: Some(false), .. } => format!("{} did not exist", quoted(key)),
        Write::Deleted { are_several: true, .. } => format!("deleted {}", quoted(key)),
        Write::Deleted { .. } => "deleted".to_owned(),
    };
    let fallback = if sloppy { ", including a fallback node" } else { "" };
    let noun = if answered == 1 { "replica" } else { "replicas" };
    let line = format!("{} ({answered} {noun}{fallback}, {wanted} required)", one_line(&done));
    print(target.with_keyspace(&line) + "\n")?;
    note_fallback(&written.replicas);
    Ok(())
}

/// Prints a note if a fallback node responded, so that R + W > N does not apply.
pub(crate) fn note_fallback(replicas: &Replicas) {
    fallback_note(replicas).into_iter().for_each(|note| KVCTL.complain(note));
}

fn fallback_note(replicas: &Replicas) -> Option<&'static str> {
    replicas.sloppy.then_some("note: a fallback node responded for an unavailable replica")
}

/// Changes the message of a failure, and keeps its exit code.
pub(crate) fn amended(failure: Failure, amend: impl FnOnce(String) -> String) -> Failure {
    match failure {
        Failure::Said(exit, message) => Failure::Said(exit, amend(message)),
        Failure::BrokenPipe => failure,
    }
}

/// Formats a count of keys: `1 key`, `2 keys`.
pub(crate) fn number_of_keys(count: u64) -> String {
    format!("{count} {}", if count == 1 { "key" } else { "keys" })
}

#[cfg(test)]
mod tests;
