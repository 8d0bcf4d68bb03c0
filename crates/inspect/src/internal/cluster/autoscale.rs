//! The events of `kvctl autoscale`, in text and in JSON.

use serde::Serialize;

use crate::internal::wording::date;

/// What the autoscaler does.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// It changes nothing for now.
    Wait,
    /// It starts a node.
    Add,
    /// It lets a node hand off its data.
    Decommission,
    /// It stops a decommissioned node.
    Remove,
    /// A request or a command has failed.
    Error,
}

/// An entry of the autoscaler's log. It serialises as `-o json` prints it.
#[derive(Debug, Serialize)]
pub struct Event<'a> {
    /// Milliseconds since the Unix epoch.
    pub at: u64,
    /// What is done.
    pub action: Action,
    /// The node that the action concerns.
    pub node: Option<&'a str>,
    /// Why it is done, or what has failed.
    pub reason: &'a str,
    /// Whether the action is only reported.
    pub dry_run: bool,
}

/// The time, the action and its reason. Control characters are not escaped yet.
pub fn line(event: &Event<'_>) -> String {
    let time = date(event.at);
    let node = event.node.unwrap_or_default();
    let reason = event.reason;
    let what = match event.action {
        Action::Wait => "wait".to_owned(),
        Action::Add => "add a node".to_owned(),
        Action::Decommission => format!("decommission {node}"),
        Action::Remove => format!("stop {node}"),
        Action::Error => return format!("{time} {reason}"),
    };
    format!("{time} {what}: {reason}")
}
