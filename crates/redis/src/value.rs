//! What a key holds.

use bytes::{Buf, Bytes};

/// The type of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Kind {
    /// A binary string, which is stored as it is.
    String = 0,
    /// A map from fields to strings.
    Hash = 1,
    /// A sequence of strings.
    List = 2,
    /// A set of strings.
    Set = 3,
    /// A set of strings that are ordered by their scores.
    SortedSet = 4,
    /// A log of entries, with its consumer groups.
    Stream = 5,
}

impl Kind {
    const ALL: [Self; 6] =
        [Self::String, Self::Hash, Self::List, Self::Set, Self::SortedSet, Self::Stream];

    /// The number that is stored with a value. It never changes.
    #[must_use]
    pub fn tag(self) -> u8 {
        self as u8
    }

    /// The type with this [`tag`](Self::tag).
    #[must_use]
    pub fn from_tag(tag: u8) -> Option<Self> {
        Self::ALL.get(usize::from(tag)).copied()
    }

    /// The name that `TYPE` returns.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::Stream => "stream",
        }
    }

    /// The type with this [`name`](Self::name), in any case.
    #[must_use]
    pub fn from_name(name: &[u8]) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| name.eq_ignore_ascii_case(kind.name().as_bytes()))
    }
}

/// A key's value and expiry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The type of the value.
    pub kind: Kind,
    /// The string, the encoded collection, or the root of a paged value.
    pub bytes: Bytes,
    /// When the key expires, in milliseconds since the Unix epoch.
    pub expires_at_ms: Option<u64>,
    /// The pages of a [paged](crate::paged) value.
    pub extent: Option<Extent>,
}

impl Entry {
    /// Creates an entry without pages.
    #[must_use]
    pub fn new(kind: Kind, bytes: Bytes, expires_at_ms: Option<u64>) -> Self {
        Self { kind, bytes, expires_at_ms, extent: None }
    }

    /// Decodes a value as a node returns it. The highest bit of the tag marks a root, whose extent
    /// comes first.
    #[doc(hidden)]
    #[must_use]
    pub fn from_tagged(tag: u8, mut bytes: Bytes) -> Option<Self> {
        const ROOT_BIT: u8 = 0x80;

        let mut extent = None;
        if tag & ROOT_BIT != 0 {
            extent = Some(Extent::new(bytes.try_get_u128().ok()?, bytes.try_get_u32().ok()?));
        }
        Some(Self { kind: Kind::from_tag(tag & !ROOT_BIT)?, bytes, expires_at_ms: None, extent })
    }
}

/// The pages that a value owns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Extent {
    /// A random number that no other value has.
    pub id: u128,
    /// The number of pages, which are numbered from 0. It never falls.
    pub count: u32,
}

impl Extent {
    /// Creates an extent.
    #[must_use]
    pub fn new(id: u128, count: u32) -> Self {
        Self { id, count }
    }
}
