//! The verdict on a history as JSON.

use kvorum_history::jsonl::Line;
use serde::Serialize;

use super::{HistoryVerdict, Seen};

/// The JSON verdict. Field names are a stable interface.
#[derive(Serialize)]
struct Report<'a> {
    linearizable: bool,
    operations: usize,
    keys: usize,
    processes: usize,
    unknown: usize,
    failed: usize,
    /// The number of keys that are not linearizable.
    stuck_keys: usize,
    /// The number of keys that were too concurrent to decide.
    undecided_keys: usize,
    /// The first key that is not linearizable.
    stuck: Option<StuckReport<'a>>,
}

#[derive(Serialize)]
struct StuckReport<'a> {
    /// The key, as JSON or EDN.
    key: &'a str,
    /// The line of the first completion that cannot be linearized.
    line: usize,
    is_shortest: bool,
    operation: OperationReport,
    prefix: Vec<OperationReport>,
    linearized: Vec<OperationReport>,
}

#[derive(Serialize)]
struct OperationReport {
    process: u64,
    invoked: usize,
    completed: Option<usize>,
    asked: String,
    outcome: String,
}

impl OperationReport {
    fn new(seen: Seen) -> OperationReport {
        let Line { process, invoked, completed, asked, outcome } = seen.line;
        let completed = completed.filter(|_| seen.has_returned);
        let outcome = if completed.is_some() { outcome } else { "unknown".into() };
        OperationReport { process, invoked, completed, asked, outcome }
    }
}

pub(super) fn json(verdict: &HistoryVerdict) -> String {
    let recording = &verdict.recording;
    let stuck = verdict.first.as_ref().map(|(key, stuck)| {
        let key = &recording.keys()[*key];
        let line = key.line(stuck.call).completed.expect("a stuck call has returned");
        let report = |call: &usize| OperationReport::new(Seen::new(key, stuck, *call));
        StuckReport {
            key: key.key(),
            line,
            is_shortest: stuck.is_shortest,
            operation: report(&stuck.call),
            prefix: stuck.prefix.iter().map(report).collect(),
            linearized: stuck.linearized.iter().map(report).collect(),
        }
    });
    let report = Report {
        linearizable: verdict.first.is_none(),
        operations: recording.operations(),
        keys: recording.keys().len(),
        processes: recording.processes(),
        unknown: recording.unknown(),
        failed: recording.failed(),
        stuck_keys: verdict.stuck,
        undecided_keys: verdict.undecided.len(),
        stuck,
    };
    let mut json = serde_json::to_string_pretty(&report).expect("a report has only string keys");
    json.push('\n');
    json
}
