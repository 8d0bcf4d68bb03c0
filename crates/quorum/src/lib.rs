//! Quorum coordination of one replicated write or read: how many responses are enough, and when to
//! stop waiting.
//!
//! This crate makes the *decisions*. It counts responses against a [`Requirement`], contacts
//! further replicas when some fail or are slow ([`Read`]), requests fallback nodes and hints when a
//! replica misses a write ([`Write`]), writes back the result of a strict read ([`Repair`]), and
//! reports each operation's [`Outcome`] exactly once. It has no messages, values, versions, clock
//! or socket. The caller executes each [`Effect`], reports each [`Input`], selects the fallback
//! nodes, stores the hints, and merges the responses. Start with [`Quorums`].
//!
//! All types are deterministic, fixed-size state machines. Time is a [`core::time::Duration`] since
//! an epoch of the caller's choice. The crate never allocates: outside its tests it uses neither
//! `std` nor `alloc`. Only the caller's collection of effects may grow.
//!
#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]

#[cfg(test)]
extern crate std;

mod budget;
mod effect;
mod error;
mod fallbacks;
mod latency;
mod lateness;
mod level;
#[cfg(test)]
mod oracle;
mod quorums;
mod read;
mod repair;
mod replicas;
mod requirement;
mod tally;
mod write;

pub use budget::HedgeBudget;
pub use effect::{Effect, Input, Outcome};
pub use error::Error;
pub use latency::Latency;
pub use lateness::Lateness;
pub use level::Level;
pub use quorums::Quorums;
pub use read::{Hedge, Read, ReadConfig};
pub use repair::Repair;
pub use replicas::ReplicaSet;
pub use requirement::{QuorumSet, Requirement};
pub use write::{Write, WriteConfig};
