//! Admission control for background work, after Dynamo (section 6.5): a feedback loop gives
//! background work the capacity that requests leave free.
//!
//! Start at [`Scheduler`]. It is deterministic, and takes the time as an argument.
//!
#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod controller;
mod scheduler;
#[cfg(test)]
mod tests;

pub use scheduler::{Scheduler, Step, Wait};

/// The bytes of a page that count as one slot.
pub const SLOT_BYTES: u32 = 4 << 10;
/// The slots that each kind of work keeps, however late requests are.
pub const MIN_SLOTS: u32 = 8;
/// The slots of each kind of work on an idle server.
pub const MAX_SLOTS: u32 = 2048;
