//! Converts between collections and the elements of Redis's own format, for `DUMP`, `RESTORE`,
//! imports and exports. Only for Kvorum's own crates.

use bytes::Bytes;
use kvorum_rdb::{self as rdb, Element};

use super::{Collection, StreamPart};
use crate::Kind;

/// The memory of elements at which a chunk is full.
const CHUNK_BYTES: usize = 256 << 10;
/// What each string of an element counts besides its contents.
const BYTES_PER_STRING: usize = 32;

/// Gathers elements for [`Database::append`](crate::database::Database::append).
#[derive(Debug)]
pub struct Chunk {
    elements: Collection,
    memory_bytes: usize,
    min_flat_bytes: usize,
}

/// The type in this crate.
#[must_use]
pub fn own_kind(kind: rdb::Kind) -> Kind {
    match kind {
        rdb::Kind::String => Kind::String,
        rdb::Kind::List => Kind::List,
        rdb::Kind::Set => Kind::Set,
        rdb::Kind::SortedSet => Kind::SortedSet,
        rdb::Kind::Hash => Kind::Hash,
        rdb::Kind::Stream => Kind::Stream,
    }
}

/// The type in Redis's format.
#[must_use]
pub fn rdb_kind(kind: Kind) -> rdb::Kind {
    match kind {
        Kind::String => rdb::Kind::String,
        Kind::List => rdb::Kind::List,
        Kind::Set => rdb::Kind::Set,
        Kind::SortedSet => rdb::Kind::SortedSet,
        Kind::Hash => rdb::Kind::Hash,
        Kind::Stream => rdb::Kind::Stream,
    }
}

/// Adds the elements to a value of their type.
pub fn encode(elements: Collection, encoder: &mut rdb::Encoder, body: &mut Vec<u8>) {
    match elements {
        Collection::List(members) | Collection::Set(members) => {
            for member in members {
                encoder.push(Element::Member(member), body);
            }
        }
        Collection::SortedSet(members) => {
            for (member, score) in members {
                encoder.push(Element::Scored { member, score }, body);
            }
        }
        Collection::Hash(fields) => {
            for (name, value) in fields {
                encoder.push(Element::Field { name, value, expires_at_ms: None }, body);
            }
        }
        Collection::Stream(parts) => {
            for part in parts {
                encoder.push(element_of(part), body);
            }
        }
    }
}

impl Chunk {
    /// A chunk without elements.
    ///
    /// # Panics
    /// If the type is [`Kind::String`].
    #[must_use]
    pub fn new(kind: Kind) -> Self {
        let elements = Collection::decode(kind, &Bytes::new()).expect("the type is a collection");
        Self { elements, memory_bytes: 0, min_flat_bytes: 0 }
    }

    /// Adds an element. A field loses its own TTL.
    ///
    /// # Panics
    /// If the element is of another type.
    pub fn push(&mut self, element: Element) {
        let mut strings = 1;
        let bytes = match (&mut self.elements, element) {
            (Collection::List(members) | Collection::Set(members), Element::Member(member)) => {
                let bytes = member.len();
                members.push(member);
                bytes
            }
            (Collection::SortedSet(members), Element::Scored { member, score }) => {
                let bytes = member.len() + size_of_val(&score);
                members.push((member, score));
                bytes
            }
            (Collection::Hash(fields), Element::Field { name, value, .. }) => {
                let bytes = name.len() + value.len();
                strings = 2;
                fields.push((name, value));
                bytes
            }
            (Collection::Stream(parts), element) => {
                let part = part_of(element);
                let bytes = part.size();
                if let StreamPart::Entry { fields, .. } = &part {
                    strings += 2 * fields.len();
                }
                parts.push(part);
                bytes
            }
            _ => panic!("an element has the type of its value"),
        };
        self.memory_bytes += bytes + strings * BYTES_PER_STRING;
        self.min_flat_bytes += bytes + strings;
    }

    /// Whether it has no elements.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.memory_bytes == 0
    }

    /// Whether it should be stored before it gets more elements.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.memory_bytes >= CHUNK_BYTES
    }

    /// About the memory of its elements.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    /// A lower bound for the encoded size of distinct elements, unless they are those of a stream.
    #[must_use]
    pub fn min_flat_bytes(&self) -> usize {
        self.min_flat_bytes
    }

    /// Returns the elements, and leaves none.
    pub fn take(&mut self) -> Collection {
        let empty = Self::new(self.elements.kind());
        std::mem::replace(self, empty).elements
    }
}

fn part_of(element: Element) -> StreamPart {
    match element {
        Element::Entry { id, fields } => StreamPart::Entry { id: id.into(), fields },
        Element::Metadata { last_id, max_deleted_id, entries_added } => StreamPart::Metadata {
            last_id: last_id.into(),
            max_deleted_id: max_deleted_id.into(),
            entries_added,
        },
        Element::Group { name, last_delivered_id, entries_read } => {
            StreamPart::Group { name, last_delivered_id: last_delivered_id.into(), entries_read }
        }
        Element::Consumer { group, name, seen_at_ms } => {
            StreamPart::Consumer { group, name, seen_at_ms }
        }
        Element::Pending { group, id, consumer, delivered_at_ms, deliveries } => {
            StreamPart::Pending { group, id: id.into(), consumer, delivered_at_ms, deliveries }
        }
        _ => panic!("an element has the type of its value"),
    }
}

fn element_of(part: StreamPart) -> Element {
    match part {
        StreamPart::Entry { id, fields } => Element::Entry { id: id.into(), fields },
        StreamPart::Metadata { last_id, max_deleted_id, entries_added } => Element::Metadata {
            last_id: last_id.into(),
            max_deleted_id: max_deleted_id.into(),
            entries_added,
        },
        StreamPart::Group { name, last_delivered_id, entries_read } => {
            Element::Group { name, last_delivered_id: last_delivered_id.into(), entries_read }
        }
        StreamPart::Consumer { group, name, seen_at_ms } => {
            Element::Consumer { group, name, seen_at_ms }
        }
        StreamPart::Pending { group, id, consumer, delivered_at_ms, deliveries } => {
            Element::Pending { group, id: id.into(), consumer, delivered_at_ms, deliveries }
        }
    }
}
