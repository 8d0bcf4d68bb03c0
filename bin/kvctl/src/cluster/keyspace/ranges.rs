//! `kvctl keyspace ranges`, `split`, `merge`, `cancel` and `unpin`.

use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use kvorum_cli::{Exit, Failure, ProgressLine};
use kvorum_client::{RangeListing, RangeMove, RangeStatus};
use kvorum_inspect::internal::keyspace::failure;
use kvorum_inspect::internal::keyspace::ranges::{cancelled, progress, text};

use super::args::BoundaryArgs;
use crate::KVCTL;
use crate::args::bytes;
use crate::output::{print, print_json, quoted};
use crate::target::Target;

/// Time between the progress lines in a log.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run(target: &Target, name: &str) -> Result<(), Failure> {
    let listing = list(target, name).await?;
    if target.wants_json() {
        return print_json(&listing);
    }
    print(text(&listing))
}

pub(super) async fn split(target: &Target, args: BoundaryArgs) -> Result<(), Failure> {
    let line = ProgressLine::new(KVCTL, None);
    let admin = target.client.admin();
    let result = admin.split_range(&args.name, bytes(args.key), show_on(&line)).await;
    line.clear();
    result.map_err(|error| failure("split", &args.name, &error))?;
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
    result.map_err(|error| failure("merge ranges of", &args.name, &error))?;
    run(target, &args.name).await
}

pub(super) async fn cancel(
    target: &Target,
    name: &str,
    key: Option<OsString>,
) -> Result<(), Failure> {
    let moves = target.client.admin().cancel_moves(name, key.map(bytes)).await;
    let moves = moves.map_err(|error| failure("cancel moves of", name, &error))?;
    if moves.is_empty() {
        return Err(Failure::new(Exit::Nothing, "no such move runs; see kvctl keyspace ranges"));
    }
    if target.wants_json() { print_json(&moves) } else { print(cancelled(&moves)) }
}

/// Without keys, clap has required `--all`.
pub(super) async fn unpin(target: &Target, name: &str, keys: Vec<OsString>) -> Result<(), Failure> {
    let keys = if keys.is_empty() { None } else { Some(keys.into_iter().map(bytes).collect()) };
    let unpinned = target.client.admin().unpin_boundaries(name, keys).await;
    unpinned.map_err(|error| failure("unpin boundaries of", name, &error))?;
    run(target, name).await
}

async fn list(target: &Target, name: &str) -> Result<RangeListing, Failure> {
    let listing = target.client.admin().ranges(name).await;
    listing.map_err(|error| failure("list the ranges of", name, &error))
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
