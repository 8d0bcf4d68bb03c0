//! Encodes a partition's marks, and the messages of its checkpoints, as records of one key in the
//! internal keyspace. A message travels as a write to that key, so it reaches the right shard and
//! is dropped if the replica set has changed.
//!
//! ```text
//! key:      3
//! stored:   closed (8) | floor (8) | rebuilt (8) | 1 if the partition may hold garbage, else 0
//! message:  as `kvorum-checkpoint` encodes it
//! ```

use bytes::Bytes;
use kvorum_checkpoint::{Marks, Message};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use crate::{ActorId, HINTS_KEYSPACE, LogSeq, Record, StoredKey};

const KEY: [u8; 1] = [3];

pub(in crate::shard) fn marks_key(partition: PartitionId) -> StoredKey {
    StoredKey::new(HINTS_KEYSPACE, partition, &KEY)
}

pub(in crate::shard) fn is_marks_key(key: &StoredKey) -> bool {
    key.keyspace() == HINTS_KEYSPACE && key.key()[..] == KEY
}

/// The stored form. The log position serves as its timestamp, so that it supersedes the last one.
pub(super) fn marks_record(marks: Marks, may_have_garbage: bool, seq: LogSeq) -> Record {
    record(seq.0, &[&marks.to_bytes()[..], &[may_have_garbage.into()]].concat())
}

/// The marks, and whether the partition may hold garbage.
pub(in crate::shard) fn parse_marks(record: &Record) -> Option<(Marks, bool)> {
    let value = value(record)?;
    Some((Marks::from_bytes(&value)?, *value.get(Marks::BYTES)? != 0))
}

pub(super) fn message_record(message: &Message) -> Record {
    record(0, &message.to_bytes())
}

pub(super) fn parse_message(record: &Record) -> Option<Message> {
    Message::from_bytes(&value(record)?)
}

fn record(time: u64, value: &[u8]) -> Record {
    Record::lww(Dot { time: Timestamp::from_bits(time), actor: ActorId(0) }, Some(value), None)
}

fn value(record: &Record) -> Option<Bytes> {
    record.versions().next()?.value
}
