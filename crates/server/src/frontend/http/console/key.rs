//! `api/key` and `api/trace`: one key's value, the state of its replicas, and the steps of a read.

use std::time::Duration;

use bytes::Bytes;
use kvorum_node::{ClientResponse, FailureKind, TraceEvent};
use kvorum_record::Record;
use kvorum_vclock::Timestamp;
use kvorum_wire::v1;
use serde_json::{Value, json};

use super::encode::{self, non_empty};
use super::error::{ApiError, ErrorKind};
use super::query::Query;
use super::shards::Shards;
use super::{STORE_TIMEOUT, large, render, value};
use crate::api::admin::{AdminError, Queue, Reader, Viewer};
use crate::frontend::grpc;
use crate::runtime::mailbox::Traced;

enum Found {
    Whole(Option<Record>, u64),
    Large(Value),
}

/// The read and the report on the replicas fail separately: without a quorum, the second explains
/// the failure of the first.
pub(super) async fn describe(
    shards: &Shards,
    viewer: &Viewer,
    query: Query<'_>,
) -> Result<Bytes, ApiError> {
    let (reader, key) = (viewer.reader(&query.keyspace()?)?, query.key()?);
    let (view, keyspace) = (viewer.admin().view(), reader.keyspace());
    let mode = view.catalog.by_name(keyspace).map(|found| found.mode.to_string());
    let mut document = json!({ "keyspace": keyspace, "mode": mode, "key": encode::key(&key) });
    let timeout_ms = u32::try_from(STORE_TIMEOUT.as_millis()).unwrap_or(u32::MAX);
    let why = v1::WhyRequest { keyspace: keyspace.to_owned(), key: key.clone(), timeout_ms };
    let lookups = async move {
        let queue = reader.admin().queue(reader.keyspace(), key.clone());
        tokio::join!(look_up(&reader, key), grpc::why(reader.admin(), why), queue)
    };
    let ((read, why, queue), permit) = shards.run(lookups).await?;
    if let Ok(Some(Queue { groups: Some(groups), .. })) = queue {
        document["groups"] = json!(groups);
    }
    let read = match read.map_err(ApiError::from) {
        Err(error) if error.kind != ErrorKind::Unavailable => return Err(error),
        read => read,
    };
    document["now_ms"] = viewer.admin().unix_ms().into();
    render(move || {
        document["read"] = match read {
            Ok(Found::Whole(record, as_of_ms)) => value::preview(record.as_ref(), as_of_ms),
            Ok(Found::Large(preview)) => preview,
            Err(error) => json!({
                "error": error.to_json(), "found": null, "sibling_count": null, "values": [],
            }),
        };
        document["why"] = match why {
            Ok(why) => explanation(&why),
            Err(error) => json!({
                "error": ApiError::from(error).to_json(), "token": null, "partition": null,
                "fallbacks": [], "silent": [], "purge_waits": [], "replicas": [],
            }),
        };
        drop(permit);
        document
    })
    .await
}

async fn look_up(reader: &Reader, key: Bytes) -> Result<Found, AdminError> {
    match reader.get(key.clone(), STORE_TIMEOUT).await {
        Err(AdminError::Request(error)) if error.kind == FailureKind::Precondition => {
            large::preview(reader, key).await.map(Found::Large).ok_or(AdminError::Request(error))
        }
        read => read.map(|(record, as_of_ms)| Found::Whole(record, as_of_ms)),
    }
}

pub(super) async fn trace(
    shards: &Shards,
    viewer: &Viewer,
    query: Query<'_>,
) -> Result<Value, ApiError> {
    let (reader, key) = (viewer.reader(&query.keyspace()?)?, query.key()?);
    let (traced, _) = shards.run(async move { reader.trace(key, STORE_TIMEOUT).await }).await?;
    let (Traced { response, steps }, view) = (traced?, viewer.admin().view());
    let start = steps.first().map_or(Duration::ZERO, |step| step.at);
    let steps = steps.iter().map(|step| {
        let event = match step.event {
            TraceEvent::Begun => "begun",
            TraceEvent::HandedOn => "forwarded",
            TraceEvent::Read => "read",
            TraceEvent::Sent => "sent",
            TraceEvent::Answered => "answered",
            TraceEvent::Done => "done",
        };
        let at_us = u64::try_from(step.at.saturating_sub(start).as_micros()).ok();
        json!({ "at_us": at_us, "event": event, "node": view.name_of(step.node) })
    });
    let error = match response {
        ClientResponse::Failed(failure) => Some(ApiError::from(failure).to_json()),
        _ => None,
    };
    let node = viewer.admin().node_name();
    Ok(json!({ "node": node, "error": error, "steps": steps.collect::<Value>() }))
}

fn explanation(why: &v1::WhyResponse) -> Value {
    let place = why.place.as_ref();
    json!({
        "error": null,
        "token": place.map(|place| place.token.to_string()),
        "partition": place.map(|place| place.partition),
        "fallbacks": place.map(|place| &place.fallbacks),
        "silent": why.silent,
        "purge_waits": why.purge_waits_for.iter().map(|wait| &*wait.message).collect::<Value>(),
        "replicas": why.replicas.iter().map(|it| replica(it, &why.agreements)).collect::<Value>(),
    })
}

fn replica(replica: &v1::WhyReplica, agreements: &[v1::PartitionAgreement]) -> Value {
    let has_answered = replica.error.is_empty();
    let hints = replica.hints.iter().map(|hint| {
        json!({ "holder": hint.holder, "owed": hint.owed, "versions": versions(&hint.versions) })
    });
    let ballot = replica.ballot.as_ref();
    let ballot =
        ballot.map(|it| format!("{}.{}.{}.{}", it.set_version, it.round, it.replica, it.counter));
    json!({
        "name": replica.name,
        "error": non_empty(&replica.error),
        "found": has_answered.then_some(replica.found),
        "bytes": has_answered.then_some(replica.bytes),
        "paged_bytes": replica.paged_bytes,
        "ballot": ballot,
        "in_sync_ms": agreements.iter().find(|it| it.node == replica.name).and_then(|it| it.for_ms),
        "versions": versions(&replica.versions),
        "hints": hints.collect::<Value>(),
    })
}

/// Actors and timestamps are strings, because they exceed the integers of JavaScript.
fn versions(versions: &[v1::WhyVersion]) -> Value {
    let version = |version: &v1::WhyVersion| {
        json!({
            "actor": version.actor.to_string(),
            "timestamp": version.timestamp.to_string(),
            "at_ms": Timestamp::from_bits(version.timestamp).millis(),
            "node": non_empty(&version.node),
            "tombstone": version.tombstone,
            "timestamp_is_bound": version.timestamp_is_bound,
            "expired": version.expired,
            "expires_at_ms": version.expires_at,
            "bytes": version.bytes,
        })
    };
    versions.iter().map(version).collect()
}
