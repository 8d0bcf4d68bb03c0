//! Operations on strong keyspaces, whose keys are linearizable registers.
//!
//! Gets, puts, deletes and scans are the usual operations. An [`Update`] is a read-modify-write:
//! submit [`ClientOperation::update`](crate::ClientOperation::update), and call
//! [`into_updated`](crate::ClientResponse::into_updated) on the response.
//! `docs/internals/strong.md` explains the protocol.

pub(crate) mod anchor;
mod call;
pub(crate) mod command;
pub mod history;
pub(crate) mod journal;
pub(crate) mod paged;
mod procedure;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod transaction;
pub(crate) mod update;

#[doc(hidden)]
pub use anchor::ClientAnchor;
pub use call::{CallInput, Evaluation, Evaluator, MAX_CALL_BYTES, MAX_OUTPUT_BYTES};
pub use command::{KeyCommand, Outcome, Updated};
pub use journal::{CacheStats, FeedPosition, HeldLock, JournalStats};
pub use kvorum_register::Ballot;
#[doc(hidden)]
pub use kvorum_register::Mutant as StrongMutant;
pub use paged::{ROOT_TAG, Staging};
pub use procedure::{Interpreter, InterpreterId, Invocation, Procedure, ProcedureInput};
pub use transaction::{MAX_TRANSACTION_BYTES, Step, Test, Transacted, Transaction};
pub use update::{Condition, Expiry, Update};
