//! Decodes the checkpoint marks that nodes store.

use bytes::Bytes;
use kvorum_checkpoint::Marks;
use kvorum_record::{HINTS_KEYSPACE, Record, StoredKey};
use kvorum_register::Ballot;
use kvorum_ring::PartitionId;

/// The key of a partition's marks.
pub(crate) fn marks_key(partition: PartitionId) -> StoredKey {
    StoredKey::new(HINTS_KEYSPACE, partition, &[3])
}

/// The marks in a stored record, which are zero if there is none.
pub(crate) fn stored_marks(record: Option<Record>) -> Marks {
    record.as_ref().and_then(value).and_then(|it| Marks::from_bytes(&it)).unwrap_or_default()
}

/// The floor for strong records, which follows those marks, flags, and a replica set version if
/// the second flag is set.
pub(crate) fn stored_ballot_floor(record: Option<Record>) -> Option<Ballot> {
    let value = value(&record?)?;
    let row_bytes = if value.get(Marks::BYTES)? & 2 == 0 { 0 } else { 8 };
    Some(kvorum_register::Marks::decode(&mut value.get(Marks::BYTES + 1 + row_bytes..)?)?.floor)
}

pub(crate) fn value(record: &Record) -> Option<Bytes> {
    record.versions().next()?.value
}
