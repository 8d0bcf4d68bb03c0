#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod element;
mod error;
mod format;
mod read;
mod write;

pub use element::{Element, Kind, StreamId};
pub use error::Error;
pub use format::{SIGNATURE_BYTES, is_rdb};
pub use read::{Item, Key, Outcome, Payload, Reader};
pub use write::{Encoder, Head, Writer};
