//! `kvctl keyspace ranges`.

use kvorum_cli::Failure;
use kvorum_client::RangeStatus;
use serde::Serialize;

use crate::output::{Align, Cell, Table, print, print_json, quoted, size};
use crate::target::Target;

#[derive(Serialize)]
struct Listing {
    ranges: Vec<RangeStatus>,
}

pub(super) async fn run(target: &Target, name: &str) -> Result<(), Failure> {
    let ranges = target.client.admin().ranges(name).await;
    let ranges = ranges.map_err(|error| super::failure("list the ranges of", name, &error))?;
    if target.wants_json() { print_json(&Listing { ranges }) } else { print(table(&ranges)) }
}

fn table(ranges: &[RangeStatus]) -> String {
    let mut table = Table::new([
        ("FROM", Align::Left),
        ("TO", Align::Left),
        ("PARTITION", Align::Right),
        ("LEADER", Align::Left),
        ("KEYS", Align::Right),
        ("SIZE", Align::Right),
    ]);
    let or_dash = |text: Option<String>| Cell::from(text.unwrap_or_else(|| "-".to_owned()));
    for RangeStatus { range, leader, keys, bytes, .. } in ranges {
        let from = if range.from.is_empty() { "(start)".to_owned() } else { quoted(&range.from) };
        table.row([
            Cell::from(from),
            Cell::from(range.to.as_deref().map_or_else(|| "(end)".to_owned(), quoted)),
            Cell::from(range.partition),
            or_dash(leader.clone()),
            or_dash(keys.map(|keys| keys.to_string())),
            or_dash(bytes.map(size)),
        ]);
    }
    table.render(false)
}
