//! The progress of a long step: a bar on a terminal, and an occasional line in a log.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use kvorum_backup::Progress;
use kvorum_cli::ProgressLine;

use crate::KVCTL;
use crate::output::{age, number_of_keys, size};

const BAR_STEPS: u32 = 10_000;
/// Time until the first line in a log. Each later one takes a tenth of the run time, at least.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Shows the progress of one step on standard error, until it is dropped.
#[derive(Debug)]
pub(super) struct Meter {
    /// What is being done, such as "backing up".
    activity: &'static str,
    line: ProgressLine,
    started: Instant,
    /// The run time at which the next line is due; `None` on a terminal.
    next_log: Option<Duration>,
}

impl Meter {
    pub(super) fn new(activity: &'static str) -> Meter {
        Meter {
            activity,
            line: ProgressLine::new(KVCTL, Some(BAR_STEPS.into())),
            started: Instant::now(),
            next_log: (!io::stderr().is_terminal()).then_some(LOG_INTERVAL),
        }
    }

    pub(super) fn show(&mut self, progress: Progress) {
        let Progress { done, keys, bytes, .. } = progress;
        let amount = || match keys {
            0 => size(bytes),
            _ => format!("{}, {}", number_of_keys(keys), size(bytes)),
        };
        self.line.reached((done * f64::from(BAR_STEPS)) as u64);
        self.line.say(|| format!("{}: {}", self.activity, amount()));
        if let Some(state) = self.due(done, self.started.elapsed()) {
            KVCTL.complain(&format!("{}: {}, {state}", self.activity, amount()));
        }
    }

    /// The percentage and the time remaining, if a line for the log is due.
    fn due(&mut self, done: f64, elapsed: Duration) -> Option<String> {
        let next = self.next_log.as_mut().filter(|next| elapsed >= **next)?;
        *next = elapsed + LOG_INTERVAL.max(elapsed / 10);
        let left = Duration::try_from_secs_f64(elapsed.as_secs_f64() * (1.0 - done) / done);
        let left_ms = left.ok().and_then(|left| u64::try_from(left.as_millis()).ok());
        let left = left_ms.map(|ms| format!(", about {} left", age(ms))).unwrap_or_default();
        Some(format!("{:.0}% done{left}", done * 100.0))
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.line.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_gets_few_lines_with_the_time_remaining() {
        let mut meter = Meter::new("backing up");
        meter.next_log = Some(LOG_INTERVAL);
        let mut at = |done, seconds| meter.due(done, Duration::from_secs(seconds));
        assert_eq!(at(0.0, 29), None);
        assert_eq!(at(0.0, 30).as_deref(), Some("0% done"));
        assert_eq!(at(0.2, 59), None);
        assert_eq!(at(0.25, 60).as_deref(), Some("25% done, about 3 min left"));
        assert!((61..86_400).filter_map(|seconds| at(0.5, seconds)).count() < 100);
    }
}
