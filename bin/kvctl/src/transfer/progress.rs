//! The progress line and final summary of imports and exports. Progress is shown only on a
//! terminal.

use std::io::Write;
use std::time::Instant;

use kvorum_bulk::Totals;
use kvorum_cli::{Failure, ProgressLine};
use serde::Serialize;

use crate::KVCTL;
use crate::output::{print, print_json, size};

/// The progress line and start time of an import or export.
#[derive(Debug)]
pub(crate) struct Progress {
    line: ProgressLine,
    started: Instant,
}

/// The totals of the summary line.
#[derive(Debug)]
pub(crate) struct Summary {
    pub(crate) pairs: u64,
    pub(crate) bytes: u64,
    pub(crate) seconds: f64,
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
            self.line.say(|| format!("{} entries, {}", totals.records, size(totals.bytes)));
        }
    }

    /// Prints a line to standard error, above the progress bar.
    pub(crate) fn complain(&self, message: &str) {
        self.line.complain(message);
    }

    /// Removes the progress bar.
    pub(crate) fn clear(&self) {
        self.line.clear();
    }

    pub(crate) fn summary(&self, totals: Totals) -> Summary {
        let milliseconds = self.started.elapsed().as_millis() as f64;
        Summary { pairs: totals.records, bytes: totals.bytes, seconds: milliseconds / 1000.0 }
    }
}

impl Summary {
    /// Formats the summary: "60000 entries (13.5 MB) in 2.1 s".
    pub(crate) fn text(&self) -> String {
        let noun = if self.pairs == 1 { "entry" } else { "entries" };
        format!("{} {noun} ({}) in {:.1} s", self.pairs, size(self.bytes), self.seconds)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_is_one_line() {
        let summary = Summary { pairs: 60_000, bytes: 13_465_385, seconds: 2.06 };
        assert_eq!(summary.text(), "60000 entries (13.5 MB) in 2.1 s");
        let one = Summary { pairs: 1, bytes: 2, seconds: 0.0 };
        assert_eq!(one.text(), "1 entry (2 B) in 0.0 s");
    }
}
