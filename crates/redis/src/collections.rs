//! Hashes, lists, sets, sorted sets and streams. Each is stored as one value, unless it is
//! [paged](crate::paged).
//!
//! # Encoding
//!
//! This is a stored format, so it never changes. The empty collection is zero bytes. Any other is
//! the number of its elements, followed by the elements. A *string* is its length followed by its
//! bytes. Numbers and lengths are unsigned LEB128 in the shortest form.
//!
//! | type | element | order |
//! |---|---|---|
//! | hash | field string, value string | insertion; fields are distinct |
//! | list | string | head to tail |
//! | set | member string | see below; members are distinct |
//! | sorted set | member string, score | by score, then by member bytes; members are distinct |
//! | stream | key string, value string of a [`StreamPart`] | by key; keys are distinct |
//!
//! A score is a little-endian IEEE 754 double other than NaN and negative zero.
//!
//! Set members are ordered by length, then by bytes. Those that start with `-` come first, in the
//! reverse of that order. Integers are therefore in numeric order without being parsed.

mod algebra;
mod arguments;
pub(crate) mod build;
mod convert;
mod encoding;
mod fields;
mod hash;
mod list;
#[doc(hidden)]
pub mod rdb;
mod sample;
mod scan;
mod set;
mod sort;
mod sorted_set;
mod splice;
mod stored;
pub(crate) mod streams;
#[cfg(test)]
mod tests;
pub(crate) mod trees;

pub(crate) use arguments::{is, timeout};
pub use convert::{Collection, EncodingError, validate};
pub(crate) use convert::{append, encode_records};
pub(crate) use hash::HASHES;
pub(crate) use list::LISTS;
pub(crate) use scan::parse_cursor;
pub(crate) use set::SETS;
pub(crate) use sort::{SORTING, Sort};
pub(crate) use sorted_set::{GEO, SORTED_SETS, geo_destination};
pub(crate) use stored::Stored;
pub use streams::{StreamId, StreamPart};

/// The number of elements that a flat collection states.
pub(crate) fn flat_length(kind: crate::Kind, bytes: &[u8]) -> Option<u64> {
    encoding::Elements::open(kind, bytes).map(|(count, _)| count as u64)
}
