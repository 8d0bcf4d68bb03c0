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

/// Implements `Serialize` as an object with these fields, in this order. It is for types whose JSON
/// has computed fields; the others derive it.
macro_rules! shape {
    ($type:ty, |$it:ident| { $($field:ident: $value:expr),+ $(,)? }) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                use serde::ser::SerializeStruct as _;
                let $it = self;
                let fields = [$(stringify!($field)),+].len();
                let mut object = serializer.serialize_struct(stringify!($type), fields)?;
                $(object.serialize_field(stringify!($field), &$value)?;)+
                object.end()
            }
        }
    };
}

mod admin;
pub(crate) mod field;
mod keys;
mod monitor;
mod ranges;
mod strong;

pub use keys::{
    decode_context, delete, encode_context, get, get_as, key, put, row, row_as, trace, why,
};
pub use strong::{compare_and_set, increment, with_key};
