//! The totals of an import or export, while it runs and at its end.

use kvorum_bulk::Totals;
use kvorum_cli::internal::size;

/// The totals of the summary line.
#[derive(Debug)]
pub struct Summary {
    /// The number of entries.
    pub pairs: u64,
    /// The size of their keys and values.
    pub bytes: u64,
    /// The run time.
    pub seconds: f64,
}

impl Summary {
    /// Formats the summary: "60000 entries (13.5 MB) in 2.1 s".
    pub fn text(&self) -> String {
        let noun = if self.pairs == 1 { "entry" } else { "entries" };
        format!("{} {noun} ({}) in {:.1} s", self.pairs, size(self.bytes), self.seconds)
    }
}

/// What `--missing` adds to a summary line.
pub(super) fn existing_text(count: u64) -> String {
    if count == 0 { String::new() } else { format!("; {count} existed, and were kept") }
}

/// The text of the progress line.
pub fn progress_text(totals: Totals) -> String {
    format!("{} entries, {}", totals.records, size(totals.bytes))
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
