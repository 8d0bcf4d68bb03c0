//! The elements of a stream in JSON.

use bytes::Bytes;
use kvorum_redis::collections::{StreamId, StreamPart};
use serde::{Deserialize, Serialize};

use crate::BadLine;

/// A [`StreamPart`] with text for its bytes and ids. Fields are pairs, because names can repeat.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum Element {
    Metadata { last_id: String, max_deleted_id: String, entries_added: u64 },
    Entry { id: String, fields: Vec<(String, String)> },
    Group { name: String, last_delivered_id: String, entries_read: Option<u64> },
    Consumer { group: String, name: String, seen_at: u64 },
    Pending { group: String, id: String, consumer: String, delivered_at: u64, deliveries: u64 },
}

impl Element {
    /// `None` if the part is of an unknown kind, or `text` cannot represent one of its strings.
    pub(crate) fn of(part: &StreamPart, text: fn(&[u8]) -> Option<String>) -> Option<Element> {
        Some(match part {
            StreamPart::Metadata { last_id, max_deleted_id, entries_added } => Element::Metadata {
                last_id: last_id.to_string(),
                max_deleted_id: max_deleted_id.to_string(),
                entries_added: *entries_added,
            },
            StreamPart::Entry { id, fields } => {
                let fields = fields.iter().map(|(name, value)| text(name).zip(text(value)));
                Element::Entry { id: id.to_string(), fields: fields.collect::<Option<_>>()? }
            }
            StreamPart::Group { name, last_delivered_id, entries_read } => Element::Group {
                name: text(name)?,
                last_delivered_id: last_delivered_id.to_string(),
                entries_read: *entries_read,
            },
            StreamPart::Consumer { group, name, seen_at_ms } => {
                Element::Consumer { group: text(group)?, name: text(name)?, seen_at: *seen_at_ms }
            }
            StreamPart::Pending { group, id, consumer, delivered_at_ms, deliveries } => {
                Element::Pending {
                    group: text(group)?,
                    id: id.to_string(),
                    consumer: text(consumer)?,
                    delivered_at: *delivered_at_ms,
                    deliveries: *deliveries,
                }
            }
            _ => return None,
        })
    }

    pub(crate) fn into_part(
        self,
        bytes: impl Fn(String) -> Result<Bytes, BadLine>,
    ) -> Result<StreamPart, BadLine> {
        Ok(match self {
            Element::Metadata { last_id, max_deleted_id, entries_added } => StreamPart::Metadata {
                last_id: parse_id(&last_id)?,
                max_deleted_id: parse_id(&max_deleted_id)?,
                entries_added,
            },
            Element::Entry { id, fields } => {
                let id = parse_id(&id)?;
                if fields.is_empty() || id == StreamId::default() {
                    return Err(BadLine(format!("entry {id} needs fields and an id above 0-0")));
                }
                let fields =
                    fields.into_iter().map(|(name, value)| Ok((bytes(name)?, bytes(value)?)));
                StreamPart::Entry { id, fields: fields.collect::<Result<_, BadLine>>()? }
            }
            Element::Group { name, last_delivered_id, entries_read } => StreamPart::Group {
                name: bytes(name)?,
                last_delivered_id: parse_id(&last_delivered_id)?,
                entries_read,
            },
            Element::Consumer { group, name, seen_at } => StreamPart::Consumer {
                group: bytes(group)?,
                name: bytes(name)?,
                seen_at_ms: seen_at,
            },
            Element::Pending { group, id, consumer, delivered_at, deliveries } => {
                StreamPart::Pending {
                    group: bytes(group)?,
                    id: parse_id(&id)?,
                    consumer: bytes(consumer)?,
                    delivered_at_ms: delivered_at,
                    deliveries,
                }
            }
        })
    }
}

fn parse_id(text: &str) -> Result<StreamId, BadLine> {
    StreamId::parse(text.as_bytes())
        .map_err(|_| BadLine(format!("\"{text}\" is not a stream id, such as 1700000000000-0")))
}
