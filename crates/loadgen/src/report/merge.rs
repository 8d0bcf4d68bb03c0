//! Merges the logs of load generators that ran at the same time. Histograms are added, so
//! percentiles stay exact. The logs are read side by side in time order.

mod sum;

use std::fmt;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvorum_textfile::{Encoding, TextFile};
use serde_json::Value;

use crate::report::file::ReportFile;
use crate::report::format::counted;
use crate::report::hdr_log::reader::{Entry, Reader};
use crate::report::metric::Metric;
use crate::report::saved::SavedReport;
use crate::stats::per_second;
use sum::{Second, Sum};

use crate::{Error, Observer};

/// Each log holds a file descriptor and a line.
const MAX_LOGS: usize = 500;

/// Merges HdrHistogram interval logs. The file `report` is opened now and written by
/// [`Merged::finish`].
///
/// # Errors
/// There are more than 500 logs, one cannot be read, or the report cannot be created.
pub fn merge(
    logs: &[PathBuf],
    report: Option<&Path>,
    observer: &dyn Observer,
) -> Result<Merged, Error> {
    if logs.len() > MAX_LOGS {
        return Err(Error::Invalid(format!("cannot merge more than {MAX_LOGS} logs")));
    }
    let file = report.map(ReportFile::open).transpose()?;
    let mut logs = logs.iter().map(|log| Log::open(log)).collect::<Result<Vec<_>, _>>()?;
    let mut sum = Sum::new(logs.iter().map(|log| log.begin).min().unwrap_or_default());
    while let Some((_, log)) = logs
        .iter_mut()
        .filter_map(|log| Some((middle(log.next.as_ref()?), log)))
        .min_by_key(|(at, _)| *at)
    {
        log.advance(&mut sum, observer)?;
    }
    let throughput = logs.iter().map(|log| per_second(log.ops, log.length)).sum();
    let longest = logs.iter().map(|log| log.length).max().unwrap_or_default();
    let (intervals, rest) = sum.finish(logs.len(), throughput, longest);
    Ok(Merged { logs: logs.len(), intervals, rest, file })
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
    length: Duration,
    ops: u64,
}

impl Log<'_> {
    fn open(path: &Path) -> Result<Log<'_>, Error> {
        let file = TextFile::open(path, Encoding::Detect)
            .map_err(|error| unreadable(path, &error.to_string()))?;
        let mut reader = Reader::new(BufReader::new(file));
        let first = reader.next_entry().map_err(|error| unreadable(path, &error))?;
        let first = first.ok_or_else(|| unreadable(path, "it has no intervals"))?;
        let begin = first.start;
        Ok(Log { path, reader, next: Some(first), begin, length: Duration::ZERO, ops: 0 })
    }

    /// Adds the next histogram to the sum.
    fn advance(&mut self, sum: &mut Sum, observer: &dyn Observer) -> Result<(), Error> {
        let Some(entry) = self.next.take() else { return Ok(()) };
        let kind = entry.tag.as_deref().unwrap_or("all");
        let added = entry.values().and_then(|values| sum.add(kind, middle(&entry), &values));
        self.ops += added
            .map_err(|error| unreadable(self.path, &format!("line {}: {error}", entry.line)))?;
        self.length = self.length.max((entry.start + entry.length).saturating_sub(self.begin));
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
