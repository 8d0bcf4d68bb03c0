//! Results on standard output, and progress and warnings on standard error.

use std::fmt::Display;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kvorum_cli::{Failure, ProgressLine};
use kvorum_loadgen::Observer;

use crate::{Error, KVBENCH};

/// Prints a result. A closed pipe is ignored, so that the exit code still reflects the result.
pub(crate) fn print(result: impl Display) -> Result<(), Error> {
    match kvorum_cli::print(result.to_string()) {
        Err(Failure::BrokenPipe) => Ok(()),
        printed => Ok(printed?),
    }
}

/// Shows a progress line while a phase runs, and warnings above it.
#[derive(Default)]
pub(crate) struct Progress(Mutex<Option<ProgressLine>>);

impl Progress {
    fn line(&self) -> MutexGuard<'_, Option<ProgressLine>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Observer for Progress {
    fn warn(&self, message: &str) {
        match &*self.line() {
            Some(line) => line.complain(message),
            None => KVBENCH.complain(message),
        }
    }

    fn start(&self, total: Option<u64>) {
        *self.line() = Some(ProgressLine::new(KVBENCH, total));
    }

    fn advance(&self, done: u64) {
        if let Some(line) = &*self.line() {
            line.reached(done);
        }
    }

    fn status(&self, text: &str) {
        if let Some(line) = &*self.line() {
            line.say(|| text.to_owned());
        }
    }

    fn finish(&self) {
        if let Some(line) = self.line().take() {
            line.clear();
        }
    }
}
