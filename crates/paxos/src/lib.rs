//! Paxos consensus, which tolerates crashed nodes and lost messages.
//!
//! | Topic | Types |
//! |---|---|
//! | acceptor | [`Acceptor`] |
//! | proposer | [`Proposer`], [`Step`], [`ProposerError`] |
//! | messages | [`Request`], [`Answer`] |
//! | ballot numbers | [`Ballot`] |
//! | a sequence of instances, each with its own acceptors | [`Seat`], [`Heard`] |
//!
#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod acceptor;
mod ballot;
mod error;
mod proposer;
mod seat;

pub use acceptor::{Acceptor, Answer, Request};
pub use ballot::Ballot;
pub use error::ProposerError;
pub use proposer::{Proposer, Step, majority};
pub use seat::{Heard, Seat};
