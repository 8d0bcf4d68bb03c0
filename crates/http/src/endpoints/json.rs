//! Keys, values and cursors in responses. The fields have the names that `kvctl -o json` gives
//! them. Versions are strings, because many parsers round large numbers.

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;
use kvorum_frontend::watch::WatchCursor;
use kvorum_journal::Row;
use kvorum_json::Shown;
use kvorum_node::Replicas;
use kvorum_record::{ActorId, Record};
use kvorum_wire::v1;
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

/// The writer of all values in strong keyspaces.
const STRONG_ACTOR: ActorId = ActorId(0);
const STRING_TAG: u8 = 0;

/// A value that a read has found.
pub(super) struct Found {
    pub(super) value: Bytes,
    tag: u8,
    /// Only strong keyspaces have versions.
    pub(super) version: Option<u64>,
    pub(super) expires_at_ms: Option<u64>,
}

impl Found {
    pub(super) fn is_string(&self) -> bool {
        self.tag == STRING_TAG
    }
}

impl Serialize for Found {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = match (collection(self.tag, &self.value), str::from_utf8(&self.value)) {
            (Some(collection), _) => json!(collection),
            (None, Ok(text)) => json!({"value": text, "encoding": "utf8"}),
            (None, Err(_)) => {
                json!({"value": BASE64_STANDARD.encode(&self.value), "encoding": "base64"})
            }
        };
        if let Some(version) = self.version {
            fields["version"] = version.to_string().into();
        }
        fields["expires_at"] = self.expires_at_ms.into();
        fields.serialize(serializer)
    }
}

/// A key with its values. They become JSON one at a time, because that form takes far more memory.
#[derive(Serialize)]
pub(super) struct Entry {
    #[serde(flatten, serialize_with = "serialize_key")]
    pub(super) key: Bytes,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) values: Option<Vec<Found>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) context: Option<String>,
}

impl Entry {
    /// About its size in a response.
    pub(super) fn bytes(&self) -> usize {
        const FIELD_NAMES_BYTES: usize = 100;
        let values: usize = self.values.iter().flatten().map(|found| found.value.len()).sum();
        FIELD_NAMES_BYTES + self.key.len() + values
    }
}

fn serialize_key<S: Serializer>(key: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    with_key(key, json!({})).serialize(serializer)
}

pub(super) fn with_key(key: &[u8], mut fields: Value) -> Value {
    match str::from_utf8(key) {
        Ok(text) => fields["key"] = text.into(),
        Err(_) => {
            fields["key"] = BASE64_STANDARD.encode(key).into();
            fields["key_encoding"] = "base64".into();
        }
    }
    fields
}

pub(super) fn live_values(record: &Record, as_of_ms: u64) -> Vec<Found> {
    let values = record.live_versions(as_of_ms).map(|version| Found {
        value: version.value.unwrap_or_default(),
        tag: record.tag(),
        version: strong_version(version.dot.actor, version.dot.time.to_bits()),
        expires_at_ms: version.expires_at_ms,
    });
    values.collect()
}

pub(super) fn strong_version(actor: ActorId, timestamp: u64) -> Option<u64> {
    if actor == STRONG_ACTOR { Some(timestamp) } else { None }
}

/// A key and its value, if it has one, in a transaction's result or a watch's event.
pub(super) fn journal_row(key: &[u8], row: Option<&Row>) -> Value {
    let Some(row) = row else { return with_key(key, json!({})) };
    let shown = match row.extent {
        Some(_) => Some(Shown::omitted(row.tag as u8)),
        None => collection(row.tag as u8, &row.value),
    };
    let mut fields = kvorum_json::value_fields(&row.value, shown, row.expires_at_ms);
    fields["version"] = row.version.to_string().into();
    with_key(key, fields)
}

fn collection(tag: u8, value: &Bytes) -> Option<Shown> {
    if tag == STRING_TAG {
        return None;
    }
    Some(Shown::decode(tag, value).unwrap_or_else(|| Shown::omitted(tag)))
}

pub(super) fn replicas(Replicas { wanted, answered, agreed, sloppy }: Replicas) -> Value {
    json!({"wanted": wanted, "answered": answered, "agreed": agreed, "sloppy": sloppy})
}

pub(super) fn context_text(context: &[u8]) -> Option<String> {
    if context.is_empty() { None } else { Some(BASE64_URL_SAFE_NO_PAD.encode(context)) }
}

pub(super) fn cursor_text(cursor: &WatchCursor) -> String {
    cursor.to_wire().to_string()
}

pub(super) fn parse_cursor(text: &str) -> Option<WatchCursor> {
    WatchCursor::from_wire(&v1::WatchCursor::parse(text)?)
}
