//! Shows the progress of a keyspace's change that goes through phases: in place on a terminal, and
//! otherwise as a few lines for a log.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use kvorum_cli::ProgressLine;

use crate::KVCTL;

/// Time between the progress lines of one phase in a log.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct PhaseReporter {
    line: ProgressLine,
    logged_phase: String,
    logged_at: Instant,
}

impl PhaseReporter {
    pub(super) fn new() -> Self {
        Self {
            line: ProgressLine::new(KVCTL, None),
            logged_phase: String::new(),
            logged_at: Instant::now(),
        }
    }

    pub(super) fn show(&mut self, phase: &str, text: impl FnOnce() -> String) {
        if io::stderr().is_terminal() {
            self.line.say(text);
        } else if phase != self.logged_phase || self.logged_at.elapsed() >= LOG_INTERVAL {
            KVCTL.complain(&text());
            phase.clone_into(&mut self.logged_phase);
            self.logged_at = Instant::now();
        }
    }

    pub(super) fn finish(self) {
        self.line.clear();
    }
}
