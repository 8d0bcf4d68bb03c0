//! Encoding of hint rows. `hints.rs` describes the format.

use bytes::{BufMut, BytesMut};
use kvorum_hints::{Kind, Seq};
use kvorum_record::{ActorId, HINTS_KEYSPACE, NodeId, Record, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

/// The contents of an order row.
#[derive(Clone, Debug)]
pub(crate) struct OrderRow {
    pub(crate) kind: Kind,
    pub(crate) bytes: u32,
    pub(crate) key: StoredKey,
}

pub(crate) fn kind_byte(kind: Kind) -> u8 {
    match kind {
        Kind::Owed => 1,
        Kind::Spare => 2,
    }
}

pub(crate) fn order_key(target: NodeId, partition: PartitionId, seq: Seq) -> StoredKey {
    let mut key = [0; 17];
    key[1..9].copy_from_slice(&target.0.to_be_bytes());
    key[9..].copy_from_slice(&seq.0.to_be_bytes());
    StoredKey::new(HINTS_KEYSPACE, partition, &key)
}

/// Parses the target and sequence number from an order row's key.
pub(crate) fn parse_order_key(key: &StoredKey) -> Option<(NodeId, Seq)> {
    let key = key.key();
    let (head, tail) = key.split_at_checked(9)?;
    let target = u64::from_be_bytes(head[1..].try_into().ok()?);
    (head[0] == 0).then_some((NodeId(target), Seq(u64::from_be_bytes(tail.try_into().ok()?))))
}

pub(crate) fn order_row(kind: Kind, bytes: u32, key: &StoredKey) -> Record {
    let mut value = BytesMut::with_capacity(5 + key.as_bytes().len());
    value.put_u8(kind_byte(kind));
    value.put_u32(bytes);
    value.put_slice(key.as_bytes());
    Record::lww(Dot { time: Timestamp::MIN, actor: ActorId(0) }, Some(&value), None)
}

pub(crate) fn parse_order_row(record: &Record) -> Option<OrderRow> {
    let value = record.versions().next()?.value?;
    let (head, _) = value.split_at_checked(5)?;
    let kind = match head[0] {
        1 => Kind::Owed,
        2 => Kind::Spare,
        _ => return None,
    };
    let bytes = u32::from_be_bytes(head[1..].try_into().ok()?);
    let key = StoredKey::parse(value.slice(5..)).ok()?;
    Some(OrderRow { kind, bytes, key })
}

pub(crate) fn content_key(target: NodeId, kind: Kind, key: &StoredKey) -> StoredKey {
    let mut content = BytesMut::with_capacity(13 + key.as_bytes().len());
    content.put_u8(kind_byte(kind));
    content.put_u64(target.0);
    content.put_u32(key.keyspace().0);
    content.put_slice(&key.key());
    StoredKey::new(HINTS_KEYSPACE, key.partition(), &content)
}

/// How much a hint has grown beyond `bytes`, its initially counted size.
pub(crate) fn growth(content: &StoredKey, record: &Record, bytes: u32) -> i64 {
    i64::from(weight(content, record)) - i64::from(bytes)
}

/// The size of a hint for the purpose of the limit.
pub(crate) fn weight(content: &StoredKey, record: &Record) -> u32 {
    u32::try_from(2 * content.as_bytes().len() + record.as_bytes().len() + 64).unwrap_or(u32::MAX)
}
