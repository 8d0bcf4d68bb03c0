//! When the logs of a merge ran: all of them at once, and any of them.

use std::ops::Range;
use std::time::Duration;

/// The periods of several logs, on the wall clock.
#[derive(Debug)]
pub(super) struct Coverage {
    /// The periods in which any log ran, in order, and with gaps between them.
    pub(super) periods: Vec<Range<Duration>>,
    /// How long all logs ran at once.
    pub(super) overlap: Duration,
}

impl Coverage {
    pub(super) fn new(mut logs: Vec<Range<Duration>>) -> Coverage {
        let last_start = logs.iter().map(|log| log.start).max().unwrap_or_default();
        let first_end = logs.iter().map(|log| log.end).min().unwrap_or_default();
        logs.sort_by_key(|log| log.start);
        let mut periods: Vec<Range<Duration>> = Vec::new();
        for log in logs {
            match periods.last_mut() {
                Some(last) if log.start <= last.end => last.end = last.end.max(log.end),
                _ => periods.push(log),
            }
        }
        Coverage { periods, overlap: first_end.saturating_sub(last_start) }
    }

    /// How long any log ran.
    pub(super) fn total(&self) -> Duration {
        self.periods.iter().map(|period| period.end - period.start).sum()
    }
}
