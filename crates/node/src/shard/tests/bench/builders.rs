//! Builders and accessors for the operations, records and messages used in tests.

use bytes::Bytes;
use kvorum_cluster::{Consistency, DEFAULT_KEYSPACE};
use kvorum_quorum::Level;
use kvorum_record::{ActorId, NodeId, Record, RowVersion, StoredKey};
use kvorum_ring::PartitionId;
use kvorum_vclock::{Dot, Timestamp};

use super::super::super::*;
use crate::{Body, ClientOperation, ClientRequest, ClientResponse, Op, Replicas, RequestError};

/// The partition of every key, unless the layout has several.
pub(in super::super) const PARTITION: PartitionId = PartitionId(0);
/// The wall clock when a bench is set up, in milliseconds.
pub(in super::super) const WALL: u64 = 1_000_000;

/// The default replica set version.
pub(in super::super) const ROW: RowVersion = RowVersion(1);

pub(in super::super) fn key(name: &str) -> StoredKey {
    StoredKey::new(DEFAULT_KEYSPACE, PARTITION, name.as_bytes())
}

/// A timestamp at an offset from the initial wall clock.
pub(in super::super) fn at(offset_ms: i64) -> Timestamp {
    Timestamp::from_parts(WALL.checked_add_signed(offset_ms).unwrap(), 0)
}

/// Another node's dot at that offset.
pub(in super::super) fn dot(offset_ms: i64) -> Dot<ActorId> {
    Dot { time: at(offset_ms), actor: ActorId(99) }
}

pub(in super::super) fn record(offset_ms: i64, value: &str) -> Record {
    Record::lww(dot(offset_ms), Some(value.as_bytes()), None)
}

/// The value of a record's newest version.
pub(in super::super) fn value_of(record: &Record) -> Option<Bytes> {
    record.versions().next().and_then(|version| version.value)
}

/// An operation of another node.
pub(in super::super) fn their_op(slot: u32) -> Op {
    Op { slot, generation: 77 }
}

pub(in super::super) fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// A get, put or delete with a level.
pub(in super::super) fn get(key: &str, level: Level) -> ClientOperation {
    ClientOperation::Get {
        key: Bytes::copy_from_slice(key.as_bytes()),
        level: Some(level),
        consistency: None,
    }
}

pub(in super::super) fn put(key: &str, value: &str, level: Level) -> ClientOperation {
    let (key, value) =
        (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
    ClientOperation::Put {
        key,
        value,
        ttl_ms: None,
        expires_at_ms: None,
        level: Some(level),
        consistency: None,
        attempt: None,
        copy: None,
        context: Bytes::new(),
    }
}

pub(in super::super) fn delete(key: &str, level: Level) -> ClientOperation {
    let key = Bytes::copy_from_slice(key.as_bytes());
    ClientOperation::Delete {
        key,
        level: Some(level),
        consistency: None,
        attempt: None,
        context: Bytes::new(),
    }
}

/// Makes an operation `strict`.
pub(in super::super) fn strict(operation: ClientOperation) -> ClientOperation {
    with_consistency(operation, Consistency::Strict)
}

/// Lets an operation use fallbacks, and respond before its read repair is durable.
pub(in super::super) fn with_fallbacks(operation: ClientOperation) -> ClientOperation {
    with_consistency(operation, Consistency::Sloppy)
}

fn with_consistency(mut operation: ClientOperation, chosen: Consistency) -> ClientOperation {
    match &mut operation {
        ClientOperation::Get { consistency, .. }
        | ClientOperation::Put { consistency, .. }
        | ClientOperation::Delete { consistency, .. } => *consistency = Some(chosen),
        _ => panic!("{operation:?} never uses fallbacks"),
    }
    operation
}

pub(in super::super) fn request(operation: ClientOperation, timeout: Duration) -> ClientRequest {
    ClientRequest::new(DEFAULT_KEYSPACE, timeout, operation)
}

/// A freshly minted write from another coordinator.
pub(in super::super) fn their_write(slot: u32, key: StoredKey, record: Record) -> Body {
    let minted = Some(record.time());
    Body::Write { op: their_op(slot), key, record, minted, fallback_for: None, relay: Vec::new() }
}

/// Another coordinator's write that uses this node as a fallback for `target`.
pub(in super::super) fn fallback_write(
    slot: u32,
    name: &str,
    record: &Record,
    target: u64,
) -> Body {
    Body::Write {
        op: their_op(slot),
        key: key(name),
        record: record.clone(),
        minted: Some(record.time()),
        fallback_for: Some(NodeId(target)),
        relay: vec![],
    }
}

/// The failure in a response.
pub(in super::super) fn failure(response: &ClientResponse) -> &RequestError {
    match response {
        ClientResponse::Failed(failure) => failure,
        other => panic!("expected a failure, not {other:?}"),
    }
}

/// The value and the replicas of a response to a get.
pub(in super::super) fn value(response: &ClientResponse) -> (Option<Bytes>, Replicas) {
    match response {
        ClientResponse::Value { record, as_of_ms, replicas, .. } => {
            let newest = record.as_ref().and_then(|record| record.live_versions(*as_of_ms).next());
            (newest.and_then(|version| version.value), *replicas)
        }
        other => panic!("expected a value, not {other:?}"),
    }
}

/// The dot and the replicas of a response to a put.
pub(in super::super) fn written(response: &ClientResponse) -> (Dot<ActorId>, Replicas) {
    match response {
        ClientResponse::Written { dot, replicas, .. } => (*dot, *replicas),
        other => panic!("expected an acknowledgement, not {other:?}"),
    }
}
