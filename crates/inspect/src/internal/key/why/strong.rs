//! `kvctl why` for a key of a strong keyspace, whose records are ordered by ballot.

use kvorum_cli::internal::{Align, Cell, Table};
use kvorum_cli::one_line;
use kvorum_client::{Why, WhyVersion};

use super::{agreement, clock, heading, holds};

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
        let bytes = report.paged_bytes.get(&replica.name).or(version.map(|version| &version.bytes));
        let cell = |show: fn(&WhyVersion) -> String| Cell::from(version.map_or_default(show));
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
    format!("{}\n{}{}{agreements}", heading(report), table.render(false), verdict(report))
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
