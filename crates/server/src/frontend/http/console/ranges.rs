//! `api/ranges`: the ranges of one keyspace, and their moves.

use std::time::Duration;

use bytes::Bytes;
use kvorum_journal::Range;
use serde_json::{Value, json};

use super::error::ApiError;
use super::query::Query;
use super::render;
use super::shards::Shards;
use crate::api::admin::Viewer;

/// The page asks again every few seconds, so it waits briefly, and reads little to find sizes.
const TIMEOUT: Duration = Duration::from_secs(1);
const READ_BYTES: u64 = 1 << 20;

pub(super) async fn ranges(
    shards: &Shards,
    viewer: &Viewer,
    query: Query<'_>,
) -> Result<Bytes, ApiError> {
    let admin = viewer.admin();
    let view = admin.view();
    let with_ranges =
        admin.keyspaces(&view).filter(|keyspace| view.catalog.ranges(keyspace.id).is_some());
    let names: Vec<String> = with_ranges.map(|keyspace| keyspace.name.to_string()).collect();
    let all = view.catalog.keyspaces().iter();
    let hidden = all.filter(|it| view.catalog.ranges(it.id).is_some()).count() - names.len();
    let asked: Option<String> = query.parse("keyspace")?;
    let chosen = asked.filter(|name| names.contains(name)).or_else(|| names.first().cloned());
    let mut ranges = Vec::new();
    let mut moves = Vec::new();
    if let Some(name) = chosen.clone() {
        // Boundaries are the names of keys, or their beginnings.
        let may_read = viewer.may_read(&name);
        let bounds = |range: &Range| if may_read { bounds_of(range) } else { Value::Null };
        let keyspace = view.catalog.by_name(&name).map(|keyspace| keyspace.id);
        let admin = admin.clone();
        let (listing, _) =
            shards.run(async move { admin.ranges(&name, READ_BYTES, TIMEOUT).await }).await?;
        let listing = listing?;
        for status in listing.ranges {
            ranges.push(json!({
                "bounds": bounds(&status.range),
                "partition": status.partition,
                "leader": status.leader,
                "keys": status.keys,
                "bytes": status.bytes,
                "size_age_ms": status.size_age.map(kvorum_cluster::millis),
                "calls_per_second": status.calls_per_second,
            }));
        }
        for running in listing.moves {
            moves.push(json!({
                "bounds": bounds(&running.range),
                "source": running.source,
                "target": running.target,
                "keys": running.keys,
                "bytes": running.bytes,
                "obstacle": keyspace.and_then(|keyspace| running.obstacle(&view, keyspace)),
            }));
        }
    }
    render(move || {
        json!({
            "keyspaces": names,
            "hidden_keyspaces": hidden,
            "keyspace": chosen,
            "ranges": ranges,
            "moves": moves,
        })
    })
    .await
}

fn bounds_of(range: &Range) -> Value {
    let text = |key: &Bytes| match str::from_utf8(key) {
        Ok(text) if !text.contains(char::is_control) => text.to_owned(),
        _ => key.escape_ascii().to_string(),
    };
    json!({ "from": text(&range.start), "to": range.end.as_ref().map(text) })
}
