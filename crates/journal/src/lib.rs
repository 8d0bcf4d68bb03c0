#![doc = include_str!("../README.md")]
//!
//! ## Terms
//!
//! | term | meaning |
//! |---|---|
//! | register | a key that the caller replicates with Paxos; a journal stores everything in them |
//! | entry | a position of the log; entries cycle through a fixed set of registers, the *slots* |
//! | batch, commit | transactions that are evaluated together, and their effects in the log |
//! | version | the number of a transaction in the journal's order, which its writes get |
//! | row | the value of a key, with its version and expiry |
//! | flush, head | a checkpoint, which writes the changed rows; the record of how far it has come |
//! | root, page, extent | a large value is a root in its row, plus the pages of an extent |
//! | evaluator, miss | the caller's function that runs a transaction; its reason to wait |
//! | receipt, anchor | the stored result of a request; a version below those of all its attempts |
//! | feed, cursor | the committed changes in order; a position among them |
//! | notice | a message that is broadcast once its commit is durable |
//! | chore | a background task that is queued like a request, such as a *sweep* of expired rows |
//! | slice | the part of the work on a large commit that is done in one call |
//! | gap | a span of registers that has only tombstones, and that scans skip |
//! | stray | a row that a journal stores although another journal owns its key |
//!
//! The glossary in Kvorum's manual, `docs/internals/glossary.md`, has these and further terms, each
//! beside the one that other systems use.
#![forbid(unsafe_code)]

mod capacity;
mod extent;
mod feed;
mod format;
pub mod history;
mod io;
mod journal;
mod log;
mod mutant;
mod range;
mod receipts;
mod request;
mod salvage;
mod scan;
mod snapshot;
mod splice;
mod table;
mod transaction;
mod writes;

pub use capacity::{Activity, Capacity, Eviction, Fill, Quota};
pub use extent::Extent;
pub use feed::{Changes, Cursor, Event, Follower, Plan, Watch};
pub use format::peer::PeerRequest;
pub use format::{Corrupt, ENTRY_PREFIX, Notice, Row};
pub use io::{Cache, Conditions, Config, Effect, Found, Io, Ticket, Usage, Wait};
pub use journal::{CommitStats, Intent, Journal, Sleep};
pub use mutant::Mutant;
pub use range::map::{Portion, RangeMap};
pub use range::report::{Bucket, IncomingMove, MoveWait, RangeReport, Sample, Sizes};
pub use range::tally::Tally;
pub use range::{Page, PageRow, Range};
pub use request::{Attempt, Reply, Request};
pub use salvage::{Salvage, Salvaged};
#[doc(hidden)]
pub use scan::gaps::Gaps;
pub use snapshot::{Prepared, Replaced, Snapshot};
pub use transaction::guess::{Detail, Guesses};
pub use transaction::timeline::PastVersion;
pub use transaction::{Counts, Miss, Transaction};
