//! Operations on strong keyspaces, whose keys are linearizable registers.
//!
//! Gets, puts, deletes and scans are the usual [`Operation`](crate::Operation)s. An [`Update`] is a
//! read-modify-write: submit [`Update::into_operation`], and pass the response to
//! [`Updated::from_response`]. `docs/internals/strong.md` explains the protocol.

pub(crate) mod anchor;
mod call;
pub(crate) mod command;
mod quorums;
#[cfg(test)]
mod tests;
pub(crate) mod update;

pub use anchor::ANCHOR_PROTOCOL;
#[doc(hidden)]
pub use anchor::ClientAnchor;
pub use call::{CALL_PROTOCOL, CallInput, Evaluation, Evaluator, MAX_CALL_BYTES, MAX_OUTPUT_BYTES};
pub use command::{Updated, is_update};
pub use kvorum_register::Ballot;
#[doc(hidden)]
pub use kvorum_register::Mutant as StrongMutant;
pub use update::{Condition, Entry, Expiry, Update};

/// The first peer protocol with strong keyspaces.
pub const STRONG_PROTOCOL: u32 = 11;
