#![doc = include_str!("../README.md")]
#![doc(hidden)]
#![forbid(unsafe_code)]

// The port, from top to bottom.
mod protocol;

mod connection;
mod stream;

mod client;

mod combiner;
mod stats;

// These do no I/O.
mod arrival;
mod binary;
mod command;
mod flush;
mod leader;
mod parser;
mod reply;

pub use parser::Parser;
pub use protocol::{DEFAULT_KEYSPACE, LISTEN_KEY, Memcached};
