//! The tables of `top`. Each shows its first `rows` rows, in the columns that fit `width`.

use std::cmp::Reverse;

use kvorum_cli::internal::{Align, Cell, Colour, Table, size, state_colour};
use kvorum_client::{BigKey, HotKey, KeyspaceStats, MemberStats};

use crate::internal::figures::{ABSENT, cut, escaped, latency, percent, rate};
use crate::internal::{big_keys, hot_keys};

type Figure = fn(&MemberStats) -> Option<Cell>;

const NODE_FIGURES: [(&str, Figure); 11] = [
    ("READS/S", |node| Some(rate(node.traffic.as_ref()?.reads).into())),
    ("WRITES/S", |node| Some(rate(node.traffic.as_ref()?.writes).into())),
    ("ERRORS/S", |node| Some(errors(node.traffic.as_ref()?.errors))),
    ("P99", |node| Some(latency(node.traffic.as_ref()?.latency?.p99).into())),
    ("CPU", |node| Some(percent(node.activity?.cpu_cores?).into())),
    ("MEMORY", |node| Some(size(node.gauges.as_ref()?.memory_bytes?).into())),
    ("DATA", |node| Some(size(node.gauges.as_ref()?.store_bytes).into())),
    ("DISK", |node| {
        let gauges = node.gauges.as_ref()?;
        let capacity = gauges.disk_bytes.filter(|bytes| *bytes > 0)?;
        Some(percent(gauges.disk_used_bytes? as f64 / capacity as f64).into())
    }),
    ("CONNS", |node| Some(node.gauges.as_ref()?.connections.into())),
    ("HINTS", |node| Some(node.gauges.as_ref()?.hints.into())),
    ("LEADS", |node| Some(node.gauges.as_ref()?.leads?.into())),
];
/// Columns to drop if the table is too wide, least useful first.
const OPTIONAL_NODE_COLUMNS: [&str; 11] = [
    "DATA", "CONNS", "MEMORY", "LEADS", "DISK", "HINTS", "CPU", "P99", "WRITES/S", "READS/S",
    "ERRORS/S",
];

/// If not all nodes fit, those that did not respond or have errors come first.
pub(super) fn nodes(members: &[MemberStats], rows: usize, width: usize) -> Table {
    let mut members: Vec<&MemberStats> = members.iter().collect();
    if rows < members.len() {
        let has_errors =
            |node: &MemberStats| node.traffic.as_ref().is_some_and(|it| it.errors > 0.0);
        members.sort_by_key(|node| (node.member.has_answered(), Reverse(has_errors(node))));
    }
    let figures = NODE_FIGURES.iter().map(|(name, _)| (*name, Align::Right));
    let columns = [("NODE", Align::Left), ("STATE", Align::Left)].into_iter().chain(figures);
    let mut table = Table::new(columns.collect::<Vec<_>>());
    for node in members.into_iter().take(rows) {
        let state = &node.member.state;
        let mut cells =
            vec![name(&node.member.name, width), Cell::coloured(state, state_colour(state))];
        cells.extend(NODE_FIGURES.iter().map(|(_, figure)| figure(node).unwrap_or(ABSENT.into())));
        table.row(cells);
    }
    table.fit(width, &OPTIONAL_NODE_COLUMNS);
    table
}

/// The busiest keyspaces come first.
pub(super) fn keyspaces(keyspaces: &[KeyspaceStats], rows: usize, width: usize) -> Table {
    let mut keyspaces: Vec<&KeyspaceStats> = keyspaces.iter().collect();
    keyspaces.sort_by(|a, b| (b.reads + b.writes).total_cmp(&(a.reads + a.writes)));
    let mut table = Table::new([
        ("KEYSPACE", Align::Left),
        ("READS/S", Align::Right),
        ("WRITES/S", Align::Right),
        ("ERRORS/S", Align::Right),
        ("DATA", Align::Right),
    ]);
    for keyspace in keyspaces.into_iter().take(rows) {
        table.row([
            name(&keyspace.name, width),
            Cell::from(rate(keyspace.reads)),
            Cell::from(rate(keyspace.writes)),
            errors(keyspace.errors),
            keyspace.bytes.map_or(ABSENT.into(), |bytes| size(bytes).into()),
        ]);
    }
    table.fit(width, &["DATA", "ERRORS/S", "WRITES/S", "READS/S"]);
    table
}

pub(super) fn hot_keys(keys: &[HotKey], rows: usize, width: usize) -> Table {
    let mut table = hot_keys::table(&keys[..rows], name_width(width));
    table.fit(width, &hot_keys::OPTIONAL_COLUMNS);
    table
}

pub(super) fn big_keys(keys: &[BigKey], rows: usize, width: usize) -> Table {
    let mut table = big_keys::table(&big_keys::most_notable(keys, rows), name_width(width));
    table.fit(width, &big_keys::OPTIONAL_COLUMNS);
    table
}

fn errors(per_second: f64) -> Cell {
    let text = rate(per_second);
    if per_second > 0.0 { Cell::coloured(&text, Colour::Red) } else { text.into() }
}

pub(super) fn name(name: &str, width: usize) -> Cell {
    cut(&escaped(name), name_width(width)).into()
}

/// One long name must not push all figures out of the window.
fn name_width(width: usize) -> usize {
    (width / 3).max(8)
}
