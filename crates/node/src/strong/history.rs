//! The copies of journals that concern an operator. `docs/internals/histories.md` has the rules.

use bytes::Bytes;
use kvorum_journal::Range;
use kvorum_journal::history::{self, Stamp};
use kvorum_register::Ballot;
use kvorum_ring::PartitionId;
use prost::Message;

use crate::message::RangeOrder;
use crate::{
    HINTS_KEYSPACE, KeyRange, KeyspaceId, NodeId, RangeRead, Record, RowVersion, ScanSince,
    ShardIndex, StoreError, StoredKey,
};

/// In the internal keyspace, a register of an abandoned copy has the key `9 | id (8) | register`.
const REGISTERS: u8 = 9;
const PREFIX_BYTES: usize = 1 + 8;
const READ_BYTES: u32 = 256 << 10;

/// A shard's copies, for [`Control::handle_history_report`](crate::Control::handle_history_report).
#[derive(Clone, Debug, Default, PartialEq)]
pub struct HistoryReport {
    pub(crate) shard: ShardIndex,
    pub(crate) copies: Vec<JournalCopy>,
    /// The replicas that have given up a copy under this version, and must stream again.
    pub(crate) resyncs: Vec<(PartitionId, RowVersion)>,
}

/// One node's copy of a journal.
#[derive(Clone, Debug, PartialEq)]
pub struct JournalCopy {
    /// Why it is listed.
    pub state: CopyState,
    /// Names a copy that is set aside; 0 for one that is still in place.
    pub id: u64,
    /// The name of its keyspace, which may have been dropped since.
    pub keyspace: String,
    /// The keyspace's storage id when the copy was in use.
    pub storage_id: KeyspaceId,
    /// Its partition.
    pub partition: PartitionId,
    /// Its history.
    pub stamp: Stamp,
    /// What [`kvorum_journal::Salvage`] needs to read it.
    pub slots: u32,
    /// The size of what is set aside.
    pub bytes: u64,
}

/// What has become of a [`JournalCopy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyState {
    /// It disagrees with another, and no history has a majority. The journal rejects requests.
    Split,
    /// The leader lacks entries that were committed. The journal rejects requests.
    Torn,
    /// It differs from another in a register that repair may not copy, and neither has a majority.
    Diverged,
    /// It is being set aside, or waits for the room to be.
    Foreign,
    /// It is set aside, and may hold the only copy of acknowledged writes.
    Abandoned,
    /// It is set aside, and its values were brought back.
    Adopted,
}

/// An operator's decision, for all shards of all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryChoice {
    /// Where no history has a majority, sets aside the copies that disagree with this node's, and
    /// accepts the gaps of its torn journals. A storage id limits that to one keyspace.
    Keep(NodeId, Option<KeyspaceId>),
    /// Deletes the copy with this id, and ends its adoption.
    Drop(u64),
}

/// A register of a copy that is set aside.
#[derive(Clone, PartialEq, Message)]
pub struct AbandonedRegister {
    /// Decides between copies that agree.
    #[prost(message, required, tag = "1")]
    pub ballot: history::Ballot,
    /// `None` for a tombstone.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub value: Option<Bytes>,
}

impl CopyState {
    /// The name in reports, such as `split`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Split => "split",
            Self::Torn => "torn",
            Self::Diverged => "diverged",
            Self::Foreign => "foreign",
            Self::Abandoned => "abandoned",
            Self::Adopted => "adopted",
        }
    }
}

impl AbandonedRegister {
    /// The read of the store for the start of a range of registers, in the copy with this id.
    #[must_use]
    pub fn scan(id: u64, partition: PartitionId, range: &Range) -> ScanSince {
        let within = |register: &[u8]| Self::key(id, partition, register).key();
        let read = RangeRead {
            prefix: within(&[]),
            start: within(&range.start),
            end: range.end.as_deref().map(within),
            ..RangeRead::default()
        };
        let order = RangeOrder { reverse: range.reverse, limit_rows: u32::MAX };
        ScanSince::new(KeyRange::of_read(HINTS_KEYSPACE, partition, &read), 0, READ_BYTES)
            .in_order(Some(order), 0)
    }

    /// Decodes a row of such a read, and returns the register's name too.
    ///
    /// # Errors
    /// The row is corrupt.
    pub fn parse(key: &StoredKey, record: &Record) -> Result<(Bytes, Self), StoreError> {
        let value = record.versions().next().and_then(|version| version.value);
        match value.map(Self::decode) {
            Some(Ok(register)) => Ok((key.key().slice(PREFIX_BYTES..), register)),
            _ => Err(StoreError::Corruption(format!("{key:?} is no register of a journal"))),
        }
    }

    pub(crate) fn key(id: u64, partition: PartitionId, register: &[u8]) -> StoredKey {
        let key = [&[REGISTERS][..], &id.to_be_bytes(), register].concat();
        StoredKey::new(HINTS_KEYSPACE, partition, &key)
    }
}

/// A ballot as stamps hold it.
pub(crate) fn stamp_ballot(Ballot { term, counter, .. }: Ballot) -> history::Ballot {
    [term.epoch, term.round, term.place.into(), counter].into()
}
