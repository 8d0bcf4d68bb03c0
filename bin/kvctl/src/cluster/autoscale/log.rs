//! The output of `autoscale`: one timestamped line, or one JSON object, per event.

use std::time::{Duration, UNIX_EPOCH};

use kvorum_cli::{Failure, one_line};
use serde::Serialize;

use crate::KVCTL;
use crate::output::{print, print_json, unix_ms};

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Action {
    Wait,
    Add,
    Decommission,
    Remove,
    Error,
}

#[derive(Debug, Serialize)]
struct Event<'a> {
    /// Milliseconds since the Unix epoch.
    at: u64,
    action: Action,
    node: Option<&'a str>,
    reason: &'a str,
    dry_run: bool,
}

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
        let at = unix_ms();
        if self.is_json {
            return print_json(&Event { at, action, node, reason, dry_run: self.dry_run });
        }
        let time = humantime::format_rfc3339_seconds(UNIX_EPOCH + Duration::from_millis(at));
        let node = node.unwrap_or_default();
        let what = match action {
            Action::Wait => "wait".to_owned(),
            Action::Add => "add a node".to_owned(),
            Action::Decommission => format!("decommission {node}"),
            Action::Remove => format!("stop {node}"),
            Action::Error => {
                KVCTL.complain(&format!("{time} {reason}"));
                return Ok(());
            }
        };
        print((one_line(&format!("{time} {what}: {reason}")) + "\n").as_bytes())
    }

    /// Reports a non-fatal failure.
    pub(super) fn failure(&mut self, node: Option<&str>, failure: Failure) -> Result<(), Failure> {
        match failure {
            Failure::Said(_, message) => self.event(Action::Error, node, &message),
            Failure::BrokenPipe => Err(failure),
        }
    }
}
