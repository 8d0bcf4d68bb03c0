//! `kvctl why` for a key of a strong keyspace, whose records are ordered by ballot.

use kvorum_cli::internal::{Align, Cell, Table};
use kvorum_cli::one_line;
use kvorum_client::{Why, WhyVersion};

use super::{agreement, clock, heading, holds};

/// The removal of a key whose delete the journal no longer has.
const UNKNOWN: &str = "unknown";

pub(super) fn text(report: &Why, unix_ms: u64) -> String {
    let mut table = Table::new([
        ("REPLICA", Align::Left),
        ("CONTENT", Align::Left),
        ("BYTES", Align::Right),
        ("VERSION", Align::Left),
        ("AT (UTC)", Align::Left),
        ("BALLOT", Align::Left),
    ]);
    for replica in &report.replicas {
        let version = replica.versions.first();
        let mut content = match (&replica.error, version) {
            (Some(error), _) => format!("no response: {error}"),
            (None, Some(version)) => match report.value_types.get(&replica.name) {
                Some(value_type) => format!("{} ({value_type})", holds(version, unix_ms)),
                None => holds(version, unix_ms),
            },
            (None, None) => "nothing".to_owned(),
        };
        if let Some(length) = report.lengths.get(&replica.name) {
            content = format!("{content}, length {length}");
        }
        let removal = report.removals.get(&replica.name).map(String::as_str);
        if let Some(cause) = removal.filter(|removal| !["deleted", UNKNOWN].contains(removal)) {
            content = format!("{content}, {}", one_line(cause));
        }
        let bytes = report.paged_bytes.get(&replica.name).or(version.map(|version| &version.bytes));
        // A time that is only a bound would send the operator to the wrong lines of the audit log.
        let cell = |show: fn(&WhyVersion) -> String| match removal {
            Some(UNKNOWN) => Cell::from(UNKNOWN),
            _ => Cell::from(version.map_or_default(show)),
        };
        let ballot = report.ballots.get(&replica.name);
        table.row([
            Cell::from(&replica.name),
            Cell::from(content),
            Cell::from(bytes.map_or_default(ToString::to_string)),
            cell(|it| it.timestamp.0.to_string()),
            cell(|it| clock(it.timestamp)),
            Cell::from(ballot.map_or_default(ToString::to_string)),
        ]);
    }
    let agreements: String = report.agreements.iter().map(agreement).collect();
    let notes = verdict(report) + &latest_delete(report);
    format!("{}\n{}{notes}{agreements}", heading(report), table.render(false))
}

/// Says by when the key was deleted, if no replica shows the exact time.
fn latest_delete(report: &Why) -> String {
    if report.removals.values().any(|removal| removal != UNKNOWN) {
        return String::new();
    }
    let bounded = report.replicas.iter().filter(|it| report.removals.contains_key(&it.name));
    let times = bounded.flat_map(|replica| &replica.versions).map(|version| version.timestamp);
    times.max_by_key(|time| time.0).map_or_default(|time| {
        format!("deleted no later than {} UTC; the journal cannot tell when\n", clock(time))
    })
}

/// Says which replicas have the record with the highest ballot.
fn verdict(report: &Why) -> String {
    let Some(newest) = report.ballots.values().max() else { return String::new() };
    let holders = report.ballots.iter().filter(|(_, ballot)| *ballot == newest);
    let holders: Vec<&str> = holders.map(|(name, _)| name.as_str()).collect();
    let standing = if holders.len() * 2 > report.replicas.len() {
        "a majority"
    } else {
        "no majority; the leader settles the key before a read returns it"
    };
    format!("the newest record is on {}: {standing}\n", one_line(&holders.join(", ")))
}
