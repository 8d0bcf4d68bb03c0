//! The stored format of a journal. Everything is in *registers*: keys that the caller replicates
//! with Paxos. The first byte of a register's key is its [`Kind`], and the values are protobuf.
//!
//! ```text
//! row      0 | key                      a `Row`
//! due      1 | time (8) | register      empty: the expiry index
//! entry    2 | inverted slot (4)        an `Entry`: a `Commit`, or a part of one
//! head     3                            the `Head`
//! page     4 | extent (16) | number (4) a `Row` with only a value and a version
//! unowned  5 | extent (16)              a `Row` that holds an extent until it is freed
//! segment  6 | number (8)               a `Row` whose value is a `Segment` of the eviction queue
//! record   7 | number (4)               a `Row` with a part of an intent, a decision, a move or a tally
//! uses     8 | number (4)               a `Row` whose value is a `Part` of the sketch of uses
//! ```

pub(crate) mod parts;
pub(crate) mod peer;

use bytes::Bytes;
use prost::Message;

use crate::capacity::Ledger;
use crate::history::Progress;
use crate::splice::Splice;
use crate::{Cursor, Extent, Fill, Range};

/// The error for a register whose content no journal can have written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the journal is corrupt: {0}")]
pub struct Corrupt(pub(crate) String);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Row = 0,
    Due = 1,
    Entry = 2,
    Head = 3,
    Page = 4,
    Unowned = 5,
    Segment = 6,
    Record = 7,
    Uses = 8,
}

impl Kind {
    pub(crate) const COUNT: usize = 9;

    pub(crate) fn holds(self, register: &[u8]) -> bool {
        register.first() == Some(&(self as u8))
    }

    /// Whether transactions read and write this register: a row, a page or a hidden row.
    pub(crate) fn holds_data(register: &[u8]) -> bool {
        [Self::Row, Self::Page, Self::Unowned].iter().any(|kind| kind.holds(register))
    }

    pub(crate) fn key(self, rest: &[u8]) -> Bytes {
        [&[self as u8], rest].concat().into()
    }
}

/// The first byte of the registers that hold entries, for diagnostics.
#[doc(hidden)]
pub const ENTRY_PREFIX: u8 = Kind::Entry as u8;

/// The register of the entry at a position. Entries cycle through `slots` registers.
///
/// The slot number is inverted, so that later entries sort first. A replica that copies the
/// registers in key order then finishes, instead of chasing the entries of a busy journal.
pub(crate) fn entry_key(position: u64, slots: u32) -> Bytes {
    Kind::Entry.key(&(!((position % u64::from(slots)) as u32)).to_be_bytes())
}

pub(crate) fn due_item(time_ms: u64, key: &[u8]) -> Bytes {
    [&time_ms.to_be_bytes(), key].concat().into()
}

pub(crate) fn due_time(item: &[u8]) -> u64 {
    item.first_chunk().map_or(0, |time| u64::from_be_bytes(*time))
}

pub(crate) fn encode(message: &impl Message) -> Bytes {
    message.encode_to_vec().into()
}

pub(crate) fn decode<T: Message + Default>(bytes: Bytes) -> Result<T, Corrupt> {
    T::decode(bytes).map_err(|error| Corrupt(error.to_string()))
}

/// The first byte of an encoded [`Row`] whose value is not empty.
const VALUE_FIELD: u8 = 0x0a;

/// The value of a key, with its metadata.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Row {
    /// The value.
    #[prost(bytes = "bytes", tag = "1")]
    pub value: Bytes,
    /// The type of the value, which the journal does not interpret.
    #[prost(uint32, tag = "2")]
    pub tag: u32,
    /// When the row expires, in milliseconds since the Unix epoch.
    #[prost(uint64, optional, tag = "3")]
    pub expires_at_ms: Option<u64>,
    /// The version of the transaction that wrote the row.
    #[prost(fixed64, tag = "4")]
    pub version: u64,
    /// The time under which the row is listed in the expiry index. Extending the expiry leaves this
    /// unchanged, and the sweep moves the item once this time comes.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) due_ms: Option<u64>,
    /// The pages that the row owns, if the value is large.
    #[prost(message, optional, tag = "6")]
    pub extent: Option<Extent>,
    /// The journal's version when a write last added the key to the eviction queue; 0 if the row
    /// was written without a size limit, was copied by a move, or was never evictable. A census
    /// queues the key without changing this. An item of the queue with another number is stale.
    #[prost(fixed64, tag = "7")]
    pub(crate) queued: u64,
    /// In a row that a move has copied: the Unix time of its last use at the source, or 0.
    #[prost(uint64, tag = "24")]
    pub(crate) used_ms: u64,
    /// In a [summary](Self::summary): the size of the value that it leaves out. A stored row has 0.
    #[prost(uint32, tag = "25")]
    pub(crate) omitted_bytes: u32,
}

impl Row {
    /// A value that does not expire.
    pub fn new(value: impl Into<Bytes>) -> Self {
        Self { value: value.into(), ..Self::default() }
    }

    /// The register to which a key's row is flushed, for diagnostics.
    #[must_use]
    pub fn register(key: &[u8]) -> Bytes {
        Kind::Row.key(key)
    }

    /// The opposite of [`Self::register`]; `None` if the register holds no row.
    #[doc(hidden)]
    #[must_use]
    pub fn key_of_register(register: &[u8]) -> Option<&[u8]> {
        register.strip_prefix(&[Kind::Row as u8])
    }

    /// A quick test on an encoded row, far faster than decoding it. True means that the row may
    /// have an extent. False means that it has none, provided that its value is not empty, and that
    /// its version and both halves of the extent's id are nonzero, as with a random id.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn may_have_extent(encoded: &[u8]) -> bool {
        const VERSION_AND_EXTENT_BYTES: usize = 9 + 20;

        let Some(mut rest) = encoded.strip_prefix(&[VALUE_FIELD]) else { return false };
        prost::decode_length_delimiter(&mut rest)
            .is_ok_and(|length| rest.len().saturating_sub(length) >= VERSION_AND_EXTENT_BYTES)
    }

    /// The *summary* of an encoded row: the same row without its value. It serves the reads that
    /// need only [metadata](crate::Detail::Metadata), and takes constant time.
    ///
    /// Returns `None` if the bytes are no row, if the value is empty, and for a root, whose value
    /// tells the size of its pages.
    #[must_use]
    pub fn summary(encoded: &[u8]) -> Option<Vec<u8>> {
        const MAX_METADATA_BYTES: usize = 128;

        let mut rest = encoded.strip_prefix(&[VALUE_FIELD])?;
        let length = prost::decode_length_delimiter(&mut rest).ok()?;
        let metadata = rest.get(length..).filter(|bytes| bytes.len() <= MAX_METADATA_BYTES)?;
        let row = Self::decode(metadata).ok()?;
        if row.extent.is_some() {
            return None;
        }
        Some(Self { omitted_bytes: length.try_into().ok()?, ..row }.encode_to_vec())
    }

    /// The size of the value, even if this is a summary.
    pub(crate) fn value_bytes(&self) -> usize {
        self.value.len() + self.omitted_bytes as usize
    }

    /// Makes this row its own [summary](Self::summary), unless it is a root.
    pub(crate) fn omit_value(&mut self) {
        if self.extent.is_none() {
            self.omitted_bytes += core::mem::take(&mut self.value).len() as u32;
        }
    }

    /// The row's extent, if that has at least one page.
    pub(crate) fn pages(&self) -> Option<Extent> {
        self.extent.filter(|extent| extent.count > 0)
    }

    pub(crate) fn is_expired(&self, expired_ms: Option<u64>) -> bool {
        self.expires_at_ms.is_some() && self.expires_at_ms <= expired_ms
    }
}

/// One position of the log. It holds an encoded [`Commit`], or one part of a large one.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(crate) position: u64,
    /// The index of this part within its commit, from 0.
    #[prost(uint64, tag = "2")]
    pub(crate) part: u64,
    #[prost(bool, tag = "3")]
    pub(crate) has_more: bool,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) bytes: Bytes,
}

/// The effects of a batch of transactions, which the log commits atomically.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Commit {
    #[prost(message, repeated, tag = "1")]
    pub(crate) changes: Vec<Change>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) receipts: Vec<Receipt>,
    #[prost(message, required, tag = "3")]
    pub(crate) state: State,
    #[prost(message, repeated, tag = "4")]
    pub(crate) notices: Vec<Notice>,
    /// During a census (a recount of the rows), the first key that has not been counted yet.
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) census_key: Bytes,
}

impl Commit {
    /// The numbers of the fields `changes` and `notices`, which are encoded and decoded one by one.
    pub(crate) const CHANGES_TAG: u32 = 1;
    pub(crate) const NOTICES_TAG: u32 = 4;

    /// The number of changes and notices.
    pub(crate) fn rows(&self) -> usize {
        self.changes.len() + self.notices.len()
    }

    /// The keys that this commit deletes at a version above `version`, each with that version.
    pub(crate) fn deleted_since(&self, version: u64) -> impl Iterator<Item = (&[u8], u64)> {
        self.changes
            .iter()
            .filter(move |change| change.version > version && Kind::Row.holds(&change.key))
            .map(|change| (&change.key[1..], change.version))
    }
}

/// A message that the caller broadcasts once its commit is durable, as for pub/sub.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Notice {
    /// A transaction's [message](crate::Transaction::announce), or an expired or evicted key.
    #[prost(bytes = "bytes", tag = "1")]
    pub bytes: Bytes,
    /// Whether `bytes` is a key that has expired.
    #[prost(bool, tag = "2")]
    pub is_expiry: bool,
    /// Whether `bytes` is a key that was evicted.
    #[prost(bool, tag = "3")]
    pub is_eviction: bool,
}

/// The write or delete of one register within a commit.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Change {
    /// The register. Empty if the change marks a move, or is the placeholder of a page write that a
    /// later change of the commit has replaced.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(message, optional, boxed, tag = "2")]
    pub(crate) row: Option<Box<Row>>,
    /// The version of a delete. A write has its version in its row.
    #[prost(fixed64, tag = "3")]
    pub(crate) version: u64,
    #[prost(uint64, optional, tag = "4")]
    pub(crate) old_due_ms: Option<u64>,
    /// Without a row: the key has expired. With a row: a sweep has moved the row's item in the
    /// expiry index, and the value is unchanged.
    #[prost(bool, tag = "5")]
    pub(crate) is_expiry: bool,
    /// Whether the next change belongs to the same transaction.
    #[prost(bool, tag = "6")]
    pub(crate) has_more: bool,
    /// Set if `row` holds only the changed bytes of a page.
    #[prost(message, optional, boxed, tag = "7")]
    pub(crate) splice: Option<Box<Splice>>,
    #[prost(bool, tag = "8")]
    pub(crate) is_eviction: bool,
    /// Whether the row is *stray*: its key is outside the journal's ranges, as during a move. A
    /// stray row is in no count and no feed, and neither are the pages that are copied for it.
    #[prost(bool, tag = "9")]
    pub(crate) is_stray: bool,
    /// Set, with an empty `key`, if this range has moved to or from the journal. Feeds that cover
    /// some of its keys stop or end at this change.
    #[prost(message, optional, boxed, tag = "10")]
    pub(crate) moved: Option<Box<Range>>,
}

impl Change {
    /// Whether the watchers of its key see it.
    pub(crate) fn is_event(&self) -> bool {
        Kind::Row.holds(&self.key) && !self.is_stray && !(self.is_expiry && self.row.is_some())
    }
}

/// The record that a request has run: its id, version and output. A retry that finds the receipt
/// gets that output, and does not run again.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Receipt {
    #[prost(fixed64, tag = "1")]
    pub(crate) id_high: u64,
    #[prost(fixed64, tag = "2")]
    pub(crate) id_low: u64,
    #[prost(fixed64, tag = "3")]
    pub(crate) version: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) output: Bytes,
}

impl Receipt {
    pub(crate) fn id(&self) -> u128 {
        u128::from(self.id_high) << 64 | u128::from(self.id_low)
    }
}

/// The journal's counters as of one commit. Every commit stores them, so recovery needs no scan.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct State {
    /// The highest version that the journal has issued.
    #[prost(fixed64, tag = "1")]
    pub(crate) version: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) unix_ms: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) keys: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) expiring: u64,
    /// How far the sweep has come: the expiry index has no item before this time, and new items are
    /// put after it.
    #[prost(uint64, tag = "5")]
    pub(crate) swept_ms: u64,
    /// The number of commits with notices.
    #[prost(uint64, tag = "6")]
    pub(crate) announcements: u64,
    /// The number of extents that no row owns.
    #[prost(uint64, tag = "7")]
    pub(crate) unowned: u64,
    /// The feed position after the last change of a row. A cursor at or after it has missed no
    /// row's change, even if later entries are trimmed. `None` in commits of older releases.
    #[prost(message, optional, tag = "8")]
    pub(crate) quiet_from: Option<Cursor>,
    #[prost(fixed64, optional, tag = "9")]
    pub(crate) adoption: Option<u64>,
    /// The state of eviction. Set once the journal has had a size limit.
    #[prost(message, optional, tag = "10")]
    pub(crate) ledger: Option<Ledger>,
    #[prost(uint64, tag = "11")]
    pub(crate) expired_keys: u64,
    /// An upper bound for the versions of all deletes of rows so far. `None` in commits of older
    /// releases.
    #[prost(fixed64, optional, tag = "20")]
    pub(crate) deleted_version: Option<u64>,
    /// An upper bound for the versions of the deletes that moves have not carried over, because
    /// their sources had forgotten them.
    #[prost(fixed64, tag = "21")]
    pub(crate) forgotten_by_sources: u64,
}

impl State {
    /// An upper bound for the versions of all deletes of rows so far.
    pub(crate) fn last_delete(&self) -> u64 {
        self.deleted_version.unwrap_or(self.version)
    }

    /// The journal's size; `None` if it has no size limit.
    pub(crate) fn fill(&self) -> Option<Fill> {
        let ledger = self.ledger.as_ref()?;
        ledger.policy.map(|_| ledger.fill)
    }
}

/// A point in the log, at the end of a commit, with the journal's state there. It is like the index
/// and metadata of a Raft snapshot.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Mark {
    #[prost(uint64, tag = "1")]
    pub(crate) position: u64,
    /// The total size of all commits up to this point.
    #[prost(uint64, tag = "2")]
    pub(crate) bytes: u64,
    #[prost(message, required, tag = "3")]
    pub(crate) state: State,
}

impl Mark {
    pub(crate) fn progress(&self) -> Progress {
        Progress { position: self.position, keys: self.state.keys }
    }
}

/// The journal's checkpoint record: how far the rows are flushed, and which entries still exist.
///
/// The positions are ordered: `deleted <= trimmed <= replayed <= flushed`.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Head {
    /// The rows' registers have all changes up to this point.
    #[prost(message, required, tag = "1")]
    pub(crate) flushed: Mark,
    /// A new leader reads the entries from this point on. Those up to `flushed` change no rows, and
    /// are read for their receipts.
    #[prost(message, required, tag = "2")]
    pub(crate) replayed: Mark,
    /// The entries up to this point are no longer retained, and may be deleted.
    #[prost(message, required, tag = "3")]
    pub(crate) trimmed: Mark,
    /// The entries up to this position have been deleted, so their registers can be used again.
    #[prost(uint64, tag = "4")]
    pub(crate) deleted: u64,
    /// Some of the values that `flushed` has had, oldest first. A flush can advance `trimmed` to
    /// one of these, or to `flushed` itself.
    #[prost(message, repeated, tag = "5")]
    pub(crate) marks: Vec<Mark>,
    /// The [`Commit::census_key`] of the last flushed commit.
    #[prost(bytes = "bytes", tag = "6")]
    pub(crate) census_key: Bytes,
}
