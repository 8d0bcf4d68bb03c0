#![doc = include_str!("../README.md")]
#![doc(hidden)]

// The layers, from top to bottom. Imports point down; `cargo xtask layers` checks that.
mod protocol;

mod connection;

mod dispatch;

mod jobs;
mod server;

mod transaction;

mod route;

mod across;
mod by_group;
mod by_key;

mod task;

mod keyless;

mod db;

mod shared;

mod discovery;

mod channels;

mod fault;
mod settings;
mod usage;

pub use protocol::{NAME, Redis};
pub use settings::{RedisPort, SCRIPT_TIMEOUT, Settings};
