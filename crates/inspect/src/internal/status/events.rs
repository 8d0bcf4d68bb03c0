//! The table of `kvctl events`, and the lines of `kvctl status --watch`.

use kvorum_cli::internal::{Align, Cell, Table};
use kvorum_client::{ClusterEvent, MemberEvent};

use crate::internal::wording::date;

/// A row for each event that the node `seen_by` remembers, the oldest first.
pub fn table(events: &[ClusterEvent], seen_by: &str) -> String {
    let seen_by = kvorum_cli::one_line(seen_by);
    if events.is_empty() {
        return format!("{seen_by} has seen no event since it started\n");
    }
    let mut table = Table::new(["TIME", "KIND", "EVENT"].map(|column| (column, Align::Left)));
    for event in events {
        table.row([&date(event.at_ms), &event.kind, &event.message].map(Cell::from));
    }
    format!("events as seen by {seen_by}\n{}", table.render(false))
}

/// `12:00:01 n3 up -> suspect (seen by n1)`.
pub fn line(event: &MemberEvent) -> String {
    let MemberEvent { at_ms, name, kind, from, to, seen_by, .. } = event;
    let seconds = at_ms / 1000 % 86_400;
    let (hours, minutes, seconds) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
    let what = match (kind.as_str(), from, to) {
        ("present", _, Some(to)) => format!("is {to}"),
        (_, Some(from), Some(to)) => format!("{from} -> {to}"),
        _ => kind.clone(),
    };
    format!("{hours:02}:{minutes:02}:{seconds:02} {name} {what} (seen by {seen_by})")
}

#[cfg(test)]
mod tests;
