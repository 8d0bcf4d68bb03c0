//! Hashes, lists, sets and sorted sets, each of which is stored as one value.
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
//!
//! A score is a little-endian IEEE 754 double other than NaN and negative zero.
//!
//! Set members are ordered by length, then by bytes. Those that start with `-` come first, in the
//! reverse of that order. Integers are therefore in numeric order without being parsed.

mod convert;
mod encoding;

pub use convert::{Collection, EncodingError, validate};
