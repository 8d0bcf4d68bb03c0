//! Values as the results of transactions and the events of watches show them.

use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use kvorum_dump::Elements;
use kvorum_redis::{Entry, Kind, paged};
use serde::Serialize;
use serde_json::{Value, json};

/// Marks the type of a value that is only the root of a large collection.
const ROOT_BIT: u8 = 0x80;

/// A Redis collection.
#[derive(Serialize)]
#[serde(untagged)]
pub enum Shown {
    Whole(Elements),
    /// The node has not sent the elements, because of their size.
    Omitted {
        r#type: String,
        omitted: bool,
        /// The number of elements.
        #[serde(skip_serializing_if = "Option::is_none")]
        length: Option<u64>,
    },
}

impl fmt::Display for Shown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Shown::Whole(elements) => elements.fmt(f),
            Shown::Omitted { r#type: name, length: Some(length), .. } => {
                write!(f, "({name}) too large to show: {length} elements")
            }
            Shown::Omitted { r#type: name, .. } => write!(f, "({name}) too large to show"),
        }
    }
}

impl Shown {
    /// Decodes a value that is not a string. `None` if it is malformed, or of an unknown type.
    pub fn decode(tag: u8, value: &Bytes) -> Option<Shown> {
        if tag & ROOT_BIT == 0 && !value.is_empty() {
            return Elements::decode(tag, value).map(Shown::Whole);
        }
        let root = Entry::from_tagged(tag, value.clone()).filter(|entry| entry.extent.is_some());
        Some(Shown::outline(tag, root.as_ref().and_then(paged::length)))
    }

    /// Shows only the type.
    pub fn omitted(tag: u8) -> Shown {
        Shown::outline(tag, None)
    }

    fn outline(tag: u8, length: Option<u64>) -> Shown {
        let tag = tag & !ROOT_BIT;
        let name = match Kind::from_tag(tag) {
            Some(kind) => kind.name().to_owned(),
            None => format!("value of type {tag}"),
        };
        Shown::Omitted { r#type: name, omitted: true, length }
    }
}

/// Returns an object with `value`, and with `encoding`, `value_type` and `expires_at` if needed.
pub fn value_fields(value: &[u8], collection: Option<Shown>, expires_at_ms: Option<u64>) -> Value {
    let mut fields = match (collection, str::from_utf8(value)) {
        (Some(collection), _) => json!(collection),
        (None, Ok(text)) => json!({"value": text}),
        (None, Err(_)) => json!({"value": BASE64_STANDARD.encode(value), "encoding": "base64"}),
    };
    // An event has a `type` of its own.
    if let Some(name) = fields.as_object_mut().and_then(|object| object.remove("type")) {
        fields["value_type"] = name;
    }
    if let Some(at_ms) = expires_at_ms {
        fields["expires_at"] = at_ms.into();
    }
    fields
}
