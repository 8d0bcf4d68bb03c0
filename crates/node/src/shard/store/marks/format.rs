//! Encodes a partition's marks as a record in the internal keyspace.
//!
//! ```text
//! key:      3
//! stored:   closed (8) | floor (8) | rebuilt (8) | flags | [replica set version (8)]
//!           | the marks of strong keyspaces, if any, as `kvorum-register` encodes them
//! flags:   1 the partition may hold garbage, 2 a replica set version follows
//! ```

use kvorum_checkpoint::Marks;
use kvorum_record::{ActorId, HINTS_KEYSPACE, Record, RowVersion, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use crate::LogSeq;
use bytes::Buf;
use kvorum_register as register;

const KEY: [u8; 1] = [3];

/// All that a replica stores about a partition.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct StoredMarks {
    pub(crate) marks: Marks,
    pub(crate) may_have_garbage: bool,
    /// The version under which an incomplete replica took its floors from the complete ones.
    pub(crate) resynced_at: Option<RowVersion>,
    pub(crate) strong: register::Marks,
}

pub(crate) fn marks_key(partition: PartitionId) -> StoredKey {
    StoredKey::new(HINTS_KEYSPACE, partition, &KEY)
}

/// The stored form. The log position serves as its timestamp, so that it supersedes the last one.
pub(super) fn marks_record(stored: StoredMarks, seq: LogSeq) -> Record {
    let flags = u8::from(stored.may_have_garbage) | u8::from(stored.resynced_at.is_some()) << 1;
    let mut value = [&stored.marks.to_bytes()[..], &[flags]].concat();
    value.extend(stored.resynced_at.iter().flat_map(|row| row.0.to_be_bytes()));
    if stored.strong != register::Marks::default() {
        stored.strong.encode(&mut value);
    }
    Record::lww(Dot { time: Timestamp::from_bits(seq.0), actor: ActorId(0) }, Some(&value), None)
}

pub(crate) fn parse_marks(record: &Record) -> Option<StoredMarks> {
    let value = record.versions().next()?.value?;
    let (flags, mut rest) = value.get(Marks::BYTES..)?.split_first()?;
    let resynced_at =
        if flags & 2 == 0 { None } else { Some(RowVersion(rest.try_get_u64().ok()?)) };
    let strong =
        if rest.is_empty() { Default::default() } else { register::Marks::decode(&mut rest)? };
    Some(StoredMarks {
        marks: Marks::from_bytes(&value)?,
        may_have_garbage: flags & 1 != 0,
        resynced_at,
        strong,
    })
}
