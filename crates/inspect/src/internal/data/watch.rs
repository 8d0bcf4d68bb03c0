//! The output of `kvctl watch`.

use kvorum_cli::{Exit, Failure};
use kvorum_client::{WatchCursor, WatchError, WatchEvent, WatchEventKind, json};
use serde::Serialize;

use super::value;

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

/// A cursor in JSON, for `--cursors`.
pub fn cursor_as_json(cursor: &WatchCursor) -> impl Serialize {
    CursorLine { r#type: "cursor", cursor: cursor.to_string() }
}

/// A change in JSON, with the cursor that follows it.
pub fn event_as_json(event: &WatchEvent, cursor: &WatchCursor) -> Result<impl Serialize, Failure> {
    let fields = value::fields(&event.key, event.value.as_ref(), event.value_type)?;
    Ok(Line {
        r#type: kind(event),
        entry: json::with_key(&event.key, fields),
        version: event.version.to_string(),
        cursor: cursor.to_string(),
        evicted: event.is_eviction,
    })
}

/// The kind of a change, and then its key and value as in `scan`.
pub fn event_line(event: &WatchEvent) -> Result<Vec<u8>, Failure> {
    let mut line = format!("{}\t", kind(event)).into_bytes();
    value::write_line(&event.key, event.value.as_ref(), event.value_type, &mut line)?;
    Ok(line)
}

/// Explains why a watch cannot start or go on.
pub fn failure(error: WatchError) -> Failure {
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

fn kind(event: &WatchEvent) -> &'static str {
    match event.kind {
        WatchEventKind::Put => "put",
        WatchEventKind::Expire => "expire",
        _ => "delete",
    }
}
