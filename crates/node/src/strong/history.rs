//! An operator's choices among the copies of a journal, and the registers of those that are set
//! aside. `docs/internals/histories.md` has the rules.

use bytes::Bytes;
use kvorum_cluster::StoreError;
use kvorum_journal::Range;
use kvorum_journal::history::{self};
use kvorum_record::{HINTS_KEYSPACE, KeyspaceId, NodeId, Record, StoredKey};
use kvorum_register::Ballot;
use kvorum_ring::PartitionId;
use prost::Message;

use crate::message::RangeOrder;
use crate::{RangeRead, ScanSince};

/// In the internal keyspace, a register of an abandoned copy has the key `9 | id (8) | register`.
const REGISTERS: u8 = 9;
const PREFIX_BYTES: usize = 1 + 8;
const READ_BYTES: u32 = 256 << 10;

/// An operator's decision, for all shards of all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryChoice {
    /// Where no history has a majority, sets aside the copies that disagree with this node's, and
    /// accepts the gaps of its torn journals. A storage id limits that to one keyspace.
    Keep(NodeId, Option<KeyspaceId>),
    /// Deletes the copy with this id, and ends its adoption.
    Drop(u64),
    /// Lets the journals go on that have only one side of a move or of a transaction across ranges.
    AcceptLoss,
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
        ScanSince::new(read.key_range(HINTS_KEYSPACE, partition), 0, READ_BYTES)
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
