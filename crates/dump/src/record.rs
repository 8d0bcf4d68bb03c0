//! The contents of a dump, independent of its format.

use bytes::Bytes;
use kvorum_redis::Kind;

/// A key and its values.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// The key.
    pub key: Bytes,
    /// Its values, newest first. Several values are siblings.
    pub values: Vec<Value>,
}

/// One value of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Value {
    /// The value, or the encoding of a collection.
    pub bytes: Bytes,
    /// The stored number of its type: 0 for a string, else that of a Redis collection. A collection
    /// has no siblings.
    pub tag: u8,
    /// When it expires.
    pub expiry: Expiry,
    /// Set if `bytes` has only a part of a large value, and must not be stored alone.
    pub part: Option<Part>,
    /// The flags of a string that a memcached client has stored. It then has no siblings.
    pub flags: u32,
}

/// The place of a record among the consecutive ones that make up a large value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Part {
    /// Its number, from 1.
    pub number: u64,
    /// Whether it completes the value, and decides its expiry.
    pub is_last: bool,
}

/// When a value expires, according to a dump.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Expiry {
    /// The dump does not specify an expiry; the importer chooses a TTL.
    Unspecified,
    /// The value never expires.
    Never,
    /// Milliseconds since the Unix epoch.
    At(u64),
}

impl Record {
    /// A record with these values, newest first.
    #[must_use]
    pub fn new(key: Bytes, values: Vec<Value>) -> Record {
        Record { key, values }
    }

    /// The size of the key and all values, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.key.len() + self.values.iter().map(|value| value.bytes.len()).sum::<usize>()
    }
}

impl Value {
    /// A string with its expiry.
    #[must_use]
    pub fn new(bytes: Bytes, expiry: Expiry) -> Value {
        Value::typed(Kind::String.tag(), bytes, expiry)
    }

    /// A value of the type with this tag.
    #[must_use]
    pub fn typed(tag: u8, bytes: Bytes, expiry: Expiry) -> Value {
        Value { bytes, tag, expiry, part: None, flags: 0 }
    }

    /// Marks the elements as a [`Part`] of their collection.
    #[must_use]
    pub fn into_part(self, number: u64, is_last: bool) -> Value {
        Value { part: Some(Part { number, is_last }), ..self }
    }

    /// Whether the value is plain bytes, and not a collection.
    #[must_use]
    pub fn is_string(&self) -> bool {
        self.tag == Kind::String.tag()
    }
}
