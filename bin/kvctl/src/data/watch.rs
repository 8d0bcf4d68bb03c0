//! `kvctl watch`.

use std::time::Duration;

use kvorum_cli::Failure;
use kvorum_client::{WatchCursor, WatchEvent, WatchOptions};
use kvorum_inspect::internal::data::watch::{cursor_as_json, event_as_json, event_line, failure};
use tokio::time::timeout;

use crate::KVCTL;
use crate::args::{self, WatchArgs};
use crate::output::print_json;
use crate::output::terminal::print_data;
use crate::target::Target;

/// How long a watch is quiet before `--cursors` looks at its cursor.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

pub(crate) async fn run(target: &Target, args: WatchArgs) -> Result<(), Failure> {
    let options = match args.key {
        Some(key) => WatchOptions::new().key(args::bytes(key)),
        None => WatchOptions::new().prefix(args.prefix.map_or_default(args::bytes)),
    };
    let mut watch = target.client.watch(options.from(args.from)).await.map_err(failure)?;
    let mut printed = 0;
    let mut shown = watch.cursor().clone();
    if args.cursors {
        print_cursor(target, &shown)?;
    }
    while args.limit != Some(printed) {
        let Ok(next) = timeout(QUIET_PERIOD, watch.next_event()).await else {
            if args.cursors && shown != *watch.cursor() {
                shown = watch.cursor().clone();
                print_cursor(target, &shown)?;
            }
            continue;
        };
        match next {
            Ok(event) => {
                print_event(target, &event, watch.cursor())?;
                printed += 1;
            }
            Err(error) if error.is_transient() => {
                KVCTL.complain(&format!("note: still trying to resume the watch: {error}"));
            }
            Err(error) => return Err(failure(error)),
        }
    }
    Ok(())
}

fn print_cursor(target: &Target, cursor: &WatchCursor) -> Result<(), Failure> {
    if target.wants_json() {
        return print_json(&cursor_as_json(cursor));
    }
    print_data(format!("cursor\t{cursor}\n").as_bytes())
}

fn print_event(target: &Target, event: &WatchEvent, cursor: &WatchCursor) -> Result<(), Failure> {
    if target.wants_json() {
        return print_json(&event_as_json(event, cursor)?);
    }
    print_data(&event_line(event)?)
}
