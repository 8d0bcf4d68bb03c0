//! The text of `kvctl cluster show` and `recover`.

use kvorum_cli::internal::{Align, Cell, Table};
use kvorum_client::ClusterState;

/// The cluster's metadata version and protocol, and a row for each member.
pub fn text(state: &ClusterState) -> String {
    let recovered = match state.recoveries {
        0 => String::new(),
        1 => ", recovered once".to_owned(),
        times => format!(", recovered {times} times"),
    };
    let ClusterState { cluster, version, protocol, answered_by, .. } = state;
    let head = if cluster.is_empty() {
        format!("{answered_by} belongs to no cluster yet\n")
    } else {
        format!(
            "cluster {cluster}, version {version}, protocol {protocol}{recovered}, as seen by \
             {answered_by}\n"
        )
    };
    let mut table = Table::new([
        ("NAME", Align::Left),
        ("STATE", Align::Left),
        ("VOTER", Align::Left),
        ("VERSION", Align::Right),
        ("PROTOCOL", Align::Right),
    ]);
    let number = |number: Option<String>| number.unwrap_or_else(|| "?".to_owned());
    for member in &state.members {
        table.row([
            Cell::from(&member.name),
            Cell::from(&member.state),
            Cell::from(if member.is_voter { "yes" } else { "no" }),
            Cell::from(number(member.version.map(|it| it.to_string()))),
            Cell::from(number(member.protocol.map(|it| it.to_string()))),
        ]);
    }
    let why = state.undecidable.iter();
    let why = why.map(|why| format!("keyspaces cannot be changed: {why}\n"));
    format!("{head}{}{}", table.render(false), why.collect::<String>())
}
