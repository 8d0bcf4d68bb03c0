//! The messages between journals that share a key space: for transactions across journals, and for
//! the moves of ranges. `journal/across.rs` explains the protocol and its terms.

use bytes::Bytes;
use kvorum_commit::{Mode, Requester, Resolution, Statement, TransactionId, Vote};
use prost::{Message, Oneof};

use super::Change;
use super::parts::{CopyPart, ResolutionPart};
use crate::capacity::Totals;
use crate::range::map::Assignment;
use crate::{Cursor, Extent, Page, PageRow, Range, Row, Watch};

/// A request to a journal, from another journal or from the component that moves ranges. It is a
/// protobuf message, and may be delivered several times.
#[derive(Clone, PartialEq, Message)]
pub struct PeerRequest {
    #[prost(oneof = "Body", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9, 13, 14, 15, 17")]
    pub(crate) body: Option<Body>,
}

impl PeerRequest {
    /// Whether the request stores the copy of a value, or locks keys for writes that can add data.
    /// Only such a request may be refused for lack of space.
    #[must_use]
    pub fn adds_data(&self) -> bool {
        matches!(&self.body, Some(Body::Lock(request)) if request.adds_data)
            || matches!(self.body, Some(Body::StoreCopy(_)))
    }

    /// Whether the request asks the journal to [take over a range](Self::pull).
    #[must_use]
    pub fn starts_move(&self) -> bool {
        matches!(&self.body, Some(Body::Report(request)) if request.pull.is_some())
    }
}

#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Body {
    #[prost(message, tag = "1")]
    Lock(Box<LockRequest>),
    /// Tells a participant how a transaction has ended. The resolution's `writes` are an encoded
    /// [`Resolved`], or empty if the participant only has to release its locks.
    #[prost(message, tag = "2")]
    Resolve(Resolution),
    /// Asks a coordinator which of these transactions are over, so that their locks can be dropped.
    #[prost(message, tag = "3")]
    Inquire(Transactions),
    /// Asks for a response once the journal has delivered the notices of all its commits so far.
    #[prost(message, tag = "4")]
    AwaitNotices(()),
    /// Tells a journal that older requests wait for these transactions, which must therefore no
    /// longer wait for older ones. A coordinator passes that on to its participants.
    #[prost(message, tag = "17")]
    Wound(Transactions),
    /// From the target of a move: reads rows or pages of the moving range.
    #[prost(message, tag = "5")]
    Read(Box<CopyRequest>),
    /// From the target of a move: reads the source's feed. The response is a
    /// [`Changes`](crate::Changes), or empty if the cursor has expired.
    #[prost(message, tag = "6")]
    Follow(Box<Watch>),
    /// Asks for a [`RangeReport`](crate::RangeReport), and may start a move.
    #[prost(message, tag = "7")]
    Report(Box<ReportRequest>),
    /// Asks for the [`Sizes`](crate::Sizes) of the keys in a range.
    #[prost(message, tag = "8")]
    Measure(Range),
    /// Exchanges statements, to find the transactions that a rollback has left on only one side.
    #[prost(message, tag = "9")]
    Compare(Box<Comparison>),
    #[prost(message, tag = "13")]
    ResolveInParts(Box<ResolutionPart>),
    /// Reads pages of a large value, for its copy in another journal.
    #[prost(message, tag = "14")]
    ReadPages(Range),
    #[prost(message, tag = "15")]
    StoreCopy(Box<CopyPart>),
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Comparison {
    /// The sender.
    #[prost(uint32, tag = "1")]
    pub(crate) journal: u32,
    #[prost(message, required, tag = "2")]
    pub(crate) statement: Statement,
    /// Whether the response should also have the ranges of both journals, and name the others.
    #[prost(bool, tag = "3")]
    pub(crate) is_for_round: bool,
}

/// A leader of the source of a move.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Term {
    #[prost(uint64, tag = "1")]
    pub(crate) epoch: u64,
    /// The end of its commits, as its successor has found them; `None` while it leads.
    #[prost(message, optional, tag = "2")]
    pub(crate) end: Option<Cursor>,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct CopyRequest {
    /// The range that is being moved.
    #[prost(message, required, tag = "1")]
    pub(crate) moving: Range,
    /// The rows or pages to read. They are returned even if they are locked or have expired.
    #[prost(message, required, tag = "2")]
    pub(crate) part: Range,
    #[prost(uint32, tag = "3")]
    pub(crate) target: u32,
    /// Whether the target wants the last uses of the rows, and the recent deletes among their keys.
    #[prost(bool, tag = "20")]
    pub(crate) is_traced: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct ReportRequest {
    #[prost(bool, tag = "1")]
    pub(crate) wants_samples: bool,
    /// See [`Request::awaits_writers`](crate::Request::awaits_writers).
    #[prost(bool, tag = "12")]
    pub(crate) awaits_writers: bool,
    /// If set, the journal starts to take this range over from the journal `source`.
    #[prost(message, optional, tag = "2")]
    pub(crate) pull: Option<Range>,
    #[prost(uint32, tag = "3")]
    pub(crate) source: u32,
    /// If set, the journal gives up its incoming move of this range.
    #[prost(message, optional, tag = "16")]
    pub(crate) cancel: Option<Range>,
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
    /// Whether the request may wait even for an older transaction. Either its transaction holds no
    /// locks and is asking no other journal, or it would be wounded if it caused a deadlock.
    #[prost(bool, tag = "3")]
    pub(crate) may_queue: bool,
    #[prost(bool, tag = "4")]
    pub(crate) is_exclusive: bool,
    #[prost(bool, tag = "5")]
    pub(crate) adds_data: bool,
    /// The limit on the total size of the values of the wanted keys and pages.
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
        if self.may_queue {
            Requester::queueing(self.transaction, self.age)
        } else {
            Requester::holder(self.transaction, self.age)
        }
    }
}

/// The data that a transaction asks another journal to lock and return.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Wanted {
    #[prost(bytes = "bytes", repeated, tag = "1")]
    pub(crate) keys: Vec<Bytes>,
    /// Whether to skip the keys that are not free. Such a request never waits for a lock.
    #[prost(bool, tag = "15")]
    pub(crate) is_optional: bool,
    /// The registers of pages to read, or of the hidden rows of copies. They have no locks: the
    /// lock on their key covers them.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub(crate) pages: Vec<Bytes>,
    /// A range to scan. The response has its first page of rows.
    #[prost(message, optional, tag = "3")]
    pub(crate) range: Option<Range>,
    /// Whether to lock all keys of the journal, as for counting them.
    #[prost(bool, tag = "4")]
    pub(crate) is_whole: bool,
    /// If set, also return the recent deletes of `keys` that have a higher version than this.
    #[prost(fixed64, optional, tag = "5")]
    pub(crate) deleted_since: Option<u64>,
    /// A range that is about to move. The source locks it, and returns its recent deletes.
    #[prost(message, optional, tag = "6")]
    pub(crate) handover: Option<Range>,
    /// Like `keys`, but the response may leave their values out.
    #[prost(bytes = "bytes", repeated, tag = "11")]
    pub(crate) described: Vec<Bytes>,
    /// Whether the rows of `range` are wanted only with their keys and tags.
    #[prost(bool, tag = "12")]
    pub(crate) lists_keys: bool,
    /// Whether the participant may [serve](Locked::served) only the first rows and pages.
    #[prost(bool, tag = "13")]
    pub(crate) may_be_cut: bool,
}

impl Wanted {
    /// Adds `other` to this request. A request scans only one range, so a second one is dropped,
    /// and the next evaluation asks for it again.
    pub(crate) fn merge(&mut self, other: Self) {
        self.keys.extend(other.keys);
        self.pages.extend(other.pages);
        self.described.extend(other.described);
        if self.range.is_none() {
            self.range = other.range;
            self.lists_keys = other.lists_keys;
        }
        self.is_whole |= other.is_whole;
        self.is_optional &= other.is_optional;
        self.deleted_since = self.deleted_since.into_iter().chain(other.deleted_since).min();
    }

    pub(crate) fn all_keys(&self) -> impl Iterator<Item = &Bytes> {
        self.keys.iter().chain(&self.described)
    }

    /// The registers of the rows and pages, in the order in which they are served.
    pub(crate) fn registers(&self) -> impl Iterator<Item = Bytes> {
        self.all_keys().map(|key| Row::register(key)).chain(self.pages.iter().cloned())
    }

    /// The number of [`Self::registers`].
    pub(crate) fn len(&self) -> usize {
        self.keys.len() + self.described.len() + self.pages.len()
    }

    /// Whether the request names no row, page or range to read.
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0 && self.range.is_none()
    }

    /// Keeps the first `count` registers, and returns a request for the others.
    pub(crate) fn keep_first(&mut self, count: usize) -> Self {
        self.keep(count, Vec::split_off)
    }

    /// Keeps `count` registers, and returns a request for the others. This takes no time for those.
    pub(crate) fn keep_last(&mut self, count: usize) -> Self {
        self.keep(count, |list, kept| {
            let last = list.split_off(list.len() - kept);
            core::mem::replace(list, last)
        })
    }

    /// `split` leaves a number of items in a list, and returns the others.
    fn keep(&mut self, mut count: usize, split: fn(&mut Vec<Bytes>, usize) -> Vec<Bytes>) -> Self {
        let mut rest_of = |list: &mut Vec<Bytes>| {
            let kept = count.min(list.len());
            count -= kept;
            if kept == list.len() { Vec::new() } else { split(list, kept) }
        };
        Self {
            keys: rest_of(&mut self.keys),
            described: rest_of(&mut self.described),
            pages: rest_of(&mut self.pages),
            deleted_since: self.deleted_since,
            ..Self::default()
        }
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
    /// The writes. Only `key` and `row` of each change are set.
    #[prost(message, repeated, tag = "2")]
    pub(crate) changes: Vec<Change>,
    #[prost(message, optional, boxed, tag = "3")]
    pub(crate) handover: Option<Box<Handover>>,
}

impl Resolved {
    /// The number of the field `changes`, whose items are encoded one by one.
    pub(crate) const CHANGES_TAG: u32 = 2;
}

/// Tells the source of a move that the range now belongs to the target, which has coordinated the
/// transaction.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Handover {
    #[prost(message, required, tag = "1")]
    pub(crate) range: Range,
    #[prost(message, required, tag = "2")]
    pub(crate) totals: Totals,
    /// For a traced move: the position in the source's feed at which it has locked the range.
    #[prost(message, optional, tag = "19")]
    pub(crate) locked_at: Option<Cursor>,
}

/// The response to a [`PeerRequest`]. Which fields are set depends on the kind of request.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct PeerResponse {
    /// For a lock request: the locked data. `None` if the locks are refused, for example because an
    /// older transaction holds them.
    #[prost(message, optional, boxed, tag = "1")]
    pub(crate) locked: Option<Box<Locked>>,
    /// For a resolution: whether the participant still held the transaction's locks, without
    /// interruption since it granted them.
    #[prost(bool, tag = "2")]
    pub(crate) has_stood: bool,
    #[prost(message, repeated, tag = "3")]
    pub(crate) over: Vec<TransactionId>,
    /// The responder's range map. It is sent if the responder does not own all requested keys, and
    /// with a lock on all keys, so that the requester learns of any further owners.
    #[prost(message, repeated, tag = "4")]
    pub(crate) ranges: Vec<Assignment>,
    /// For a [`CopyRequest`], and for a read of pages.
    #[prost(message, optional, tag = "5")]
    pub(crate) page: Option<Page>,
    /// For a [`Comparison`]: the responder's statement, and the other journals that it knows.
    #[prost(message, optional, tag = "6")]
    pub(crate) statement: Option<Statement>,
    #[prost(uint32, repeated, tag = "7")]
    pub(crate) journals: Vec<u32>,
    /// With the page or the lock for a move: the source's last leaders.
    #[prost(message, repeated, tag = "8")]
    pub(crate) terms: Vec<Term>,
    /// For a [`CopyRequest`]: the recent deletes of the keys that `page` covers. Only `key` and
    /// `version` of each are set.
    #[prost(message, repeated, tag = "22")]
    pub(crate) deletes: Vec<Change>,
    /// For a [`CopyRequest`]: an upper bound for the versions of the deletes that `deletes` lacks.
    #[prost(fixed64, tag = "30")]
    pub(crate) forgotten_version: u64,
    /// For a [`ResolutionPart`]: how many bytes the participant has, unless it needs no more.
    #[prost(uint64, optional, tag = "10")]
    pub(crate) received: Option<u64>,
    /// For a [`CopyPart`]: the copy's id and its number of pages, unless it no longer exists.
    #[prost(message, optional, tag = "11")]
    pub(crate) copy: Option<Extent>,
}

/// The data that was [`Wanted`]. It stays valid as long as the locks are held.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Locked {
    #[prost(message, required, tag = "1")]
    pub(crate) vote: Vote,
    /// The rows and pages that exist, by register.
    #[prost(message, repeated, tag = "2")]
    pub(crate) found: Vec<PageRow>,
    /// The keys of an optional request that were not free, and so are neither locked nor read.
    #[prost(bytes = "bytes", repeated, tag = "14")]
    pub(crate) skipped: Vec<Bytes>,
    #[prost(message, optional, tag = "3")]
    pub(crate) page: Option<Page>,
    /// The deletes that were asked for. Only `key` and `version` of each are set.
    #[prost(message, repeated, tag = "4")]
    pub(crate) deletes: Vec<Change>,
    #[prost(message, required, tag = "5")]
    pub(crate) summary: Summary,
    /// If the request [may be cut](Wanted::may_be_cut), how many of its registers this covers.
    #[prost(uint32, optional, tag = "10")]
    pub(crate) served: Option<u32>,
    /// The rows whose values are left out. They are not in `found`.
    #[prost(message, repeated, tag = "11")]
    pub(crate) described: Vec<Described>,
}

/// A row without its value.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Described {
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) register: Bytes,
    #[prost(message, required, tag = "2")]
    pub(crate) row: Row,
    #[prost(uint64, tag = "3")]
    pub(crate) value_bytes: u64,
}

/// The state of a participant's whole journal at the time when it granted a lock.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Summary {
    #[prost(fixed64, tag = "1")]
    pub(crate) last_version: u64,
    /// The lowest version that the journal would give to its next transaction.
    #[prost(fixed64, tag = "2")]
    pub(crate) next_version: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) keys: u64,
    #[prost(message, required, tag = "4")]
    pub(crate) cursor: Cursor,
    /// Whether the journal is at its size limit, and eviction cannot make room.
    #[prost(bool, tag = "5")]
    pub(crate) is_full: bool,
    /// Whether the journal has notices that are not delivered yet.
    #[prost(bool, tag = "6")]
    pub(crate) has_notices: bool,
}
