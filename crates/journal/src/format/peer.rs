//! What the journals of one key space send to each other.

use bytes::Bytes;
use kvorum_commit::{Mode, Requester, Resolution, TransactionId, Vote};
use prost::{Message, Oneof};

use super::Change;
use crate::capacity::Totals;
use crate::range::map::Assignment;
use crate::{Cursor, Page, PageRow, Range, Watch};

/// A request to a journal from another, or from whoever moves their ranges. It is a protobuf
/// message, and may arrive several times.
#[derive(Clone, PartialEq, Message)]
pub struct PeerRequest {
    #[prost(oneof = "Body", tags = "1, 2, 3, 4, 5, 6, 7, 8")]
    pub(crate) body: Option<Body>,
}

impl PeerRequest {
    /// Whether it prepares writes that can add data. No other request may be refused for lack of
    /// space.
    #[must_use]
    pub fn adds_data(&self) -> bool {
        matches!(&self.body, Some(Body::Lock(request)) if request.adds_data)
    }
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Body {
    #[prost(message, tag = "1")]
    Lock(Box<LockRequest>),
    /// Its writes are a [`Resolved`].
    #[prost(message, tag = "2")]
    Resolve(Resolution),
    /// Asks which of these transactions are over.
    #[prost(message, tag = "3")]
    Inquire(Transactions),
    /// Asks for a response once all committed notices are delivered.
    #[prost(message, tag = "4")]
    AwaitNotices(()),
    /// From the target of a move.
    #[prost(message, tag = "5")]
    Read(Box<CopyRequest>),
    /// The same. Its response is a [`Changes`](crate::Changes), and empty after a gap.
    #[prost(message, tag = "6")]
    Follow(Box<Watch>),
    /// Its response is a [`RangeReport`](crate::RangeReport).
    #[prost(message, tag = "7")]
    Report(Box<ReportRequest>),
    /// Its response is a [`Sizes`](crate::Sizes).
    #[prost(message, tag = "8")]
    Measure(Range),
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct CopyRequest {
    /// The range that is being moved.
    #[prost(message, required, tag = "1")]
    pub(crate) moving: Range,
    /// The rows or pages to read, whether they are locked or have expired.
    #[prost(message, required, tag = "2")]
    pub(crate) part: Range,
    #[prost(uint32, tag = "3")]
    pub(crate) target: u32,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReportRequest {
    #[prost(bool, tag = "1")]
    pub(crate) wants_samples: bool,
    /// A range to take over, and the journal that has it.
    #[prost(message, optional, tag = "2")]
    pub(crate) pull: Option<Range>,
    #[prost(uint32, tag = "3")]
    pub(crate) source: u32,
}

impl Body {
    pub(crate) fn transaction(&self) -> Option<TransactionId> {
        match self {
            Self::Lock(request) => Some(request.transaction),
            Self::Resolve(resolution) => Some(resolution.transaction),
            _ => None,
        }
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct LockRequest {
    #[prost(message, required, tag = "1")]
    pub(crate) transaction: TransactionId,
    #[prost(fixed64, tag = "2")]
    pub(crate) age: u64,
    /// Whether the transaction has no locks, and asks for no others.
    #[prost(bool, tag = "3")]
    pub(crate) is_first: bool,
    #[prost(bool, tag = "4")]
    pub(crate) is_exclusive: bool,
    #[prost(bool, tag = "5")]
    pub(crate) adds_data: bool,
    /// The most that the response may hold.
    #[prost(uint64, tag = "6")]
    pub(crate) limit_bytes: u64,
    #[prost(message, required, tag = "7")]
    pub(crate) wanted: Wanted,
}

impl LockRequest {
    pub(crate) fn mode(&self) -> Mode {
        if self.is_exclusive { Mode::Exclusive } else { Mode::Shared }
    }

    pub(crate) fn requester(&self) -> Requester {
        if self.is_first {
            Requester::first(self.transaction, self.age)
        } else {
            Requester::holder(self.transaction, self.age)
        }
    }
}

/// What an evaluation needs of another journal.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Wanted {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(crate) keys: Vec<Bytes>,
    /// The registers of pages, whose rows the transaction has locked.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) pages: Vec<Bytes>,
    /// The first page of this range.
    #[prost(message, optional, tag = "3")]
    pub(crate) range: Option<Range>,
    /// A lock on all keys, and their number.
    #[prost(bool, tag = "4")]
    pub(crate) is_whole: bool,
    /// Also the deletes of `keys` after this version.
    #[prost(fixed64, optional, tag = "5")]
    pub(crate) deleted_since: Option<u64>,
    /// A lock on a range that is about to move, and the recent deletes in it.
    #[prost(message, optional, tag = "6")]
    pub(crate) handover: Option<Range>,
}

impl Wanted {
    /// A second range is dropped, and the next evaluation asks for it again.
    pub(crate) fn merge(&mut self, other: Self) {
        self.keys.extend(other.keys);
        self.pages.extend(other.pages);
        self.range = self.range.take().or(other.range);
        self.is_whole |= other.is_whole;
        self.deleted_since = self.deleted_since.into_iter().chain(other.deleted_since).min();
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Transactions {
    #[prost(message, repeated, tag = "1")]
    pub(crate) ids: Vec<TransactionId>,
}

/// One journal's share of a transaction's writes.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Resolved {
    #[prost(fixed64, tag = "1")]
    pub(crate) version: u64,
    /// Only their registers and rows count.
    #[prost(message, repeated, tag = "2")]
    pub(crate) changes: Vec<Change>,
    #[prost(message, optional, boxed, tag = "3")]
    pub(crate) handover: Option<Box<Handover>>,
}

/// Tells the source of a move that the coordinator owns the range now.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Handover {
    #[prost(message, required, tag = "1")]
    pub(crate) range: Range,
    #[prost(message, required, tag = "2")]
    pub(crate) totals: Totals,
}

/// Each field answers one kind of request.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PeerResponse {
    /// `None` if the transaction has to abort, and let an older one go first.
    #[prost(message, optional, boxed, tag = "1")]
    pub(crate) locked: Option<Box<Locked>>,
    /// Whether the intent of a resolution has stood until now.
    #[prost(bool, tag = "2")]
    pub(crate) has_stood: bool,
    #[prost(message, repeated, tag = "3")]
    pub(crate) over: Vec<TransactionId>,
    /// The responder's map: if it lacks some of the keys, or has locked all that it has.
    #[prost(message, repeated, tag = "4")]
    pub(crate) ranges: Vec<Assignment>,
    /// For a [`CopyRequest`].
    #[prost(message, optional, tag = "5")]
    pub(crate) page: Option<Page>,
}

/// What was [`Wanted`], as it stays while it is locked.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Locked {
    #[prost(message, required, tag = "1")]
    pub(crate) vote: Vote,
    /// The rows and pages that exist, by register.
    #[prost(message, repeated, tag = "2")]
    pub(crate) found: Vec<PageRow>,
    #[prost(message, optional, tag = "3")]
    pub(crate) page: Option<Page>,
    /// Only their keys and versions count.
    #[prost(message, repeated, tag = "4")]
    pub(crate) deletes: Vec<Change>,
    #[prost(message, required, tag = "5")]
    pub(crate) summary: Summary,
}

/// A journal as a whole, at the time of a lock.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Summary {
    #[prost(fixed64, tag = "1")]
    pub(crate) last_version: u64,
    /// The lowest version that it would give to a transaction.
    #[prost(fixed64, tag = "2")]
    pub(crate) next_version: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) keys: u64,
    #[prost(message, required, tag = "4")]
    pub(crate) cursor: Cursor,
    /// Whether it has reached its limit, and cannot evict.
    #[prost(bool, tag = "5")]
    pub(crate) is_full: bool,
    /// Whether some of its notices are not delivered yet.
    #[prost(bool, tag = "6")]
    pub(crate) has_notices: bool,
}
