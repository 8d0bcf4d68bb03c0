//! Hinted handoff: decides which missed writes a node stores for an unavailable replica, and when
//! to replay them.
//!
//! A node durably stores the writes that an unavailable replica (the *target*) has missed.
//! [`Hints`] decides whether to accept a hint, in which order and how fast to replay a target's
//! hints when it returns, and when to drop a hint. It holds no records or keys, and has no clock or
//! socket: the caller stores the hints, executes each [`Effect`] and reports each [`Input`].
//!
//! [`Hints`] is deterministic, and takes two kinds of time as arguments. A monotonic
//! [`core::time::Duration`] since an epoch of the caller's choice drives timers. Unix time in
//! milliseconds gives the age of hints, which must survive a restart.
//!
//! | Topic | Types |
//! |---|---|
//! | a complete store in memory | [`MemoryStore`], [`Record`], [`Delivery`] |
//! | state machine | [`Hints`] |
//! | admission results, inputs and effects | [`Taken`]; [`Input`]; [`Effect`] |
//! | hint attributes | [`Seq`], [`Kind`] |
//! | per-target statistics | [`Summary`] |
//! | settings | [`Config`] |
//!
#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod bucket;
mod config;
mod hints;
mod io;
mod memory;
mod partition;
mod seq;
mod target;

#[cfg(test)]
mod tests;

pub use config::Config;
pub use hints::Hints;
pub use io::{Effect, Input, Kind, Summary, Taken};
pub use memory::{Delivery, DeliveryId, MemoryStore, Record};
pub use seq::Seq;
