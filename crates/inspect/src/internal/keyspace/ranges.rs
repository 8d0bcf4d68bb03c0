//! The text of `kvctl keyspace ranges`, `split`, `merge` and `cancel`.

use kvorum_cli::internal::{Align, Cell, Table, quoted, size};
use kvorum_cli::one_line;
use kvorum_client::{KeyspaceRange, RangeListing, RangeMove, RangeStatus};

use crate::internal::wording::number_of_keys;

/// A row for each range, and then the moves in progress.
pub fn text(listing: &RangeListing) -> String {
    let mut text = table(&listing.ranges);
    for running in &listing.moves {
        text += &format!("{}\n", progress(Some(running)));
    }
    text
}

/// The progress of a move, which is `None` while it waits for another.
pub fn progress(running: Option<&RangeMove>) -> String {
    let Some(running) = running else {
        return "waiting for one of the journals, which has another move or does not respond"
            .into();
    };
    let keys = number_of_keys(running.keys);
    let mut text = format!("moving {}: {keys} ({}) copied", route(running), size(running.bytes));
    if let Some(obstacle) = &running.obstacle {
        text += &format!(", but {}", one_line(obstacle));
    }
    text
}

/// A line for each move that was cancelled.
pub fn cancelled(moves: &[RangeMove]) -> String {
    moves.iter().map(|ended| format!("cancelled the move of {}\n", route(ended))).collect()
}

fn route(RangeMove { range, target, .. }: &RangeMove) -> String {
    let [from, to] = bounds(range);
    format!("{from} to {to} from partition {} to {target}", range.partition)
}

fn bounds(range: &KeyspaceRange) -> [String; 2] {
    if range.is_hidden {
        return ["(hidden)"; 2].map(String::from);
    }
    let from = if range.from.is_empty() { "(start)".to_owned() } else { quoted(&range.from) };
    [from, range.to.as_deref().map_or_else(|| "(end)".to_owned(), quoted)]
}

fn table(ranges: &[RangeStatus]) -> String {
    let mut table = Table::new([
        ("FROM", Align::Left),
        ("TO", Align::Left),
        ("PARTITION", Align::Right),
        ("LEADER", Align::Left),
        ("KEYS", Align::Right),
        ("SIZE", Align::Right),
        ("CALLS/S", Align::Right),
        ("PINNED", Align::Left),
    ]);
    let or_dash = |text: Option<String>| Cell::from(text.unwrap_or_else(|| "-".to_owned()));
    for (index, status) in ranges.iter().enumerate() {
        let RangeStatus { range, leader, keys, bytes, calls_per_second, .. } = status;
        let is_pinned = index > 0 && !range.is_automatic;
        let [from, to] = bounds(range);
        table.row([
            Cell::from(from),
            Cell::from(to),
            Cell::from(range.partition),
            or_dash(leader.clone()),
            or_dash(keys.map(|keys| keys.to_string())),
            or_dash(bytes.map(size)),
            or_dash(calls_per_second.map(|calls| calls.to_string())),
            Cell::from(if is_pinned { "yes" } else { "no" }.to_owned()),
        ]);
    }
    table.render(false)
}
