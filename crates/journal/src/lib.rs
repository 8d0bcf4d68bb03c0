#![doc = include_str!("../README.md")]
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
pub use feed::{Changes, Cursor, Event, Watch};
pub use format::peer::PeerRequest;
pub use format::{Corrupt, ENTRY_PREFIX, Notice, Row};
pub use io::{Cache, Conditions, Config, Effect, Found, Io, Ticket, Usage, Wait};
pub use journal::{CommitStats, Intent, Journal, Sleep};
pub use mutant::Mutant;
pub use range::map::{Portion, RangeMap};
pub use range::report::{Bucket, IncomingMove, RangeReport, Sample, Sizes};
pub use range::{Page, PageRow, Range};
pub use request::{Attempt, Reply, Request};
pub use salvage::{Salvage, Salvaged};
pub use snapshot::{Replaced, Snapshot};
pub use transaction::{Counts, Miss, Transaction};
