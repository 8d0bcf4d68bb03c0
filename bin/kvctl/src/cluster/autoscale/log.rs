//! The output of `autoscale`: one timestamped line, or one JSON object, per event.

use kvorum_cli::{Failure, one_line};
use kvorum_inspect::internal::cluster::autoscale::{Action, Event, line};

use crate::KVCTL;
use crate::output::{print, print_json, unix_ms};

#[derive(Debug)]
pub(super) struct Log {
    is_json: bool,
    dry_run: bool,
    /// The previous reason, with its numbers removed.
    previous: String,
}

impl Log {
    pub(super) fn new(is_json: bool, dry_run: bool) -> Self {
        Self { is_json, dry_run, previous: String::new() }
    }

    /// Prints an event, unless it repeats the previous wait or error apart from its numbers.
    pub(super) fn event(
        &mut self,
        action: Action,
        node: Option<&str>,
        reason: &str,
    ) -> Result<(), Failure> {
        let words = reason.split(' ').filter(|it| !it.starts_with(|c: char| c.is_ascii_digit()));
        let previous = std::mem::replace(&mut self.previous, words.collect());
        if previous == self.previous && matches!(action, Action::Wait | Action::Error) {
            return Ok(());
        }
        let event = Event { at: unix_ms(), action, node, reason, dry_run: self.dry_run };
        if self.is_json {
            return print_json(&event);
        }
        if action == Action::Error {
            KVCTL.complain(&line(&event));
            return Ok(());
        }
        print(one_line(&line(&event)) + "\n")
    }

    /// Reports a non-fatal failure.
    pub(super) fn failure(&mut self, node: Option<&str>, failure: Failure) -> Result<(), Failure> {
        match failure {
            Failure::Said(_, message) => self.event(Action::Error, node, &message),
            Failure::BrokenPipe => Err(failure),
        }
    }
}
