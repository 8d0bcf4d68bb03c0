//! Encodes one value, without knowing its size beforehand.

use super::primitives::put_string;
use super::stream::Stream;
use crate::format::code;
use crate::{Element, Kind};

/// Turns the elements of a value into its *body*, and finally into the [`Head`] that comes before
/// the body. The caller keeps the body meanwhile, and may move it to a file after any call.
#[derive(Debug)]
pub struct Encoder {
    kind: Kind,
    /// The bytes of a string, or the elements of a collection.
    count: u64,
    stream: Stream,
}

/// The encoding and the size of a value, for a [`Writer`](crate::Writer).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    pub(super) code: u8,
    pub(super) count: u64,
    pub(super) has_disputed_size: bool,
}

impl Encoder {
    /// Starts a value. A server refuses a list, set, sorted set or hash without elements, and one
    /// with a repeated member or field.
    #[must_use]
    pub fn new(kind: Kind) -> Self {
        Self { kind, count: 0, stream: Stream::default() }
    }

    /// Makes a stream fit Redis 5 and 6, by leaving out the counters that those do not have.
    #[must_use]
    pub fn without_counters(mut self) -> Self {
        self.stream.omits_counters = true;
        self
    }

    /// Writes a [disputed size](Head::has_disputed_size) as Redis 8.8 and Valkey 9.1 do, and not as
    /// Redis 7.4 and earlier do.
    #[must_use]
    pub fn with_short_sizes(mut self) -> Self {
        self.stream.has_short_sizes = true;
        self
    }

    /// Adds an element. The parts of a stream may come in any order, but its entries must ascend.
    /// A group or a consumer that is only mentioned is created.
    ///
    /// # Panics
    /// If the element is of another [`Kind`], or is an entry that is out of order or has 4 GiB.
    pub fn push(&mut self, element: Element, body: &mut Vec<u8>) {
        match (self.kind, element) {
            (Kind::Stream, element) => return self.stream.push(element, body),
            (Kind::String, Element::Piece(bytes)) => {
                self.count += bytes.len() as u64;
                return body.extend_from_slice(&bytes);
            }
            (Kind::List | Kind::Set, Element::Member(member)) => put_string(body, &member),
            (Kind::SortedSet, Element::Scored { member, score }) => {
                put_string(body, &member);
                body.extend_from_slice(&score.to_le_bytes());
            }
            (Kind::Hash, Element::Field { name, value, .. }) => {
                put_string(body, &name);
                put_string(body, &value);
            }
            (kind, _) => panic!("the element does not belong to a {kind:?}"),
        }
        self.count += 1;
    }

    /// Completes the body.
    #[must_use]
    pub fn finish(self, body: &mut Vec<u8>) -> Head {
        let code = match self.kind {
            Kind::Stream => return self.stream.finish(body),
            Kind::String => code::STRING,
            Kind::List => code::LIST,
            Kind::Set => code::SET,
            Kind::SortedSet => code::SORTED_SET,
            Kind::Hash => code::HASH,
        };
        Head { code, count: self.count, has_disputed_size: false }
    }
}

impl Head {
    /// Whether the value is a stream with a string of exactly 16,378, 2,097,146 or 268,435,450
    /// bytes. Older and newer servers encode those differently, and misread each other's form.
    #[must_use]
    pub fn has_disputed_size(self) -> bool {
        self.has_disputed_size
    }

    /// Whether the value is a stream with counters, which only Redis 7 or later and Valkey load.
    #[must_use]
    pub fn needs_redis_7(self) -> bool {
        self.code == code::STREAM_COUNTERS
    }
}
