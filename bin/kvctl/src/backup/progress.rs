//! The progress of a long step: a bar on a terminal, and an occasional line in a log.

use std::io::{self, IsTerminal};
use std::time::Instant;

use kvorum_backup::Progress;
use kvorum_cli::ProgressLine;
use kvorum_inspect::internal::backup::progress::{LogSchedule, text};

use crate::KVCTL;

const BAR_STEPS: u32 = 10_000;

/// Shows the progress of one step on standard error, until it is dropped.
#[derive(Debug)]
pub(super) struct Meter {
    /// What is being done, such as "backing up".
    activity: &'static str,
    line: ProgressLine,
    started: Instant,
    /// `None` on a terminal.
    log: Option<LogSchedule>,
}

impl Meter {
    pub(super) fn new(activity: &'static str) -> Meter {
        Meter {
            activity,
            line: ProgressLine::new(KVCTL, Some(BAR_STEPS.into())),
            started: Instant::now(),
            log: (!io::stderr().is_terminal()).then(LogSchedule::default),
        }
    }

    pub(super) fn show(&mut self, progress: Progress) {
        self.line.reached((progress.done * f64::from(BAR_STEPS)) as u64);
        self.line.say(|| text(self.activity, progress));
        if let Some(log) = &mut self.log
            && let Some(state) = log.due(progress.done, self.started.elapsed())
        {
            KVCTL.complain(&format!("{}, {state}", text(self.activity, progress)));
        }
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.line.clear();
    }
}
