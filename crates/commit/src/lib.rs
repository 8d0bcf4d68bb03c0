#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod claim;
mod coordinator;
mod encoding;
mod ids;
mod participant;
mod tally;
mod waiting;

pub use bytes::Bytes;
pub use claim::{Claim, Mode, Span};
pub use coordinator::{Coordinator, Decision, Resolution};
pub use ids::{TransactionId, Vote};
pub use participant::{Grant, Participant};
pub use tally::{Serial, Statement, Tally, Torn};
pub use waiting::{Requester, Waiter};

/// A record or a message was not written by this crate.
#[derive(Debug, thiserror::Error)]
#[error("the record of a transaction is corrupt")]
pub struct CorruptRecord(#[source] prost::DecodeError);
