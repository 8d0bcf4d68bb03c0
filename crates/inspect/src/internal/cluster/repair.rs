//! The text of `kvctl repair`.

use std::time::Duration;

use kvorum_cli::internal::{Align, Cell, Table, age, exact_size, quoted, size};
use kvorum_cli::{Exit, Failure};
use kvorum_client::{NodeRepair, Repairs, SyncSummary, Unanswered};

use crate::internal::advice;

/// Formats the pending comparisons, and an estimate of the remaining time at the rate so far.
pub fn progress(nodes: &[NodeRepair], total: u64, elapsed: Duration) -> String {
    let sum = |of: fn(&NodeRepair) -> u64| nodes.iter().map(of).sum::<u64>();
    let (waiting, keys, bytes) =
        (sum(|node| node.waiting), sum(|node| node.keys), sum(|node| node.bytes));
    let left = match total.checked_sub(waiting) {
        Some(done) if done > 0 => {
            let left = elapsed.as_millis() as u64 * waiting / done;
            format!(", about {} left", age(left))
        }
        _ => String::new(),
    };
    format!("{waiting} of {total} to compare{left}; {keys} keys fetched, {} read", size(bytes))
}

/// A row for each node.
pub fn text(nodes: &[NodeRepair]) -> String {
    if nodes.is_empty() {
        return String::new();
    }
    let mut table = Table::new([
        ("NODE", Align::Left),
        ("IN SYNC", Align::Right),
        ("FOR", Align::Right),
        ("TO COMPARE", Align::Right),
        ("KEYS FETCHED", Align::Right),
        ("READ", Align::Right),
        ("RATE", Align::Right),
    ]);
    for node in nodes {
        let SyncSummary { in_sync, partitions, in_sync_for, .. } = node.sync_summary();
        let shortest = in_sync_for.map_or_else(|| "-".to_owned(), |it| age(it.as_millis() as u64));
        let waiting = if node.counted { node.waiting.to_string() } else { "all".to_owned() };
        table.row([
            Cell::from(&node.name),
            format!("{in_sync} of {partitions}").into(),
            shortest.into(),
            waiting.into(),
            node.keys.into(),
            size(node.bytes).into(),
            rate_text(node.bytes_per_second).into(),
        ]);
    }
    table.render(false)
}

/// Formats the note for an unresponsive member.
pub fn unresponsive_note(member: &Unanswered) -> String {
    let Unanswered { name, state, error } = member;
    format!("note: {}, which is {state}, did not respond: {error}", quoted(name.as_bytes()))
}

/// Fails if a member that is up has not responded, or if replicas differ after a finished repair.
pub fn failure(report: &Repairs, is_finished: bool) -> Option<Failure> {
    let up = report.unanswered.iter().filter(|member| member.is_live());
    let names: Vec<String> = up.map(|member| quoted(member.name.as_bytes())).collect();
    if !names.is_empty() {
        let advice = advice::for_unanswered(&report.unanswered);
        let message = format!("{} did not respond; {advice}", names.join(", "));
        return Some(Failure::new(Exit::Unavailable, message));
    }
    let differs = |node: &&NodeRepair| {
        let summary = node.sync_summary();
        summary.in_sync < summary.partitions
    };
    let differing: Vec<&str> =
        report.nodes.iter().filter(differs).map(|node| &*node.name).collect();
    let message = || {
        format!(
            "some replicas of {} differ, or could not be compared: they are being written to, or a \
             node is down",
            differing.join(", ")
        )
    };
    (is_finished && !differing.is_empty()).then(|| Failure::new(Exit::Nothing, message()))
}

fn rate_text(bytes_per_second: u64) -> String {
    match bytes_per_second {
        0 => "auto".to_owned(),
        bytes => format!("{}/s", exact_size(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::Agreement;

    use super::*;

    fn node(name: &str, in_step: &[Option<u64>]) -> NodeRepair {
        let agreement = |(at, seconds): (usize, &Option<u64>)| Agreement {
            partition: at as u32 / 2,
            node: format!("other{}", at % 2),
            in_step_for: seconds.map(Duration::from_secs),
            compared_ago: Some(Duration::from_secs(1)),
        };
        NodeRepair {
            name: name.into(),
            counted: true,
            waiting: 0,
            compared: 7,
            keys: 12,
            bytes: 34_000_000,
            bytes_per_second: 64 << 20,
            transfer_bytes_per_second: 0,
            tree_bytes: 1000,
            agreements: in_step.iter().enumerate().map(agreement).collect(),
        }
    }

    #[test]
    fn a_partition_is_in_sync_only_if_all_replicas_agree() {
        let nodes = [
            node("n1", &[Some(50), Some(7), Some(90), Some(80)]),
            node("n2", &[Some(50), None, Some(90), Some(80)]),
        ];
        let expected = concat!(
            "NODE  IN SYNC     FOR  TO COMPARE  KEYS FETCHED     READ     RATE\n",
            "n1     2 of 2   7.0 s           0            12  34.0 MB  64MiB/s\n",
            "n2     1 of 2  80.0 s           0            12  34.0 MB  64MiB/s\n",
        );
        assert_eq!(text(&nodes), expected);
        let report = |nodes: &[NodeRepair]| Repairs { nodes: nodes.to_vec(), unanswered: vec![] };
        assert!(failure(&report(&nodes[..1]), true).is_none());
        assert!(failure(&report(&nodes), true).is_some());
        assert!(failure(&report(&nodes), false).is_none());
    }

    #[test]
    fn remaining_time_is_extrapolated_from_progress() {
        let mut node = node("n1", &[]);
        node.waiting = 30;
        let line = progress(&[node], 40, Duration::from_secs(10));
        assert_eq!(line, "30 of 40 to compare, about 30.0 s left; 12 keys fetched, 34.0 MB read");
    }
}
