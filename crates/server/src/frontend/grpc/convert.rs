//! Data requests and replies in protobuf.

use std::mem;
use std::time::Duration;

use bytes::Bytes;
use kvorum_frontend::{ApiRequest, MAX_SCAN_BOUND, RefusalKind, Reply, RequestKind};
use kvorum_node::strong::ClientAnchor;
use kvorum_node::{ClientOperation, ClientResponse, FailureKind, RangeRead, RequestError, request};
use kvorum_record::Record;
use kvorum_ring::{PartitionId, Placement};
use kvorum_wire::v1;

use super::{journal, update};
use crate::api::data::Turn;
use crate::codec::client::{
    delete_from_wire, error_to_wire, get_from_wire, invalid, level_from_wire, put_from_wire,
    replicas_to_wire,
};
use crate::net::transit::Transit;

/// Reserved for each row of a range, so that a session can have hundreds of short ones in flight.
const ROW_BYTES: usize = 1 << 10;

/// A `timeout_ms` field, in which 0 means the default.
pub(super) fn timeout(ms: u32) -> Duration {
    if ms == 0 { kvorum_frontend::DEFAULT_TIMEOUT } else { Duration::from_millis(ms.into()) }
}

pub(super) fn kind_of(operation: &v1::request::Operation) -> RequestKind {
    use v1::request::Operation as Wire;
    match operation {
        Wire::Get(_) => RequestKind::Get,
        Wire::Put(_) => RequestKind::Put,
        Wire::Delete(_) => RequestKind::Delete,
        Wire::Scan(_) => RequestKind::Scan,
        Wire::Range(_) => RequestKind::Range,
        Wire::CompareAndSet(_) => RequestKind::CompareAndSet,
        Wire::Increment(_) => RequestKind::Increment,
        Wire::Transact(_) => RequestKind::Transact,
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
        Wire::Range(range) => &range.keyspace,
        Wire::CompareAndSet(request) => &request.keyspace,
        Wire::Increment(request) => &request.keyspace,
        Wire::Transact(request) => &request.keyspace,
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
        v1::request::Operation::Transact(request) => journal::reserved_bytes(request, turn),
        v1::request::Operation::Range(range) => limit_rows(range.limit)
            .map_or(usize::MAX, |rows| ROW_BYTES.saturating_mul(rows as usize)),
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
        Wire::Range(range) => range.asked_ms,
        Wire::CompareAndSet(request) => request.asked_ms,
        Wire::Increment(request) => request.asked_ms,
        Wire::Transact(request) => request.asked_ms,
    }
}

pub(super) fn request_from_wire(
    operation: v1::request::Operation,
) -> Result<ApiRequest, RequestError> {
    use v1::request::Operation as Wire;
    let attempt = match &operation {
        Wire::Get(_) | Wire::Scan(_) | Wire::Range(_) => None,
        Wire::Put(put) => put.attempt,
        Wire::Delete(delete) => delete.attempt,
        Wire::CompareAndSet(request) => request.attempt,
        Wire::Increment(request) => request.attempt,
        Wire::Transact(request) => request.attempt,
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
        Wire::Scan(scan) => return scan_from_wire(scan),
        Wire::Range(range) => return range_from_wire(range),
        Wire::CompareAndSet(request) => return update::comparison_from_wire(request),
        Wire::Increment(request) => return Ok(update::increment_from_wire(request)),
        Wire::Transact(request) => return journal::transaction_from_wire(request),
    };
    Ok(ApiRequest::new(keyspace, timeout(timeout_ms), operation))
}

fn scan_from_wire(scan: v1::ScanRequest) -> Result<ApiRequest, RequestError> {
    let any_placement = scan.any_placement && scan.cursor.is_none();
    // No response has a cursor at the very beginning, so a client that only resumes never sends it.
    let is_partitionwise = !scan.any_placement && scan.cursor == Some(v1::Cursor::default());
    let assumes_no_pools =
        !scan.knows_pools && scan.cursor.as_ref().is_some_and(|cursor| cursor.after.is_none());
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
    let placement = Placement::from_number(cursor.placement)
        .filter(|placement| !matches!(placement, Placement::Single(only) if only.0 != partition))
        .ok_or_else(|| {
            invalid("the cursor is malformed; pass one that a scan returned".to_owned())
        })?;
    if scan.pages && placement == Placement::Key && !any_placement {
        let why = "a scan of pages needs `any_placement`, or a cursor of `tag` or `single`";
        return Err(RequestError::new(FailureKind::Precondition, why));
    }
    let page = request::Scan {
        partition: PartitionId(partition),
        prefix: scan.prefix,
        after: cursor.after,
        limit_bytes: u32::MAX,
        limit_rows: limit_rows(scan.limit),
        keys_only: scan.keys_only,
        level: level_from_wire(scan.level)?,
    };
    let mut request = ApiRequest::new(
        scan.keyspace,
        timeout(scan.timeout_ms),
        kvorum_frontend::scan_in(placement, page),
    );
    request.any_placement = any_placement;
    request.is_partitionwise = is_partitionwise;
    request.assumes_no_pools = assumes_no_pools;
    request.with_roots = scan.roots;
    request.of_pages = scan.pages;
    request.pages_of = scan.pages_of;
    request.needs_journals = scan.pages;
    Ok(request)
}

fn range_from_wire(range: v1::RangeRequest) -> Result<ApiRequest, RequestError> {
    let bounds = [&range.prefix, &range.start].into_iter().chain(&range.end).chain(&range.after);
    if let Some(length) = bounds.map(Bytes::len).find(|length| *length > MAX_SCAN_BOUND) {
        return Err(invalid(format!(
            "the prefix and the bounds of a range may have at most {MAX_SCAN_BOUND} bytes each, \
             not {length}"
        )));
    }
    let read = RangeRead {
        prefix: range.prefix,
        start: range.start,
        end: range.end,
        reverse: range.reverse,
        // No key is empty, so this is the first cursor of a loop.
        after: range.after.filter(|key| !key.is_empty()),
        limit_rows: limit_rows(range.limit),
        keys_only: range.keys_only,
        with_roots: range.roots,
        level: level_from_wire(range.level)?,
        ..RangeRead::default()
    };
    let operation = ClientOperation::Range(Box::new(read));
    Ok(ApiRequest::new(range.keyspace, timeout(range.timeout_ms), operation))
}

fn limit_rows(limit: u64) -> Option<u32> {
    (limit > 0).then(|| u32::try_from(limit).unwrap_or(u32::MAX))
}

pub(super) fn reply_to_wire(reply: Reply) -> v1::Response {
    let Reply { id, kind, response, refusal, anchor_version, partitions, placement, .. } = reply;
    use v1::response::Result as Wire;
    let result = match response {
        ClientResponse::Failed(failure) => {
            Wire::Error(v1::Error { anchor_version, ..failure_to_wire(failure, refusal) })
        }
        _ if kind == RequestKind::CompareAndSet => update::comparison_to_wire(response),
        _ if kind == RequestKind::Increment => update::increment_to_wire(response),
        _ if kind == RequestKind::Transact => journal::transaction_to_wire(response),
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
        ClientResponse::Page { partition, rows, as_of_ms, next, replicas, position, .. } => {
            let snapshot = position.as_deref().map(journal::snapshot_to_wire);
            let rows = rows
                .into_iter()
                .map(|(key, record)| v1::Row {
                    key,
                    versions: versions(&record, as_of_ms).collect(),
                })
                .collect();
            let replicas = Some(replicas_to_wire(replicas));
            if kind == RequestKind::Range {
                Wire::Range(v1::RangeResponse { rows, next, replicas, snapshot })
            } else {
                // Released clients can pass back only the cursors of the older placements.
                let (placement, partition) = match placement {
                    Placement::Range(first) => (Placement::Single(first), first),
                    other => (other, partition),
                };
                let next = next_cursor(placement, partition, next, partitions);
                Wire::Scan(v1::ScanResponse {
                    rows,
                    next,
                    replicas,
                    placement: placement.to_number(),
                    snapshot,
                })
            }
        }
        _ => unreachable!("only updates have outcomes, and only the `Admin` service asks why"),
    };
    v1::Response { id, result: Some(result) }
}

pub(super) fn failure_to_wire(failure: RequestError, refusal: Option<RefusalKind>) -> v1::Error {
    let denial = match refusal {
        Some(RefusalKind::Unauthenticated | RefusalKind::Protected) => {
            v1::error::Denial::Unauthenticated
        }
        Some(RefusalKind::PermissionDenied) => v1::error::Denial::PermissionDenied,
        Some(RefusalKind::RateLimited { retry_after_ms }) => {
            return v1::Error { retry_after_ms, ..error_to_wire(failure) };
        }
        Some(RefusalKind::NotReady) | None => v1::error::Denial::Unspecified,
    };
    v1::Error { denial: denial.into(), ..error_to_wire(failure) }
}

fn next_cursor(
    placement: Placement,
    partition: PartitionId,
    after: Option<Bytes>,
    partitions: u32,
) -> Option<v1::Cursor> {
    let mut partition = u32::from(partition.0);
    // The only partition of `single` may be in a pool, and so above `partitions`.
    if after.is_none() {
        partition += 1;
        if matches!(placement, Placement::Single(_)) || partition >= partitions {
            return None;
        }
    }
    Some(v1::Cursor { partition, after, placement: placement.to_number() })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_of_single_stays_in_its_partition() {
        let only = PartitionId(3);
        assert_eq!(next_cursor(Placement::Single(only), only, None, 8), None);
        let cursor = next_cursor(Placement::Single(only), only, Some("k".into()), 8).unwrap();
        let is_valid = |cursor| {
            scan_from_wire(v1::ScanRequest { cursor: Some(cursor), ..Default::default() }).is_ok()
        };
        assert!(is_valid(cursor.clone()));
        assert!(!is_valid(v1::Cursor { partition: 4, ..cursor }));
    }

    #[test]
    fn a_scan_of_single_goes_on_in_a_pool() {
        let only = PartitionId(11);
        let cursor = next_cursor(Placement::Single(only), only, Some("k".into()), 8);
        assert_eq!(cursor.map(|cursor| cursor.partition), Some(11));
    }
}
