//! The progress of a long step, as text beside a bar and as an occasional line in a log.

use std::time::Duration;

use kvorum_backup::Progress;
use kvorum_cli::internal::{age, size};

use crate::internal::wording::number_of_keys;

/// Time until the first line in a log. Each later one takes a tenth of the run time, at least.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// Says how far an `activity`, such as "backing up", has come.
pub fn text(activity: &str, progress: Progress) -> String {
    let bytes = size(progress.bytes);
    match progress.keys {
        0 => format!("{activity}: {bytes}"),
        keys => format!("{activity}: {}, {bytes}", number_of_keys(keys)),
    }
}

/// Decides when a log gets a line of progress.
#[derive(Debug)]
pub struct LogSchedule {
    /// The run time at which the next line is due.
    next: Duration,
}

impl Default for LogSchedule {
    fn default() -> LogSchedule {
        LogSchedule { next: LOG_INTERVAL }
    }
}

impl LogSchedule {
    /// The percentage and the time remaining, if a line for the log is due.
    pub fn due(&mut self, done: f64, elapsed: Duration) -> Option<String> {
        if elapsed < self.next {
            return None;
        }
        self.next = elapsed + LOG_INTERVAL.max(elapsed / 10);
        let left = Duration::try_from_secs_f64(elapsed.as_secs_f64() * (1.0 - done) / done);
        let left_ms = left.ok().and_then(|left| u64::try_from(left.as_millis()).ok());
        let left = left_ms.map_or_default(|ms| format!(", about {} left", age(ms)));
        Some(format!("{:.0}% done{left}", done * 100.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_gets_few_lines_with_the_time_remaining() {
        let mut log = LogSchedule::default();
        let mut at = |done, seconds| log.due(done, Duration::from_secs(seconds));
        assert_eq!(at(0.0, 29), None);
        assert_eq!(at(0.0, 30).as_deref(), Some("0% done"));
        assert_eq!(at(0.2, 59), None);
        assert_eq!(at(0.25, 60).as_deref(), Some("25% done, about 3 min left"));
        assert!((61..86_400).filter_map(|seconds| at(0.5, seconds)).count() < 100);
    }
}
