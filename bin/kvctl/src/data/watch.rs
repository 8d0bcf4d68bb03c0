//! `kvctl watch`.

use std::time::Duration;

use kvorum_cli::{Exit, Failure};
use kvorum_client::{WatchCursor, WatchError, WatchEvent, WatchEventKind, WatchOptions, json};
use serde::Serialize;
use tokio::time::timeout;

use crate::KVCTL;
use crate::args::{self, WatchArgs};
use crate::data::value;
use crate::output::print_json;
use crate::output::terminal::print_data;
use crate::target::Target;

/// How long a watch is quiet before `--cursors` looks at its cursor.
const QUIET_PERIOD: Duration = Duration::from_secs(2);

#[derive(Serialize)]
struct CursorLine {
    r#type: &'static str,
    cursor: String,
}

#[derive(Serialize)]
struct Line<T> {
    r#type: &'static str,
    #[serde(flatten)]
    entry: T,
    version: String,
    cursor: String,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    evicted: bool,
}

pub(crate) async fn run(target: &Target, args: WatchArgs) -> Result<(), Failure> {
    let options = match args.key {
        Some(key) => WatchOptions::new().key(args::bytes(key)),
        None => WatchOptions::new().prefix(args.prefix.map(args::bytes).unwrap_or_default()),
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
        return print_json(&CursorLine { r#type: "cursor", cursor: cursor.to_string() });
    }
    print_data(format!("cursor\t{cursor}\n").as_bytes())
}

fn print_event(target: &Target, event: &WatchEvent, cursor: &WatchCursor) -> Result<(), Failure> {
    let kind = match event.kind {
        WatchEventKind::Put => "put",
        WatchEventKind::Expire => "expire",
        _ => "delete",
    };
    if target.wants_json() {
        let fields = value::fields(&event.key, event.value.as_ref(), event.value_type)?;
        return print_json(&Line {
            r#type: kind,
            entry: json::with_key(&event.key, fields),
            version: event.version.to_string(),
            cursor: cursor.to_string(),
            evicted: event.is_eviction,
        });
    }
    let mut line = format!("{kind}\t").into_bytes();
    value::write_line(&event.key, event.value.as_ref(), event.value_type, &mut line)?;
    print_data(&line)
}

fn failure(error: WatchError) -> Failure {
    match error {
        WatchError::Failed(error) => Failure::of("watch", &error),
        _ => Failure::new(
            Exit::Refused,
            "cannot watch: the changes after the cursor are not available: it has expired or is \
             mistyped, or the keyspace was truncated, converted or dropped; list the keys again \
             with `kvctl -k KEYSPACE scan -o json`, and pass its `cursor` to --from",
        ),
    }
}
