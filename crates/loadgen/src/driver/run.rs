//! A completed run: its results, its pass or fail verdict, and the files that remain to be written.

use std::fmt;

use super::measurement::Measurement;
use crate::Error;
use crate::report::file::ReportFile;
use crate::report::format::{counted, grouped, percent};
use crate::report::history_file::HistoryFile;
use crate::report::schema::Report;
use crate::report::{Condition, SavedReport, summary};
use crate::stats::share;
use crate::workload::Operation;

/// A completed run. `Display` gives the table of latencies, with notes.
#[must_use = "output files are incomplete until `finish` is called"]
pub struct Run {
    pub(super) report: Report,
    pub(super) measurement: Measurement,
    /// Set if this run was selected from several, and its report is yet to be written.
    pub(super) file: Option<ReportFile>,
    pub(super) history: Option<HistoryFile>,
}

impl Run {
    /// The name of the workload.
    pub fn workload(&self) -> &str {
        &self.report.workload
    }

    /// The report, as it would be read from its file.
    pub fn report(&self) -> SavedReport {
        SavedReport::of(&self.report, &self.measurement.intervals)
    }

    /// Checks that the run is meaningful and meets all `conditions`.
    ///
    /// # Errors
    /// [`Error::Failed`] if most operations failed, no read found a record, or a condition does
    /// not hold.
    pub fn check(&self, conditions: &[Condition]) -> Result<(), Error> {
        let is_read = |kind| {
            matches!(kind, Operation::Read | Operation::Modify | Operation::Transact)
                || self.report.workload == "newest"
        };
        let kinds = self.measurement.total.kinds().filter(|(kind, _)| is_read(*kind));
        let reads = kinds.map(|(_, latencies)| latencies.count()).sum();
        let Report { ops, errors, misses, .. } = self.report;
        verdict(ops, errors, misses, reads)?;

        let report = self.report();
        let unmet: Vec<String> = conditions
            .iter()
            .filter(|condition| !condition.holds(&report))
            .map(|condition| format!("{condition} does not hold: {}", condition.measured(&report)))
            .collect();
        if unmet.is_empty() { Ok(()) } else { Err(Error::Failed(unmet.join("; "))) }
    }

    /// Completes the report, the histogram log and the history. Blocks until they are written.
    ///
    /// # Errors
    /// A file cannot be written. The others are still completed.
    pub fn finish(&mut self) -> Result<(), Error> {
        let updated = self.measurement.complete(&self.report);
        let written = self.file.take().map_or(Ok(()), |mut file| {
            file.update(&self.measurement.intervals, &self.report).and_then(|()| file.finish())
        });
        let recorded = self.history.take().map_or(Ok(()), HistoryFile::finish);
        updated.and(written).and(recorded)
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&summary::text(&self.report, &self.measurement.total))
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("report", &self.report).finish_non_exhaustive()
    }
}

/// Fails a run whose results are meaningless. `ops` operations succeeded, of which `reads` were
/// reads.
fn verdict(ops: u64, errors: u64, misses: u64, reads: u64) -> Result<(), Error> {
    let message = if ops + errors == 0 {
        "nothing was measured: the run ended before any operation completed".into()
    } else if ops == 0 {
        let failed = counted(errors, "operation", "operations");
        format!("all {failed} failed; see kvctl status")
    } else if errors > ops {
        format!(
            "most operations failed: {} of {} ({}); see kvctl status",
            grouped(errors),
            grouped(ops + errors),
            percent(share(errors, ops + errors))
        )
    } else if reads > 0 && misses == reads {
        "no read found a record; load the records first with `kvbench load`".into()
    } else {
        return Ok(());
    };
    Err(Error::Failed(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_without_meaningful_results_fails() {
        for (ops, errors, misses, reads, expected) in [
            (0, 0, 0, 0, "nothing was measured"),
            (0, 7, 0, 0, "all 7 operations failed"),
            (10, 30, 0, 5, "most operations failed: 30 of 40 (75%)"),
            (10, 0, 5, 5, "no read found a record"),
        ] {
            let Err(Error::Failed(message)) = verdict(ops, errors, misses, reads) else {
                panic!("{expected}");
            };
            assert!(message.starts_with(expected), "{message}");
        }
        assert!(verdict(30, 30, 4, 5).is_ok());
        assert!(verdict(10, 0, 0, 0).is_ok(), "a write-only run passes");
    }
}
