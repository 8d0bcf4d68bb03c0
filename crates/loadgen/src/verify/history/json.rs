//! The verdict on a history as JSON.

use kvorum_history::jsonl::Line;
use serde::Serialize;

use super::HistoryVerdict;

/// The verdict, as programs read it. The names are a contract.
#[derive(Serialize)]
struct Report<'a> {
    linearizable: bool,
    operations: usize,
    keys: usize,
    processes: usize,
    unknown: usize,
    failed: usize,
    /// How many keys have no explanation.
    stuck_keys: usize,
    /// How many could not be decided.
    undecided_keys: usize,
    /// The first key without one.
    stuck: Option<StuckReport<'a>>,
}

#[derive(Serialize)]
struct StuckReport<'a> {
    /// As JSON.
    key: &'a str,
    /// Nothing explains what ends on this line.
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
    /// As far as it was known by then.
    fn new(line: Line, end: usize) -> OperationReport {
        let Line { process, invoked, completed, asked, outcome } = line;
        let completed = completed.filter(|completed| *completed <= end);
        let outcome = if completed.is_some() { outcome } else { "unknown".into() };
        OperationReport { process, invoked, completed, asked, outcome }
    }
}

pub(super) fn json(verdict: &HistoryVerdict) -> String {
    let recording = &verdict.recording;
    let stuck = verdict.first.as_ref().map(|(key, stuck)| {
        let key = &recording.keys()[*key];
        let line = key.line(stuck.call).completed.expect("a stuck call has returned");
        let report = |call: &usize| OperationReport::new(key.line(*call), line);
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
    let mut json = serde_json::to_string_pretty(&report).expect("a report has no keys but strings");
    json.push('\n');
    json
}
