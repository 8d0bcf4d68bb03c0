//! Logical time for replicated data: causality tracking and event ordering.
//!
//! | Purpose | Type | Source |
//! |---|---|---|
//! | compare versions causally | [`VClock`] | Dynamo (SOSP 2007), section 4.4 |
//! | keep concurrent values as siblings | [`Siblings`] | dotted version vector sets (DAIS 2014) |
//! | track the versions a reader saw | [`Context`], [`Dot`] | dotted version vectors (PODC 2012) |
//! | causal timestamps near wall time | [`Hlc`], [`Timestamp`] | hybrid logical clocks (OPODIS 2014) |
//! | a total order that respects causality | [`Lamport`] | Lamport (CACM 1978) |
//!
//! All types are plain values, with no clock, randomness, threads or I/O. The caller supplies the
//! time and the actor. An actor can be any `Ord` type. For `u64` actors there are canonical byte
//! encodings, whose decoders treat input as untrusted: see [`Limits`], and [`SiblingsView`] for
//! zero-copy reads.
//!
//! [`VClock`], [`Context`] and [`Siblings`] implement `PartialOrd` as the causal order: `a < b` if
//! `a` happened before `b`, and concurrent versions are unordered.
//!
//! The feature `serde` implements `Serialize` and `Deserialize` for the types of the table and for
//! [`Causality`]. Actors are never map keys, so JSON works with any actor type. Deserialising
//! checks the invariants, but not [`Limits`]: bound the size of untrusted input first.
//!
//! The crate has no notion of tombstones, expiry or network messages. Values are opaque.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod causality;
mod codec;
mod context;
mod dot;
mod entries;
mod error;
mod hlc;
mod join;
mod lamport;
mod limits;
mod order;
mod prune;
#[cfg(feature = "serde")]
mod serialization;
mod siblings;
mod timestamp;
mod vclock;

pub use causality::Causality;
pub use context::Context;
pub use dot::Dot;
pub use error::Error;
pub use hlc::Hlc;
pub use lamport::Lamport;
pub use limits::Limits;
pub use siblings::{Siblings, SiblingsView};
pub use timestamp::Timestamp;
pub use vclock::VClock;

/// Compiles the examples of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct ReadmeExamples;
