//! Anti-entropy with Merkle trees: finds where two replicas differ, using little traffic.
//!
//! Each replica maintains a [`Tree`] of its keys. A [`Comparison`] exchanges the hashes of
//! successively smaller hash ranges ([`Part`]s) until it has found the ranges that differ. For each
//! of those, one side sends a [`Listing`] with a few bytes per key, and the other side sends the
//! entries that are missing or outdated.
//!
//! | Topic | Types |
//! |---|---|
//! | all of this for two plain maps | [`Summary`], [`Search`], [`Differences`] |
//! | keyed hashes of keys and versions | [`Secret`], [`KeyHash`], [`Item`] |
//! | the tree and its hash ranges | [`Tree`], [`Part`] |
//! | finding the ranges that differ | [`Comparison`], [`Question`], [`Answer`], [`answer`] |
//! | push and pull | [`Direction`], [`Step`] |
//! | finding the keys that differ | [`Listing`], [`Held`] |
//! | bytes for the network and the disk | [`Message`], [`Tree::to_bytes`], [`DecodeError`] |
//!
#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
#[cfg(test)]
extern crate std;

mod comparison;
mod differences;
mod digest;
mod encoding;
mod field;
mod listing;
mod message;
mod part;
mod summary;
#[cfg(test)]
mod tests;
mod tree;

pub use comparison::{Answer, Comparison, Direction, Mine, Question, Step, answer};
pub use differences::Differences;
pub use digest::{Item, KeyHash, Secret};
pub use encoding::DecodeError;
pub use field::{AsBytes, AsInteger, Field, FromKey};
pub use listing::{BadListing, Held, Listing};
pub use message::Message;
pub use part::{FAN_OUT, MAX_LEVEL, Part};
pub use summary::{Search, Summary};
pub use tree::Tree;
