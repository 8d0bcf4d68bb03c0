//! The text of `kvctl clients`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_cli::internal::{Align, Cell, Table, size};
use kvorum_client::{ClientConnection, Clients, SlowCommand};

use super::figures::{ABSENT, age, byte_rate, escaped, gaps, latency, name, rate};

/// The table of the connections, and that of the slow commands.
pub fn text(clients: &Clients, unix_ms: u64) -> String {
    let mut table = Table::new([
        ("NODE", Align::Left),
        ("PORT", Align::Left),
        ("ADDRESS", Align::Left),
        ("USER", Align::Left),
        ("NAME", Align::Left),
        ("REQ/S", Align::Right),
        ("IN/S", Align::Right),
        ("OUT/S", Align::Right),
        ("UNREAD", Align::Right),
        ("WAITS FOR", Align::Left),
    ]);
    for connection in &clients.connections {
        let cells = [
            escaped(&connection.node),
            escaped(&connection.port),
            address(connection),
            name(Some(&connection.user)),
            name(connection.name.as_ref()),
            rate(connection.requests_per_second),
            byte_rate(connection.bytes_in_per_second),
            byte_rate(connection.bytes_out_per_second),
            size(connection.unread_bytes),
            wait(connection),
        ];
        table.row(cells.map(Cell::from));
    }
    format!("{}\n{}", table.render(false), slow_commands(&clients.slow_commands, unix_ms))
}

/// Notes on the nodes, names and connections that the tables leave out.
pub fn notes(clients: &Clients) -> Vec<String> {
    let has_hidden_names = clients.connections.iter().any(|connection| connection.name.is_none())
        || clients.slow_commands.iter().any(|slow| slow.name.is_none());
    let mut notes = gaps(&clients.members, has_hidden_names);
    let shown = clients.connections.iter().filter(|connection| connection.closed == 0).count();
    if clients.total > shown as u64 {
        notes.push(format!("note: showing {shown} of {} connections; see --limit", clients.total));
    }
    notes
}

fn address(connection: &ClientConnection) -> String {
    match (connection.closed, connection.address.as_str()) {
        (0, address) => escaped(address),
        (closed, "") => format!("other hosts ({closed} closed)"),
        (closed, host) => format!("{} ({closed} closed)", escaped(host)),
    }
}

fn wait(connection: &ClientConnection) -> String {
    let what = match &*connection.waits_for {
        "nothing" => return ABSENT.to_owned(),
        "reader" => return "the client to read".to_owned(),
        "element" => format!("an element of {}", name(connection.key.as_ref())),
        "cluster" if connection.command.is_empty() => "a reply".to_owned(),
        "cluster" => escaped(format!("{} on {}", connection.command, connection.keyspace)),
        other => escaped(other),
    };
    match connection.waited {
        Some(waited) => format!("{what} ({})", latency(waited)),
        None => what,
    }
}

/// One row for each command and connection, with the key of its longest run. The most recent is
/// first.
fn slow_commands(commands: &[SlowCommand], unix_ms: u64) -> String {
    if commands.is_empty() {
        return "no command has held a database up\n".to_owned();
    }
    let mut by_sender: BTreeMap<_, Vec<&SlowCommand>> = BTreeMap::new();
    for slow in commands {
        by_sender
            .entry((&slow.address, &slow.name, &slow.keyspace, &slow.command))
            .or_default()
            .push(slow);
    }
    let mut rows: Vec<_> = by_sender.into_values().collect();
    rows.sort_by_key(|runs| Reverse(runs[0].at_ms));

    let mut table = Table::new([
        ("SLOW COMMAND", Align::Left),
        ("HELD UP", Align::Left),
        ("TIMES", Align::Right),
        ("LONGEST", Align::Right),
        ("LAST", Align::Right),
        ("NODE", Align::Left),
        ("ADDRESS", Align::Left),
        ("USER", Align::Left),
        ("NAME", Align::Left),
        ("KEY", Align::Left),
    ]);
    for runs in rows {
        let Some(longest) = runs.iter().max_by_key(|slow| slow.duration) else { continue };
        let cells = [
            escaped(&longest.command),
            escaped(&longest.keyspace),
            runs.len().to_string(),
            latency(longest.duration),
            age(Duration::from_millis(unix_ms.saturating_sub(runs[0].at_ms))) + " ago",
            name(Some(&longest.node)),
            name(Some(&longest.address)),
            name(Some(&longest.user)),
            name(longest.name.as_ref()),
            name(longest.key.as_ref()),
        ];
        table.row(cells.map(Cell::from));
    }
    table.render(false)
}
