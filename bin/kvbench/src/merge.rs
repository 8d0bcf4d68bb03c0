//! `kvbench merge`: what several load testers measured at the same time, as one run. The histograms
//! are added up, so that percentiles are exact. The logs are read side by side in time order.

mod sum;

use std::fs::File;
use std::io::BufReader;
use std::path::Path;
use std::time::Duration;

use kvorum_cli::{Exit, Failure};

use crate::args::MergeArgs;
use crate::figure::Figure;
use crate::figures::{counted, per_second};
use crate::hdr_log::reader::{Entry, Reader};
use crate::report_file::ReportFile;
use crate::saved::Saved;
use crate::{KVBENCH, tell};
use sum::Sum;

/// Each log holds a file descriptor and a line.
const MOST_LOGS: usize = 500;

pub(crate) fn merge(args: &MergeArgs) -> Result<(), Failure> {
    if args.logs.len() > MOST_LOGS {
        return Err(Failure::new(Exit::Usage, format!("cannot merge more than {MOST_LOGS} logs")));
    }
    let file = args.report.as_deref().map(ReportFile::open).transpose()?;
    let mut logs = args.logs.iter().map(|log| Log::open(log)).collect::<Result<Vec<_>, _>>()?;
    let mut sum = Sum::new(logs.iter().map(|log| log.begin).min().unwrap_or_default());
    while let Some((_, log)) = logs
        .iter_mut()
        .filter_map(|log| Some((middle(log.next.as_ref()?), log)))
        .min_by_key(|(at, _)| *at)
    {
        log.advance(&mut sum)?;
    }
    let throughput = logs.iter().map(|log| per_second(log.ops, log.length)).sum();
    let longest = logs.iter().map(|log| log.length).max().unwrap_or_default();
    let (intervals, rest) = sum.finish(logs.len(), throughput, longest);
    let run: Saved = serde_json::from_value(rest.clone()).expect("what is written can be read");
    let mut text = format!("{} together\n", counted(logs.len() as u64, "run", "runs"));
    for figure in Figure::ALL {
        text += &format!("{:<10}  {:>13}\n", figure.name(), figure.show(figure.of(&run)));
    }
    tell(&text)?;
    let Some(mut file) = file else { return Ok(()) };
    intervals.chunks(4096).try_for_each(|intervals| file.update(intervals, &rest))?;
    file.finish()
}

/// An interval is counted in the second that contains its middle.
fn middle(entry: &Entry) -> Duration {
    entry.start + entry.length / 2
}

/// A log that is being read, and the totals of what was read so far.
struct Log<'a> {
    path: &'a Path,
    reader: Reader<BufReader<File>>,
    next: Option<Entry>,
    begin: Duration,
    length: Duration,
    ops: u64,
}

impl Log<'_> {
    fn open(path: &Path) -> Result<Log<'_>, Failure> {
        let file = File::open(path).map_err(|error| unreadable(path, &error.to_string()))?;
        let mut reader = Reader::new(BufReader::new(file));
        let first = reader.next_entry().map_err(|error| unreadable(path, &error))?;
        let first = first.ok_or_else(|| unreadable(path, "it has no intervals"))?;
        let begin = first.start;
        Ok(Log { path, reader, next: Some(first), begin, length: Duration::ZERO, ops: 0 })
    }

    /// Adds the next histogram to the sum.
    fn advance(&mut self, sum: &mut Sum) -> Result<(), Failure> {
        let Some(entry) = self.next.take() else { return Ok(()) };
        let kind = entry.tag.as_deref().unwrap_or("all");
        let added = entry.values().and_then(|values| sum.add(kind, middle(&entry), &values));
        self.ops += added
            .map_err(|error| unreadable(self.path, &format!("line {}: {error}", entry.line)))?;
        self.length = self.length.max((entry.start + entry.length).saturating_sub(self.begin));
        self.next = self.reader.next_entry().map_err(|error| unreadable(self.path, &error))?;
        if self.reader.is_cut() {
            let name = self.path.display();
            KVBENCH.complain(&format!("note: ignored the incomplete last line of {name}"));
        }
        Ok(())
    }
}

fn unreadable(path: &Path, error: &str) -> Failure {
    let name = path.display();
    let message = format!("cannot read {name}: {error}; name a log of `kvbench run --hdr-log`");
    Failure::new(Exit::Usage, message)
}
