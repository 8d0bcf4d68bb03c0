//! The progress line and final summary of imports and exports. Progress is shown only on a
//! terminal.

use std::io::Write;
use std::time::Instant;

use kvorum_bulk::Totals;
use kvorum_cli::{Failure, ProgressLine};
use kvorum_inspect::internal::transfer::summary::{Summary, progress_text};
use serde::Serialize;

use crate::KVCTL;
use crate::output::{print, print_json, seconds_since};

/// The progress line and start time of an import or export.
#[derive(Debug)]
pub(crate) struct Progress {
    line: ProgressLine,
    started: Instant,
}

impl Progress {
    /// `length` is the size of the input, if known.
    pub(crate) fn new(length: Option<u64>) -> Progress {
        let line = ProgressLine::new(KVCTL, length);
        Progress { line, started: Instant::now() }
    }

    /// Sets the amount of input read so far, in the unit of its length.
    pub(crate) fn read(&self, position: u64) {
        self.line.reached(position);
    }

    /// Updates the displayed totals on every 256th record.
    pub(crate) fn show(&self, totals: Totals) {
        if totals.records.is_multiple_of(256) {
            self.line.say(|| progress_text(totals));
        }
    }

    /// Replaces the displayed text.
    pub(crate) fn say(&self, text: impl FnOnce() -> String) {
        self.line.say(text);
    }

    /// Prints lines to standard error, above the progress bar.
    pub(crate) fn complain(&self, messages: impl IntoIterator<Item = String>) {
        for message in messages {
            self.line.complain(&message);
        }
    }

    /// Removes the progress bar.
    pub(crate) fn clear(&self) {
        self.line.clear();
    }

    pub(crate) fn summary(&self, totals: Totals) -> Summary {
        Summary { pairs: totals.records, bytes: totals.bytes, seconds: seconds_since(self.started) }
    }
}

/// Prints the summary to standard output. If that carries the data, prints it to standard error
/// instead, provided that is a terminal.
pub(crate) fn print_summary(
    text: &str,
    json: Option<&impl Serialize>,
    stdout_is_free: bool,
) -> Result<(), Failure> {
    match json {
        _ if !stdout_is_free => {
            if std::io::IsTerminal::is_terminal(&std::io::stderr()) {
                // There is nowhere to report a failure to write to standard error.
                let _ = writeln!(std::io::stderr(), "{text}");
            }
            Ok(())
        }
        Some(json) => print_json(json),
        None => print(format!("{text}\n").as_bytes()),
    }
}
