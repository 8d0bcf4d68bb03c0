//! A key's values: the start of each for `api/key`, and a whole one for `api/value`.

use std::time::Duration;

use axum::http::header::{CONNECTION, CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kvorum_record::Record;
use kvorum_redis::Kind;
use kvorum_redis::collections::{Collection, StreamPart};
use serde_json::{Value, json};
use tokio::sync::OwnedSemaphorePermit;

use super::STORE_TIMEOUT;
use super::encode::blob;
use super::error::{ApiError, ErrorKind};
use super::query::Query;
use super::shards::Shards;
use crate::api::admin::Viewer;
use crate::frontend::http::lease::Lease;

/// How much of a key's content is shown.
const MAX_SIBLINGS: usize = 16;
pub(super) const MAX_VALUE_BYTES: usize = 4 << 10;
pub(super) const MAX_ITEMS: usize = 100;
const MAX_ITEM_BYTES: usize = 256;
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

pub(super) async fn download(
    shards: &Shards,
    viewer: &Viewer,
    query: Query<'_>,
    lease: &Lease,
) -> Result<Response, ApiError> {
    let (reader, key) = (viewer.reader(&query.keyspace()?)?, query.key()?);
    let sibling = query.parse("sibling")?.unwrap_or(0);
    let _permit = shards.admit_download()?;
    let (read, _) = shards.run(async move { reader.get(key, STORE_TIMEOUT).await }).await?;
    let (record, as_of_ms) = read?;
    let version = record.and_then(|record| record.live_versions(as_of_ms).nth(sibling));
    let absent = || ApiError::new(ErrorKind::NotFound, "the key has no such value");
    let value = version.and_then(|version| version.value).ok_or_else(absent)?;
    lease.extend(DOWNLOAD_TIME);
    let headers = [
        (CONTENT_TYPE, "application/octet-stream"),
        (CONTENT_DISPOSITION, "attachment; filename=\"value.bin\""),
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

pub(super) fn type_name(tag: u8) -> &'static str {
    Kind::from_tag(tag).map_or("unknown", Kind::name)
}

/// `None` for a string, and for a value that this version cannot decode.
fn collection(tag: u8, value: &Bytes) -> Option<Value> {
    elements(&Collection::decode(Kind::from_tag(tag)?, value).ok()?)
}

pub(super) fn elements(collection: &Collection) -> Option<Value> {
    Some(match collection {
        Collection::Hash(fields) => items(fields.iter().map(|it| (Some(&it.0), &it.1, None))),
        Collection::List(elements) | Collection::Set(elements) => {
            items(elements.iter().map(|it| (None, it, None)))
        }
        Collection::SortedSet(members) => items(members.iter().map(|it| (None, &it.0, Some(it.1)))),
        Collection::Stream(parts) => {
            let entries: Vec<_> = parts.iter().filter_map(stream_entry).collect();
            items(entries.iter().map(|(id, fields)| (Some(id), fields, None)))
        }
        _ => return None,
    })
}

/// The id of an entry, and its fields as `a=1 b=2`.
fn stream_entry(part: &StreamPart) -> Option<(Bytes, Bytes)> {
    let StreamPart::Entry { id, fields } = part else { return None };
    let fields = fields.iter().map(|(name, value)| [&name[..], b"=", &value[..]].concat());
    Some((id.to_string().into(), fields.collect::<Vec<_>>().join(&b' ').into()))
}

/// Each item is a field name, a value and a score. Scores are strings, as they can be infinite.
fn items<'a>(
    items: impl ExactSizeIterator<Item = (Option<&'a Bytes>, &'a Bytes, Option<f64>)>,
) -> Value {
    let count = items.len();
    let items = items.take(MAX_ITEMS).map(|(name, value, score)| {
        json!({
            "name": name.map(|name| blob(name, MAX_ITEM_BYTES)),
            "value": blob(value, MAX_ITEM_BYTES),
            "score": score.map(|score| score.to_string()),
        })
    });
    json!({ "count": count, "cut": count > MAX_ITEMS, "items": items.collect::<Value>() })
}
