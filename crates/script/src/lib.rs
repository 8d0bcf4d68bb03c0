#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod arguments;
mod bridge;
mod call;
mod convert;
mod engine;
mod fault;
mod host;
mod library;
mod limits;
mod meter;
mod pattern;
mod sandbox;
mod source;

pub use call::{Call, Outcome, Run, second_key_error};
pub use engine::{check, run, run_in};
pub use limits::{Limit, Limits};
pub use source::{MAX_SOURCE_BYTES, is_read_only, sha1_hex};
