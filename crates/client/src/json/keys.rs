//! The shapes of results about one key.

use std::borrow::Cow;

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use kvorum_monitor::json::text;
use kvorum_monitor::{shape, whole_micros};
use serde::Serialize;

use crate::data::result::STRONG_ACTOR;
use crate::{
    Got, Replicas, Row, Timestamp, Trace, TraceEvent, TraceStep, ValueType, Version, Why,
    WhyBallot, Written,
};

/// The result of a get. `now_ms`, in milliseconds since the Unix epoch, gives the remaining TTLs.
#[must_use]
pub fn get(key: &[u8], got: &Got, now_ms: u64) -> impl Serialize {
    read(key, got, values(&got.versions, now_ms, Plain::of))
}

/// Like [`get`], with the fields of `content` in place of a value's `value` and `encoding`. This
/// shows a collection as its elements. `content` must serialise as an object.
#[must_use]
pub fn get_as(key: &[u8], got: &Got, content: &impl Serialize, now_ms: u64) -> impl Serialize {
    read(key, got, values(&got.versions, now_ms, |_| content))
}

/// The result of a put.
#[must_use]
pub fn put(key: &[u8], written: &Written) -> impl Serialize {
    keyed(key, Write { stored: Some(true), ..Write::new(written) })
}

/// The result of a delete, with whether the key existed before, if that is known.
#[must_use]
pub fn delete(key: &[u8], written: &Written, existed: Option<bool>) -> impl Serialize {
    keyed(key, Write { deleted: Some(true), existed, ..Write::new(written) })
}

/// An entry of a scan, with its values as in [`get`].
#[must_use]
pub fn row(row: &Row, now_ms: u64) -> impl Serialize {
    keyed(&row.key, Values { values: values(&row.versions, now_ms, Plain::of) })
}

/// An entry of a scan, with its value as in [`get_as`].
#[must_use]
pub fn row_as(row: &Row, content: &impl Serialize, now_ms: u64) -> impl Serialize {
    keyed(&row.key, Values { values: values(&row.versions, now_ms, |_| content) })
}

/// An entry of a scan without its values.
#[must_use]
pub fn key(key: &[u8]) -> impl Serialize {
    keyed(key, ())
}

/// Each replica's state for a key. A stored key of a `strong` keyspace also has `ballots`, and a
/// collection `types`, `lengths` and `paged_bytes`.
#[must_use]
pub fn why(key: &[u8], why: &Why) -> impl Serialize {
    #[derive(Serialize)]
    struct Shape<'a> {
        #[serde(flatten)]
        why: &'a Why,
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        ballots: &'a BTreeMap<String, WhyBallot>,
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        types: &'a BTreeMap<String, ValueType>,
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        lengths: &'a BTreeMap<String, u64>,
        #[serde(skip_serializing_if = "BTreeMap::is_empty")]
        paged_bytes: &'a BTreeMap<String, u64>,
    }
    let Why { ballots, value_types, lengths, paged_bytes, .. } = why;
    keyed(key, Shape { why, ballots, types: value_types, lengths, paged_bytes })
}

/// The trace of a request.
#[must_use]
pub fn trace(key: &[u8], trace: &Trace) -> impl Serialize {
    keyed(key, trace)
}

/// A causal context as URL-safe base64 without padding; none if it is empty.
#[must_use]
pub fn encode_context(context: &[u8]) -> Option<String> {
    (!context.is_empty()).then(|| URL_SAFE_NO_PAD.encode(context))
}

/// The inverse of [`encode_context`]; none if the text is empty or malformed.
#[must_use]
pub fn decode_context(text: &str) -> Option<Bytes> {
    URL_SAFE_NO_PAD.decode(text).ok().filter(|context| !context.is_empty()).map(Bytes::from)
}

/// A key, followed by the fields of a result.
#[derive(Serialize)]
pub(super) struct Keyed<'a, T> {
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_encoding: Option<&'static str>,
    #[serde(flatten)]
    result: T,
}

/// A result, followed by its version if it is from a `strong` keyspace.
#[derive(Serialize)]
struct Versioned<T> {
    #[serde(flatten)]
    result: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
}

#[derive(Serialize)]
struct Read<C> {
    found: bool,
    values: Vec<Value<C>>,
    context: Option<String>,
    replicas: Replicas,
}

#[derive(Serialize)]
struct Values<C> {
    values: Vec<Value<C>>,
}

/// The content of a string.
#[derive(Serialize)]
struct Plain<'a> {
    value: Cow<'a, str>,
    encoding: &'static str,
}

impl Plain<'_> {
    fn of(version: &Version) -> Plain<'_> {
        let (value, encoding) = text(&version.value);
        Plain { value, encoding: encoding.unwrap_or("utf8") }
    }
}

#[derive(Serialize)]
struct Value<C> {
    #[serde(flatten)]
    content: C,
    actor: String,
    timestamp: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    expires_at: Option<u64>,
    expires_in_ms: Option<u64>,
}

#[derive(Serialize)]
struct Write {
    #[serde(skip_serializing_if = "Option::is_none")]
    stored: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deleted: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    existed: Option<bool>,
    actor: String,
    timestamp: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<u64>,
    replicas: Replicas,
}

impl Write {
    fn new(written: &Written) -> Write {
        Write {
            stored: None,
            deleted: None,
            existed: None,
            actor: actor(written.actor),
            timestamp: written.timestamp.to_string(),
            version: strong_version(written.actor, written.timestamp),
            expires_at: written.expires_at_ms,
            replicas: written.replicas,
        }
    }
}

shape!(Why, |it| {
    mode: it.mode,
    partition: it.place.as_ref().map(|place| place.partition),
    replicas: it.replicas,
    silent: it.silent,
    unasked: it.unasked,
    agreements: it.agreements,
    purge_waits_for: it.purge_waits_for,
    removals: it.removals,
});

shape!(Trace, |it| {
    node: it.node,
    steps: it.steps,
    error: it.error.as_ref().map(ToString::to_string),
});

shape!(TraceStep, |it| {
    us: whole_micros(it.at),
    event: event_name(it.event),
    node: it.node,
});

pub(super) fn keyed<T>(key: &[u8], result: T) -> Keyed<'_, T> {
    let (key, key_encoding) = text(key);
    Keyed { key, key_encoding, result }
}

fn read<'a, C>(key: &'a [u8], got: &Got, values: Vec<Value<C>>) -> Keyed<'a, Versioned<Read<C>>> {
    let version = got.versions.first().and_then(|it| strong_version(it.actor, it.timestamp));
    let context = encode_context(&got.context);
    let result = Read { found: !values.is_empty(), values, context, replicas: got.replicas };
    keyed(key, Versioned { result, version })
}

fn values<'a, C>(
    versions: &'a [Version],
    now_ms: u64,
    content: impl Fn(&'a Version) -> C,
) -> Vec<Value<C>> {
    versions
        .iter()
        .map(|version| Value {
            content: content(version),
            actor: actor(version.actor),
            timestamp: version.timestamp.to_string(),
            version: strong_version(version.actor, version.timestamp),
            expires_at: version.expires_at_ms,
            expires_in_ms: version.expires_at_ms.map(|at| at.saturating_sub(now_ms)),
        })
        .collect()
}

fn strong_version(actor: u64, timestamp: Timestamp) -> Option<String> {
    (actor == STRONG_ACTOR).then(|| timestamp.0.to_string())
}

fn actor(actor: u64) -> String {
    format!("{actor:016x}")
}

fn event_name(event: TraceEvent) -> &'static str {
    match event {
        TraceEvent::Begun => "begun",
        TraceEvent::HandedOn => "handed_on",
        TraceEvent::Read => "read",
        TraceEvent::Sent => "sent",
        TraceEvent::Answered => "answered",
        TraceEvent::Done => "done",
        TraceEvent::Other => "other",
    }
}
