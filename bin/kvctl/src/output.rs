//! Printing shared by the commands. The texts are in `kvorum_inspect::internal`.

pub(crate) mod ask;
pub(crate) mod failure;
pub(crate) mod private;
pub(crate) mod terminal;

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use kvorum_cli::Failure;
use kvorum_client::{Replicas, Written, json};
use kvorum_inspect::internal::data::write::{Write, fallback_note, summary};
use serde::Serialize;

pub(crate) use kvorum_cli::internal::{quoted, size, supports_colour};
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

/// The time since `started`, to the millisecond.
pub(crate) fn seconds_since(started: Instant) -> f64 {
    started.elapsed().as_millis() as f64 / 1000.0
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
    let line = summary(write, key, &written.replicas);
    print(target.with_keyspace(&line) + "\n")?;
    note_fallback(&written.replicas);
    Ok(())
}

/// Prints a note if a fallback node responded, so that R + W > N does not apply.
pub(crate) fn note_fallback(replicas: &Replicas) {
    fallback_note(replicas).into_iter().for_each(|note| KVCTL.complain(note));
}
