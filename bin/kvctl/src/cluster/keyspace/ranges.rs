//! `kvctl keyspace ranges`, `split` and `merge`.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use kvorum_cli::{Exit, Failure, ProgressLine};
use kvorum_client::{KeyspaceRange, RangeListing, RangeMove, RangeStatus};

use super::args::BoundaryArgs;
use crate::KVCTL;
use crate::args::bytes;
use crate::output::{Align, Cell, Table, number_of_keys, print, print_json, quoted, size};
use crate::target::Target;

/// Time between the progress lines in a log.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run(target: &Target, name: &str) -> Result<(), Failure> {
    let listing = list(target, name).await?;
    if target.wants_json() {
        return print_json(&listing);
    }
    let mut text = table(&listing.ranges);
    for running in &listing.moves {
        text += &format!("{}\n", progress(Some(running)));
    }
    print(text)
}

pub(super) async fn split(target: &Target, args: BoundaryArgs) -> Result<(), Failure> {
    let line = ProgressLine::new(KVCTL, None);
    let admin = target.client.admin();
    let result = admin.split_range(&args.name, bytes(args.key), show_on(&line)).await;
    line.clear();
    result.map_err(|error| super::failure("split", &args.name, &error))?;
    run(target, &args.name).await
}

pub(super) async fn merge(target: &Target, args: BoundaryArgs) -> Result<(), Failure> {
    let key = bytes(args.key);
    let listing = list(target, &args.name).await?;
    let may_begin_at_key =
        |status: &RangeStatus| status.range.is_hidden || status.range.from == key;
    if !listing.ranges.iter().skip(1).any(may_begin_at_key) {
        let message = format!(
            "no range of keyspace {} begins at {}; see kvctl keyspace ranges",
            quoted(args.name.as_bytes()),
            quoted(&key)
        );
        return Err(Failure::new(Exit::Nothing, message));
    }
    let line = ProgressLine::new(KVCTL, None);
    let result = target.client.admin().merge_range(&args.name, key, show_on(&line)).await;
    line.clear();
    result.map_err(|error| super::failure("merge ranges of", &args.name, &error))?;
    run(target, &args.name).await
}

async fn list(target: &Target, name: &str) -> Result<RangeListing, Failure> {
    let listing = target.client.admin().ranges(name).await;
    listing.map_err(|error| super::failure("list the ranges of", name, &error))
}

fn show_on(line: &ProgressLine) -> impl FnMut(Option<&RangeMove>) {
    let mut logged_at: Option<Instant> = None;
    move |running| {
        if io::stderr().is_terminal() {
            line.say(|| progress(running));
        } else if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            KVCTL.complain(&progress(running));
            logged_at = Some(Instant::now());
        }
    }
}

fn progress(running: Option<&RangeMove>) -> String {
    let Some(RangeMove { range, target, keys, bytes, .. }) = running else {
        return "waiting for another move of one of the journals".to_owned();
    };
    let [from, to] = bounds(range);
    format!(
        "moving {from} to {to} from partition {} to {target}: {} ({}) copied",
        range.partition,
        number_of_keys(*keys),
        size(*bytes)
    )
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
    ]);
    let or_dash = |text: Option<String>| Cell::from(text.unwrap_or_else(|| "-".to_owned()));
    for RangeStatus { range, leader, keys, bytes, calls_per_second, .. } in ranges {
        let [from, to] = bounds(range);
        table.row([
            Cell::from(from),
            Cell::from(to),
            Cell::from(range.partition),
            or_dash(leader.clone()),
            or_dash(keys.map(|keys| keys.to_string())),
            or_dash(bytes.map(size)),
            or_dash(calls_per_second.map(|calls| calls.to_string())),
        ]);
    }
    table.render(false)
}
