//! The JSON shapes of results, as `kvctl -o json` prints them. Needs the feature `serde`.
//!
//! Operator results such as [`Status`](crate::Status), [`Keyspaces`](crate::Keyspaces) and
//! [`LayoutReport`](crate::LayoutReport) implement `Serialize`. Results that are shown together
//! with their key are built by the functions here.
//!
//! The shapes are a stable interface, and do not mirror the Rust fields. Durations are whole
//! milliseconds unless the name has another unit, actors are 16 hexadecimal digits, and bytes that
//! are not UTF-8 are base64 with an `encoding` or `key_encoding` field. Results from
//! `strong` keyspaces have a `version`, which is a decimal string.

mod admin;
pub(crate) mod field;
mod keys;
mod ranges;
mod strong;

pub use keys::{
    decode_context, delete, encode_context, get, get_as, key, put, row, row_as, trace, why,
};
pub use strong::{compare_and_set, increment, with_key};
