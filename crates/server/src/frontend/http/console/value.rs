//! A key's values: the start of each for `api/key`, and a whole one for `api/value`.

use std::time::Duration;

use axum::http::header::{CONNECTION, CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kvorum_json::Shown;
use kvorum_record::Record;
use kvorum_redis::Kind;
use kvorum_redis::collections::{Collection, StreamPart};
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;

use super::encode::blob;
use super::error::{ApiError, ErrorKind};
use super::query::Query;
use super::shards::Shards;
use super::{STORE_TIMEOUT, render};
use crate::api::admin::Viewer;
use crate::frontend::http::lease::Lease;

/// How much of a key's content is shown.
const MAX_SIBLINGS: usize = 16;
pub(super) const MAX_VALUE_BYTES: usize = 4 << 10;
pub(super) const MAX_ITEMS: usize = 100;
const MAX_ITEM_BYTES: usize = 256;
const MAX_ENTRY_FIELDS: usize = 16;
/// Enough for the largest value at 10 KiB/s.
const DOWNLOAD_TIME: Duration = Duration::from_secs(120);

/// A value that counts as a request in progress until it has been sent.
struct Download {
    value: Bytes,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Download {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}

/// A string as it is, and a collection as JSON. With the `digest` of a preview, it sends only the
/// value that was shown.
pub(super) async fn download(
    shards: &Shards,
    viewer: &Viewer,
    query: Query<'_>,
    lease: &Lease,
) -> Result<Response, ApiError> {
    let (reader, key) = (viewer.reader(&query.keyspace()?)?, query.key()?);
    let sibling = query.parse("sibling")?.unwrap_or(0);
    let shown: Option<String> = query.parse("digest")?;
    let _permit = shards.admit_download()?;
    let (read, _) = shards.run(async move { reader.get(key, STORE_TIMEOUT).await }).await?;
    let (record, as_of_ms) = read?;
    let tag = record.as_ref().map_or(0, Record::tag);
    let versions = record.iter().flat_map(|record| record.live_versions(as_of_ms));
    let mut values = versions.filter_map(|version| version.value);
    let mut value = if let Some(shown) = shown {
        let changed = "the key has changed since it was read; look it up again";
        let same = values.find(|value| digest(value) == shown);
        same.ok_or_else(|| ApiError::new(ErrorKind::Changed, changed))?
    } else {
        let absent = "the key has no such value";
        values.nth(sibling).ok_or_else(|| ApiError::new(ErrorKind::NotFound, absent))?
    };
    let mut disposition = "attachment; filename=\"value.bin\"";
    if Kind::from_tag(tag).is_some_and(|kind| kind != Kind::String) {
        value = render(move || json!(Shown::decode(tag, &value))).await?;
        disposition = "attachment; filename=\"value.json\"";
    }
    lease.extend(DOWNLOAD_TIME);
    let headers = [
        (CONTENT_TYPE, "application/octet-stream"),
        (CONTENT_DISPOSITION, disposition),
        (CONNECTION, "close"),
    ];
    Ok((headers, Bytes::from_owner(Download { value, _permit })).into_response())
}

/// The live versions of a record, newest first.
pub(super) fn preview(record: Option<&Record>, as_of_ms: u64) -> Value {
    let versions: Vec<_> = record.iter().flat_map(|it| it.live_versions(as_of_ms)).collect();
    let tag = record.map_or(0, Record::tag);
    let values = versions.iter().take(MAX_SIBLINGS).map(|version| {
        let value = version.value.clone().unwrap_or_default();
        json!({
            "type": type_name(tag),
            "value": blob(&value, MAX_VALUE_BYTES),
            "digest": digest(&value),
            "expires_at_ms": version.expires_at_ms,
            "ttl_ms": version.expires_at_ms.map(|at_ms| at_ms.saturating_sub(as_of_ms)),
            "collection": collection(tag, &value),
        })
    });
    json!({
        "error": null,
        "found": !versions.is_empty(),
        "sibling_count": versions.len(),
        "values": values.collect::<Value>(),
    })
}

fn digest(value: &[u8]) -> String {
    blake3::hash(value).to_hex()[..32].to_owned()
}

pub(super) fn type_name(tag: u8) -> &'static str {
    Kind::from_tag(tag).map_or("unknown", Kind::name)
}

/// `None` for a string, and for a value that this version cannot decode.
fn collection(tag: u8, value: &Bytes) -> Option<Value> {
    elements(&Collection::decode(Kind::from_tag(tag)?, value).ok()?)
}

pub(super) fn elements(collection: &Collection) -> Option<Value> {
    Some(match collection {
        Collection::Hash(fields) => items(fields, field),
        Collection::List(elements) | Collection::Set(elements) => {
            items(elements, |element| json!({ "value": blob(element, MAX_ITEM_BYTES) }))
        }
        // Scores are strings, as they can be infinite.
        Collection::SortedSet(members) => items(members, |(member, score)| {
            let score = score_text(*score);
            json!({ "value": blob(member, MAX_ITEM_BYTES), "score": score })
        }),
        Collection::Stream(parts) => {
            let mut entries = Vec::new();
            for part in parts {
                if let StreamPart::Entry { id, fields } = part {
                    entries.push((id, fields));
                }
            }
            items(&entries, |(id, fields)| {
                json!({
                    "name": blob(id.to_string().as_bytes(), MAX_ITEM_BYTES),
                    "fields": fields.iter().take(MAX_ENTRY_FIELDS).map(field).collect::<Value>(),
                    "field_count": fields.len(),
                })
            })
        }
        _ => return None,
    })
}

fn field((name, value): &(Bytes, Bytes)) -> Value {
    json!({ "name": blob(name, MAX_ITEM_BYTES), "value": blob(value, MAX_ITEM_BYTES) })
}

/// As `kvctl` prints it.
fn score_text(score: f64) -> String {
    let is_short = score == 0.0 || (1e-5..1e21).contains(&score.abs());
    if is_short { score.to_string() } else { format!("{score:e}") }
}

fn items<T>(all: &[T], show: impl Fn(&T) -> Value) -> Value {
    let shown: Value = all.iter().take(MAX_ITEMS).map(show).collect();
    json!({ "count": all.len(), "cut": all.len() > MAX_ITEMS, "items": shown })
}
