//! The text of `kvctl disk`.

use std::fmt::Write;

use kvorum_cli::internal::{Align, Cell, Table, size};
use kvorum_client::{DiskParts, DiskUsage};

use super::figures::{ABSENT, age, byte_rate, escaped, gaps, signed};

/// A row for each node and for each of its keyspaces, and then what has grown and what will free
/// it.
pub fn text(usage: &DiskUsage) -> String {
    let mut table = Table::new([
        ("NODE", Align::Left),
        ("TOTAL", Align::Right),
        ("LIVE", Align::Right),
        ("GARBAGE", Align::Right),
        ("JOURNAL", Align::Right),
        ("LOG", Align::Right),
        ("HINTS", Align::Right),
        ("RESERVE", Align::Right),
        ("OTHER", Align::Right),
        ("ROOM", Align::Right),
        ("VALUE-TABLES", Align::Right),
        ("WRITE-AMP", Align::Right),
    ]);
    for disk in &usage.nodes {
        let mut cells = vec![escaped(&disk.node), size(disk.parts.total())];
        cells.extend(disk.parts.by_name().map(|(_, bytes)| size(bytes)));
        let room = disk.free_bytes.zip(disk.kept_free_bytes);
        cells.push(room.map_or(ABSENT.to_owned(), |(free, kept)| size(free.saturating_sub(kept))));
        cells.push(disk.value_table_bytes.map_or(ABSENT.to_owned(), size));
        cells.push(
            disk.write_amplification.map_or(ABSENT.to_owned(), |factor| format!("{factor:.1}")),
        );
        let columns = cells.len();
        table.row(cells.into_iter().map(Cell::from).collect::<Vec<_>>());

        for (name, parts) in disk.keyspaces.iter().filter(|(_, parts)| parts.total() > 0) {
            let DiskParts { live, garbage, journal, log, .. } = *parts;
            let mut cells = vec![format!("  {}", escaped(name))];
            cells.extend([parts.total(), live, garbage, journal, log].map(size));
            cells.resize(columns, String::new());
            table.row(cells.into_iter().map(Cell::from).collect::<Vec<_>>());
        }
    }

    let mut text = table.render(false);
    let Some(first) = usage.history.first() else { return text };
    text.push('\n');
    for ((part, bytes), (_, before)) in usage.total.by_name().zip(first.parts.by_name()) {
        if bytes > 0 {
            let change = signed(bytes as f64 - before as f64, byte_rate);
            let _ = writeln!(text, "{part}: {} ({change} in {})", size(bytes), age(first.age));
            if let Some(freed_by) = usage.freed_by.get(part) {
                let _ = writeln!(text, "  freed by {}", escaped(freed_by));
            }
        }
    }
    text
}

/// Notes on the nodes that the table leaves out.
pub fn notes(usage: &DiskUsage) -> Vec<String> {
    let mut notes = gaps(&usage.members, false);
    for member in usage.members.iter().filter(|member| member.has_answered()) {
        if !usage.nodes.iter().any(|disk| disk.node == member.name) {
            notes.push(format!("note: {} has not measured its directory yet", member.name));
        }
    }
    notes
}
