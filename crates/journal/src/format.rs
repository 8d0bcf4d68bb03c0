//! The keys and values of a journal's registers. The values are protobuf.
//!
//! ```text
//! row      0 | key                      a `Row`
//! due      1 | time (8) | register      empty: the expiry index
//! entry    2 | inverted slot (4)        an `Entry`: a `Commit`, or a part of one
//! head     3                            the `Head`
//! page     4 | extent (16) | number (4) a `Row` with only a value and a version
//! unowned  5 | extent (16)              a `Row` that holds an extent until it is freed
//! segment  6 | number (8)               a `Row` whose value is a `Segment` of the eviction queue
//! record   7 | number (4)               a `Row` with a part of an intent, a decision or a move
//! ```

pub(crate) mod peer;

use bytes::Bytes;
use prost::Message;

use crate::capacity::Ledger;
use crate::history::Progress;
use crate::splice::Splice;
use crate::{Cursor, Extent, Fill, Range};

/// A register holds something that no journal has written.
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
}

impl Kind {
    pub(crate) const COUNT: usize = 8;

    pub(crate) fn holds(self, register: &[u8]) -> bool {
        register.first() == Some(&(self as u8))
    }

    pub(crate) fn key(self, rest: &[u8]) -> Bytes {
        [&[self as u8], rest].concat().into()
    }
}

/// The first byte of the registers that hold entries, for diagnostics.
#[doc(hidden)]
pub const ENTRY_PREFIX: u8 = Kind::Entry as u8;

/// Later entries sort first, so that a copy in key order does not chase new ones.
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

/// The value of a key.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Row {
    /// The value.
    #[prost(bytes = "bytes", tag = "1")]
    pub value: Bytes,
    /// Its type, which the journal does not interpret.
    #[prost(uint32, tag = "2")]
    pub tag: u32,
    /// When it expires, in milliseconds since the Unix epoch.
    #[prost(uint64, optional, tag = "3")]
    pub expires_at_ms: Option<u64>,
    /// That of the transaction that wrote it.
    #[prost(fixed64, tag = "4")]
    pub version: u64,
    /// Its time in the expiry index. An extended expiry moves there only when that is due.
    #[prost(uint64, optional, tag = "5")]
    pub(crate) due_ms: Option<u64>,
    /// The pages that it owns.
    #[prost(message, optional, tag = "6")]
    pub extent: Option<Extent>,
    /// The version at which its key has joined the eviction queue. An overwrite keeps it.
    #[prost(fixed64, tag = "7")]
    pub(crate) queued: u64,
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

    /// Rules out most encoded rows without an extent, far faster than decoding them.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn may_have_extent(encoded: &[u8]) -> bool {
        const VALUE_FIELD: u8 = 0x0a;
        const VERSION_AND_EXTENT_BYTES: usize = 9 + 20;

        let Some(mut rest) = encoded.strip_prefix(&[VALUE_FIELD]) else { return false };
        prost::decode_length_delimiter(&mut rest)
            .is_ok_and(|length| rest.len().saturating_sub(length) >= VERSION_AND_EXTENT_BYTES)
    }

    /// Its extent, unless there is nothing to adopt or to free.
    pub(crate) fn pages(&self) -> Option<Extent> {
        self.extent.filter(|extent| extent.count > 0)
    }

    pub(crate) fn is_expired(&self, expired_ms: Option<u64>) -> bool {
        self.expires_at_ms.is_some() && self.expires_at_ms <= expired_ms
    }
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Entry {
    #[prost(uint64, tag = "1")]
    pub(crate) position: u64,
    /// The number of the commit's parts before this one.
    #[prost(uint64, tag = "2")]
    pub(crate) part: u64,
    #[prost(bool, tag = "3")]
    pub(crate) has_more: bool,
    #[prost(bytes = "bytes", tag = "4")]
    pub(crate) bytes: Bytes,
}

/// The effects of a batch of transactions.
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
    /// During a census, the first key that is not counted.
    #[prost(bytes = "bytes", tag = "5")]
    pub(crate) census_key: Bytes,
}

impl Commit {
    /// The keys that it has deleted after a version, and when.
    pub(crate) fn deleted_since(&self, version: u64) -> impl Iterator<Item = (&[u8], u64)> {
        self.changes
            .iter()
            .filter(move |change| change.version > version && Kind::Row.holds(&change.key))
            .map(|change| (&change.key[1..], change.version))
    }
}

/// Something that a commit announces.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Notice {
    /// A transaction's [message](crate::Transaction::announce), or an expired or evicted key.
    #[prost(bytes = "bytes", tag = "1")]
    pub bytes: Bytes,
    /// Whether it is an expired key.
    #[prost(bool, tag = "2")]
    pub is_expiry: bool,
    /// Whether it is an evicted key.
    #[prost(bool, tag = "3")]
    pub is_eviction: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Change {
    /// The register; empty if a later change of the commit has replaced this one.
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) key: Bytes,
    #[prost(message, optional, boxed, tag = "2")]
    pub(crate) row: Option<Box<Row>>,
    /// That of a delete. A row has its own.
    #[prost(fixed64, tag = "3")]
    pub(crate) version: u64,
    #[prost(uint64, optional, tag = "4")]
    pub(crate) old_due_ms: Option<u64>,
    /// With a row, this change only moves it in the expiry index.
    #[prost(bool, tag = "5")]
    pub(crate) is_expiry: bool,
    /// Whether the next change belongs to the same transaction.
    #[prost(bool, tag = "6")]
    pub(crate) has_more: bool,
    /// Set if the row has only a part of a page.
    #[prost(message, optional, boxed, tag = "7")]
    pub(crate) splice: Option<Box<Splice>>,
    #[prost(bool, tag = "8")]
    pub(crate) is_eviction: bool,
    /// Whether the row is outside the journal's ranges. It then counts nowhere, and is no event.
    #[prost(bool, tag = "9")]
    pub(crate) is_stray: bool,
    /// Without a register: this range has come or gone, so its feeds end here.
    #[prost(message, optional, boxed, tag = "10")]
    pub(crate) moved: Option<Box<Range>>,
}

impl Change {
    /// Whether the watchers of its key see it.
    pub(crate) fn is_event(&self) -> bool {
        Kind::Row.holds(&self.key) && !self.is_stray && !(self.is_expiry && self.row.is_some())
    }
}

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

/// What a commit leaves besides its rows.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct State {
    /// The highest version.
    #[prost(fixed64, tag = "1")]
    pub(crate) version: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) unix_ms: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) keys: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) expiring: u64,
    /// The expiry index is empty before this time, and takes new items only after it.
    #[prost(uint64, tag = "5")]
    pub(crate) swept_ms: u64,
    /// The number of commits with notices.
    #[prost(uint64, tag = "6")]
    pub(crate) announcements: u64,
    /// The number of extents that no row owns.
    #[prost(uint64, tag = "7")]
    pub(crate) unowned: u64,
    /// No row has changed after this place. Leaders of earlier versions leave it out.
    #[prost(message, optional, tag = "8")]
    pub(crate) quiet_from: Option<Cursor>,
    #[prost(fixed64, optional, tag = "9")]
    pub(crate) adoption: Option<u64>,
    /// Set once the journal has had a limit.
    #[prost(message, optional, tag = "10")]
    pub(crate) ledger: Option<Ledger>,
    #[prost(uint64, tag = "11")]
    pub(crate) expired_keys: u64,
}

impl State {
    /// `None` without a limit.
    pub(crate) fn fill(&self) -> Option<Fill> {
        let ledger = self.ledger.as_ref()?;
        ledger.policy.map(|_| ledger.fill)
    }
}

/// The end of a commit.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Mark {
    #[prost(uint64, tag = "1")]
    pub(crate) position: u64,
    /// The size of all commits so far.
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

/// Each position is at most the one above it.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Head {
    /// The rows have all changes up to here.
    #[prost(message, required, tag = "1")]
    pub(crate) flushed: Mark,
    /// A new leader replays from here, so that it knows the latest receipts.
    #[prost(message, required, tag = "2")]
    pub(crate) replayed: Mark,
    /// The entries up to here may be deleted.
    #[prost(message, required, tag = "3")]
    pub(crate) trimmed: Mark,
    /// Those up to here are, so their registers can be used again.
    #[prost(uint64, tag = "4")]
    pub(crate) deleted: u64,
    /// Where to trim next, in order.
    #[prost(message, repeated, tag = "5")]
    pub(crate) marks: Vec<Mark>,
    /// That of the last flushed commit.
    #[prost(bytes = "bytes", tag = "6")]
    pub(crate) census_key: Bytes,
}
