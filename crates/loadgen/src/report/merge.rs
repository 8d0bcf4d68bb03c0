//! Merges the logs of load generators that ran at the same time. Histograms are added, so
//! percentiles stay exact. The logs are read side by side in time order.
//!
//! The throughput is the sum of the logs' rates while all of them ran. Adding the rates of other
//! times would claim a load that the cluster never served.

mod coverage;
mod sum;

use std::collections::BTreeSet;
use std::fmt;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvorum_textfile::{Encoding, TextFile};
use serde_json::Value;

use crate::report::file::ReportFile;
use crate::report::format::{counted, paragraph};
use crate::report::hdr_log::reader::{Entry, Reader};
use crate::report::metric::Metric;
use crate::report::saved::SavedReport;
use crate::stats::per_second;
use coverage::Coverage;
use sum::{Second, Sum};

use crate::{Error, Observer};

/// Each log holds a file descriptor and a line.
const MAX_LOGS: usize = 500;
/// A note is added if all logs ran at once for less than this share of the time.
const GOOD_OVERLAP: f64 = 0.9;

/// Merges HdrHistogram interval logs. The file `report` is opened now and written by
/// [`Merged::finish`].
///
/// # Errors
/// There are more than 500 logs, one cannot be read or is given twice, or the report cannot be
/// created.
pub fn merge(
    logs: &[PathBuf],
    report: Option<&Path>,
    observer: &dyn Observer,
) -> Result<Merged, Error> {
    if logs.len() > MAX_LOGS {
        return Err(Error::Invalid(format!("cannot merge more than {MAX_LOGS} logs")));
    }
    check_distinct(logs)?;
    let file = report.map(ReportFile::open).transpose()?;
    let mut logs = logs.iter().map(|log| Log::open(log)).collect::<Result<Vec<_>, _>>()?;
    let mut sum = Sum::new(logs.iter().map(|log| log.begin).min().unwrap_or_default());
    let mut overlap = logs.iter().map(|log| log.begin).max().unwrap_or_default()..Duration::MAX;
    while let Some((at, log)) = logs
        .iter_mut()
        .filter_map(|log| Some((middle(log.next.as_ref()?), log)))
        .min_by_key(|(at, _)| *at)
    {
        log.advance(&mut sum, overlap.contains(&at), observer)?;
        if log.next.is_none() {
            overlap.end = overlap.end.min(log.end);
        }
    }
    let coverage = Coverage::new(logs.iter().map(|log| log.begin..log.end).collect());
    let (throughput, note) = throughput(&logs, &coverage);
    let (intervals, mut rest) = sum.finish(logs.len(), throughput, &coverage);
    rest["notes"] = Vec::from_iter(note).into();
    Ok(Merged { logs: logs.len(), intervals, rest, file })
}

fn check_distinct(logs: &[PathBuf]) -> Result<(), Error> {
    let mut seen = BTreeSet::new();
    for log in logs {
        // Opening the log reports a path that does not exist.
        if let Ok(path) = log.canonicalize()
            && !seen.insert(path)
        {
            let name = log.display();
            return Err(Error::Invalid(format!("{name} is given twice, which would double it")));
        }
    }
    Ok(())
}

/// The merged throughput, and a note if the logs did not run at the same time.
fn throughput(logs: &[Log<'_>], coverage: &Coverage) -> (f64, Option<String>) {
    const ADVICE: &str = "start the generators together with --start-at";
    let total = coverage.total();
    if logs.iter().any(|log| log.shared_time.is_zero()) {
        let note = format!(
            "the runs were never all active at once, so the throughput is the mean while any was; \
             {ADVICE}"
        );
        let ops = logs.iter().map(|log| log.ops).sum();
        return (per_second(ops, total), (logs.len() > 1).then_some(note));
    }
    let (overlap, total) = (coverage.overlap.as_secs_f64(), total.as_secs_f64());
    let note = (overlap < GOOD_OVERLAP * total).then(|| {
        format!(
            "all runs were active for only {overlap:.1} of {total:.1} s; the throughput is that \
             of this time, and the latencies are of the whole; {ADVICE}"
        )
    });
    (logs.iter().map(|log| per_second(log.shared_ops, log.shared_time)).sum(), note)
}

/// The sum of several logs. `Display` gives a table of its metrics.
#[derive(Debug)]
#[must_use = "the report is written by `finish`"]
pub struct Merged {
    logs: usize,
    intervals: Vec<Second>,
    rest: Value,
    file: Option<ReportFile>,
}

impl Merged {
    /// Writes the report, if one was requested.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn finish(self) -> Result<(), Error> {
        let Some(mut file) = self.file else { return Ok(()) };
        self.intervals.chunks(4096).try_for_each(|intervals| file.update(intervals, &self.rest))?;
        file.finish()
    }
}

impl fmt::Display for Merged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let run: SavedReport =
            serde_json::from_value(self.rest.clone()).expect("a merged report can be read back");
        writeln!(f, "{} merged", counted(self.logs as u64, "run", "runs"))?;
        for metric in Metric::ALL {
            writeln!(f, "{:<10}  {:>13}", metric.name(), metric.show(metric.of(&run)))?;
        }
        for note in &run.notes {
            f.write_str(&paragraph(&format!("note: {note}")))?;
        }
        Ok(())
    }
}

/// An interval is counted in the second that contains its middle.
fn middle(entry: &Entry) -> Duration {
    entry.start + entry.length / 2
}

/// A log that is being read, and its running totals.
struct Log<'a> {
    path: &'a Path,
    reader: Reader<BufReader<TextFile>>,
    next: Option<Entry>,
    begin: Duration,
    /// The end of the latest interval so far.
    end: Duration,
    ops: u64,
    /// The successes in the intervals during which all logs ran, and the length of those.
    shared_ops: u64,
    shared_time: Duration,
}

impl Log<'_> {
    fn open(path: &Path) -> Result<Log<'_>, Error> {
        let file = TextFile::open(path, Encoding::Detect)
            .map_err(|error| unreadable(path, &error.to_string()))?;
        let mut reader = Reader::new(BufReader::new(file));
        let first = reader.next_entry().map_err(|error| unreadable(path, &error))?;
        let first = first.ok_or_else(|| unreadable(path, "it has no intervals"))?;
        let begin = first.start;
        Ok(Log {
            path,
            reader,
            next: Some(first),
            begin,
            end: begin,
            ops: 0,
            shared_ops: 0,
            shared_time: Duration::ZERO,
        })
    }

    /// Adds the next histogram to the sum. It `is_shared` if all other logs ran at its time.
    fn advance(
        &mut self,
        sum: &mut Sum,
        is_shared: bool,
        observer: &dyn Observer,
    ) -> Result<(), Error> {
        let Some(entry) = self.next.take() else { return Ok(()) };
        let kind = entry.tag.as_deref().unwrap_or("all");
        let added = entry.values().and_then(|values| sum.add(kind, middle(&entry), &values));
        let ops = added
            .map_err(|error| unreadable(self.path, &format!("line {}: {error}", entry.line)))?;
        self.ops += ops;
        let end = self.end.max(entry.start + entry.length);
        // An interval without a length holds the operations that ended after the run.
        if is_shared && !entry.length.is_zero() {
            self.shared_ops += ops;
            // The other tags of the same interval add no time.
            self.shared_time += end - self.end;
        }
        self.end = end;
        self.next = self.reader.next_entry().map_err(|error| unreadable(self.path, &error))?;
        if self.reader.is_truncated() {
            let name = self.path.display();
            observer.warn(&format!("note: ignored the incomplete last line of {name}"));
        }
        Ok(())
    }
}

fn unreadable(path: &Path, error: &str) -> Error {
    let name = path.display();
    let message =
        format!("cannot read {name}: {error}; expected a log from `kvbench run --hdr-log`");
    Error::Invalid(message)
}

#[cfg(test)]
mod tests;
