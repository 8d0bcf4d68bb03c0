//! Encodes a partition's marks, and the messages of its checkpoints, as records of one key in the
//! internal keyspace. A message travels as a write to that key, so it reaches the right shard and
//! is dropped if the replica set has changed.
//!
//! ```text
//! key:      3
//! stored:   closed (8) | floor (8) | rebuilt (8) | 1 if the partition may hold garbage, else 0
//!           | the marks of strong keyspaces, if any, as `kvorum-register` encodes them
//! message:  as `kvorum-checkpoint` encodes it
//! ```

use bytes::Bytes;
use kvorum_checkpoint::{Marks, Message};
use kvorum_register as register;
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use crate::{ActorId, HINTS_KEYSPACE, LogSeq, Record, StoredKey};

const KEY: [u8; 1] = [3];

/// All that a replica stores about a partition.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::shard) struct StoredMarks {
    pub(in crate::shard) marks: Marks,
    pub(in crate::shard) may_have_garbage: bool,
    pub(in crate::shard) strong: register::Marks,
}

pub(in crate::shard) fn marks_key(partition: PartitionId) -> StoredKey {
    StoredKey::new(HINTS_KEYSPACE, partition, &KEY)
}

pub(in crate::shard) fn is_marks_key(key: &StoredKey) -> bool {
    key.keyspace() == HINTS_KEYSPACE && key.key()[..] == KEY
}

/// The stored form. The log position serves as its timestamp, so that it supersedes the last one.
pub(super) fn marks_record(stored: StoredMarks, seq: LogSeq) -> Record {
    let mut value = [&stored.marks.to_bytes()[..], &[stored.may_have_garbage.into()]].concat();
    if stored.strong != register::Marks::default() {
        stored.strong.encode(&mut value);
    }
    record(seq.0, &value)
}

pub(in crate::shard) fn parse_marks(record: &Record) -> Option<StoredMarks> {
    let value = value(record)?;
    let (flag, mut rest) = value.get(Marks::BYTES..)?.split_first()?;
    let strong =
        if rest.is_empty() { Default::default() } else { register::Marks::decode(&mut rest)? };
    Some(StoredMarks { marks: Marks::from_bytes(&value)?, may_have_garbage: *flag != 0, strong })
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
