//! Data requests and replies in protobuf.

use std::mem;
use std::time::Duration;

use bytes::Bytes;
use kvorum_node::strong::ClientAnchor;
use kvorum_node::{ClientOperation, ClientResponse, Record, RequestError, request};
use kvorum_ring::PartitionId;
use kvorum_wire::internal::v1;

use super::update;
use crate::api::RefusalKind;
use crate::api::data::{self, ApiRequest, Reply, RequestKind, Turn};
use crate::codec::client::{
    delete_from_wire, error_to_wire, get_from_wire, invalid, level_from_wire, put_from_wire,
    replicas_to_wire,
};
use crate::net::transit::Transit;

/// The maximum length of a scan's prefix or cursor, well above the maximum key length.
const MAX_SCAN_BOUND: usize = 4 << 10;

/// A `timeout_ms` field, in which 0 means the default.
pub(super) fn timeout(ms: u32) -> Duration {
    if ms == 0 { data::DEFAULT_TIMEOUT } else { Duration::from_millis(ms.into()) }
}

pub(super) fn kind_of(operation: &v1::request::Operation) -> RequestKind {
    use v1::request::Operation as Wire;
    match operation {
        Wire::Get(_) => RequestKind::Get,
        Wire::Put(_) => RequestKind::Put,
        Wire::Delete(_) => RequestKind::Delete,
        Wire::Scan(_) => RequestKind::Scan,
        Wire::CompareAndSet(_) => RequestKind::CompareAndSet,
        Wire::Increment(_) => RequestKind::Increment,
    }
}

/// The keyspace as the client names it.
pub(super) fn keyspace_of(operation: &v1::request::Operation) -> &str {
    use v1::request::Operation as Wire;
    match operation {
        Wire::Get(get) => &get.keyspace,
        Wire::Put(put) => &put.keyspace,
        Wire::Delete(delete) => &delete.keyspace,
        Wire::Scan(scan) => &scan.keyspace,
        Wire::CompareAndSet(request) => &request.keyspace,
        Wire::Increment(request) => &request.keyspace,
    }
}

/// The memory that an operation reserves on a session: mainly the entry that it writes.
pub(super) fn reserved_bytes(operation: &v1::request::Operation, turn: &Turn<'_>) -> usize {
    match operation {
        v1::request::Operation::Put(put) => put.key.len() + put.value.len(),
        v1::request::Operation::CompareAndSet(request) if update::is_conditional(request) => {
            update::bytes(request).max(turn.comparison_bytes(&request.keyspace))
        }
        v1::request::Operation::CompareAndSet(request) => update::bytes(request),
        _ => 0,
    }
}

/// When the timeout of an operation started, given the earliest time at which it may have arrived.
pub(super) fn timeout_start(
    operation: &v1::request::Operation,
    transit: &mut Transit,
    arrived: Duration,
    now: Duration,
) -> Duration {
    match asked_ms(operation) {
        Some(asked_ms) => transit.moment(asked_ms, arrived, now),
        None if kind_of(operation).is_write() => arrived,
        // A late read does no harm, and its client may still be waiting.
        None => now,
    }
}

/// When the client issued the operation, on its session clock, if the request includes that.
pub(super) fn asked_ms(operation: &v1::request::Operation) -> Option<i64> {
    use v1::request::Operation as Wire;
    match operation {
        Wire::Get(get) => get.asked_ms,
        Wire::Put(put) => put.asked_ms,
        Wire::Delete(delete) => delete.asked_ms,
        Wire::Scan(scan) => scan.asked_ms,
        Wire::CompareAndSet(request) => request.asked_ms,
        Wire::Increment(request) => request.asked_ms,
    }
}

pub(super) fn request_from_wire(
    operation: v1::request::Operation,
) -> Result<ApiRequest, RequestError> {
    use v1::request::Operation as Wire;
    let attempt = match &operation {
        Wire::Get(_) | Wire::Scan(_) => None,
        Wire::Put(put) => put.attempt,
        Wire::Delete(delete) => delete.attempt,
        Wire::CompareAndSet(request) => request.attempt,
        Wire::Increment(request) => request.attempt,
    };
    let mut request = unanchored_from_wire(operation)?;
    if let Some(v1::Anchor { epoch, version }) = attempt.and_then(|attempt| attempt.anchor) {
        request.anchor = Some(ClientAnchor { epoch, version });
    }
    Ok(request)
}

fn unanchored_from_wire(operation: v1::request::Operation) -> Result<ApiRequest, RequestError> {
    use v1::request::Operation as Wire;
    let (keyspace, timeout_ms, operation) = match operation {
        Wire::Get(mut get) => (mem::take(&mut get.keyspace), get.timeout_ms, get_from_wire(get)?),
        Wire::Put(mut put) => (mem::take(&mut put.keyspace), put.timeout_ms, put_from_wire(put)?),
        Wire::Delete(mut delete) => {
            (mem::take(&mut delete.keyspace), delete.timeout_ms, delete_from_wire(delete)?)
        }
        Wire::Scan(scan) => {
            let cursor = scan.cursor.unwrap_or_default();
            let longest = scan.prefix.len().max(cursor.after.as_ref().map_or(0, Bytes::len));
            if longest > MAX_SCAN_BOUND {
                return Err(invalid(format!(
                    "the prefix and the cursor of a scan may have at most {MAX_SCAN_BOUND} bytes \
                     each, not {longest}"
                )));
            }
            let partition = u16::try_from(cursor.partition).map_err(|_| {
                invalid(format!("the cursor's partition {} does not exist", cursor.partition))
            })?;
            let page = request::Scan {
                partition: PartitionId(partition),
                prefix: scan.prefix,
                after: cursor.after,
                limit_bytes: u32::MAX,
                limit_rows: (scan.limit > 0).then(|| u32::try_from(scan.limit).unwrap_or(u32::MAX)),
                keys_only: scan.keys_only,
                level: level_from_wire(scan.level)?,
            };
            (scan.keyspace, scan.timeout_ms, ClientOperation::Scan(page))
        }
        Wire::CompareAndSet(request) => return update::comparison_from_wire(request),
        Wire::Increment(request) => return Ok(update::increment_from_wire(request)),
    };
    Ok(ApiRequest::new(keyspace, timeout(timeout_ms), operation))
}

pub(super) fn reply_to_wire(reply: Reply) -> v1::Response {
    let Reply { id, kind, response, refusal, anchor_version, partitions, .. } = reply;
    use v1::response::Result as Wire;
    let result = match response {
        ClientResponse::Failed(failure) => {
            Wire::Error(v1::Error { anchor_version, ..failure_to_wire(failure, refusal) })
        }
        _ if kind == RequestKind::CompareAndSet => update::comparison_to_wire(response),
        _ if kind == RequestKind::Increment => update::increment_to_wire(response),
        ClientResponse::Value { record, context, as_of_ms, replicas, .. } => {
            Wire::Get(v1::GetResponse {
                versions: record.iter().flat_map(|record| versions(record, as_of_ms)).collect(),
                replicas: Some(replicas_to_wire(replicas)),
                context,
            })
        }
        ClientResponse::Written { dot, expires_at_ms, replicas, .. } => {
            let (actor, timestamp) = (dot.actor.0, dot.time.to_bits());
            let replicas = Some(replicas_to_wire(replicas));
            if kind == RequestKind::Delete {
                Wire::Delete(v1::DeleteResponse { actor, timestamp, replicas })
            } else {
                Wire::Put(v1::PutResponse { actor, timestamp, replicas, expires_at: expires_at_ms })
            }
        }
        ClientResponse::Page { partition, rows, as_of_ms, next, replicas, .. } => {
            Wire::Scan(v1::ScanResponse {
                rows: rows
                    .into_iter()
                    .map(|(key, record)| v1::Row {
                        key,
                        versions: versions(&record, as_of_ms).collect(),
                    })
                    .collect(),
                next: next_cursor(partition, next, partitions),
                replicas: Some(replicas_to_wire(replicas)),
            })
        }
        _ => unreachable!("only updates have outcomes, and only the `Admin` service asks why"),
    };
    v1::Response { id, result: Some(result) }
}

pub(super) fn failure_to_wire(failure: RequestError, refusal: Option<RefusalKind>) -> v1::Error {
    let denial = match refusal {
        Some(RefusalKind::Unauthenticated) => v1::error::Denial::Unauthenticated,
        Some(RefusalKind::PermissionDenied) => v1::error::Denial::PermissionDenied,
        Some(RefusalKind::RateLimited { retry_after_ms }) => {
            return v1::Error { retry_after_ms, ..error_to_wire(failure) };
        }
        Some(RefusalKind::NotReady) | None => v1::error::Denial::Unspecified,
    };
    v1::Error { denial: denial.into(), ..error_to_wire(failure) }
}

fn next_cursor(
    partition: PartitionId,
    after: Option<Bytes>,
    partitions: u32,
) -> Option<v1::Cursor> {
    let partition = u32::from(partition.0);
    match after {
        Some(after) => Some(v1::Cursor { partition, after: Some(after) }),
        None => Some(partition + 1)
            .filter(|next| *next < partitions)
            .map(|partition| v1::Cursor { partition, after: None }),
    }
}

/// The versions that a reader sees, newest first.
fn versions(record: &Record, as_of_ms: u64) -> impl Iterator<Item = v1::Version> + use<> {
    let value_type = record.tag().into();
    record.live_versions(as_of_ms).map(move |version| v1::Version {
        value: version.value.unwrap_or_default(),
        actor: version.dot.actor.0,
        timestamp: version.dot.time.to_bits(),
        expires_at: version.expires_at_ms,
        value_type,
    })
}
