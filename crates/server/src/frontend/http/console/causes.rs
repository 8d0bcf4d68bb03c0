//! `api/latency`, `api/hotkeys`, `api/bigkeys`, `api/clients` and `api/disk`, in the JSON of
//! `kvorum-monitor`. A name that the visitor may not see is `null`. The console's mode can hide
//! more than the visitor's rights do, so the names are checked again here.

use std::time::Duration;

use bytes::Bytes;
use kvorum_monitor::{BigKeys, Clients};
use serde_json::json;

use super::error::ApiError;
use super::query::Query;
use super::render;
use super::shards::Shards;
use crate::api::admin::Viewer;
use crate::report::Selection;

const MAX_CONNECTIONS: usize = 200;
const DEFAULT_RANGE_SECONDS: u64 = 120;

pub(super) async fn latency(viewer: &Viewer, query: Query<'_>) -> Result<Bytes, ApiError> {
    let range = Duration::from_secs(query.parse("range")?.unwrap_or(DEFAULT_RANGE_SECONDS));
    let selection =
        Selection { keyspace: query.parse("keyspace")?, operation: query.parse("operation")? };
    let latencies = viewer.admin().latencies(range, selection).await?;
    render(move || json!(latencies)).await
}

pub(super) async fn hot_keys(viewer: &Viewer) -> Result<Bytes, ApiError> {
    let mut hot = viewer.admin().hot_keys().await?;
    for key in hot.keys.iter_mut().filter(|key| !viewer.may_read(&key.keyspace)) {
        key.key = None;
        key.truncated = false;
    }
    render(move || json!(hot)).await
}

pub(super) async fn big_keys(shards: &Shards, viewer: Viewer) -> Result<Bytes, ApiError> {
    let admin = viewer.admin().clone();
    let (big, _) = shards.run(async move { admin.big_keys(None).await }).await?;
    let mut big = BigKeys::from(big?);
    render(move || {
        for key in big.keys.iter_mut().filter(|key| !viewer.may_read(&key.keyspace)) {
            key.key = None;
            key.groups = None;
        }
        json!(big)
    })
    .await
}

pub(super) async fn clients(viewer: &Viewer) -> Result<Bytes, ApiError> {
    let mut clients = viewer.admin().clients(MAX_CONNECTIONS).await?;
    clients.content.redact(|keyspace| viewer.may_read(keyspace));
    render(move || json!(Clients::from(clients))).await
}

pub(super) async fn disk(viewer: &Viewer, query: Query<'_>) -> Result<Bytes, ApiError> {
    let node: Option<String> = query.parse("node")?;
    let keyspace: Option<String> = query.parse("keyspace")?;
    let disk = viewer.admin().disk(node.clone(), keyspace.clone()).await?;
    let now_ms = viewer.admin().unix_ms();
    render(move || {
        let mut document = json!(disk);
        if disk.history.is_empty() {
            document["total"] = serde_json::Value::Null;
        }
        document["selection"] = json!({ "node": node, "keyspace": keyspace });
        document["now_ms"] = now_ms.into();
        document
    })
    .await
}
