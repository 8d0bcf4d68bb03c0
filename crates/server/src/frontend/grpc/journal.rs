//! Transactions and watches in protobuf.

use std::iter;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_frontend::coverage::Coverage;
use kvorum_frontend::watch::{Batch, Encoder, Keys, WatchCursor, WatchRequest, position_to_wire};
use kvorum_frontend::{ApiRequest, MAX_SCAN_BOUND};
use kvorum_journal::{Event, Row};
use kvorum_node::strong::{FeedPosition, MAX_TRANSACTION_BYTES, ROOT_TAG, Step, Test, Transaction};
use kvorum_node::{ClientResponse, RequestError};
use kvorum_ring::PartitionId;
use kvorum_wire::v1;
use prost::Message;
use v1::response::Result as Answer;
use v1::transact_condition::Test as WireTest;
use v1::transact_operation::Write;
use v1::watch_event::Type;
use v1::watch_request::Keys as WireKeys;

use super::chunks;
use super::convert::timeout;
use crate::api::data::Turn;
use crate::codec::client::{attempt_from_wire, error_to_wire, invalid, replicas_to_wire};

/// A response of a split watch ends with the event that reaches this size.
const SPLIT_BYTES: usize = 1 << 20;

/// The memory of a transaction, with a part of the largest reply that it can have.
pub(super) fn reserved_bytes(request: &v1::TransactRequest, turn: &Turn<'_>) -> usize {
    let operations = request.then.iter().chain(&request.otherwise);
    let gets = operations.filter(|operation| operation.write.is_none()).count();
    let reply = gets.saturating_mul(turn.comparison_bytes(&request.keyspace));
    request.encoded_len() + reply.min(MAX_TRANSACTION_BYTES)
}

pub(super) fn transaction_from_wire(
    request: v1::TransactRequest,
) -> Result<ApiRequest, RequestError> {
    let mut transaction = Transaction::default();
    for condition in request.conditions {
        let test = match condition.test {
            Some(WireTest::Value(value)) => Test::Value(value),
            Some(WireTest::Version(version)) => Test::Version(version),
            Some(WireTest::Absent(is_absent)) => Test::Absent(is_absent),
            Some(WireTest::AtLeast(least)) => Test::AtLeast(least),
            None => {
                let why = "a condition needs `value`, `version`, `absent` or `at_least`";
                return Err(invalid(why.into()));
            }
        };
        transaction.require(condition.key, test);
    }
    transaction.then = request.then.into_iter().map(step).collect::<Result<_, _>>()?;
    transaction.otherwise = request.otherwise.into_iter().map(step).collect::<Result<_, _>>()?;
    let attempt = request.attempt.map(attempt_from_wire);
    let bytes = transaction.encoded_len();
    let mut decoded = ApiRequest::transaction(
        request.keyspace,
        timeout(request.timeout_ms),
        transaction,
        attempt,
    );
    decoded.bytes = Some(bytes);
    Ok(decoded)
}

fn step(operation: v1::TransactOperation) -> Result<Step, RequestError> {
    let v1::TransactOperation { key, write, ttl_ms } = operation;
    match write {
        Some(Write::Put(value)) => Ok(Step::put(key, value, ttl_ms)),
        Some(Write::Increment(amount)) => Ok(Step::increment(key, amount, ttl_ms)),
        _ if ttl_ms.is_some() => Err(invalid("a get or delete takes no `ttl_ms`; omit it".into())),
        Some(Write::Delete(true)) => Ok(Step::delete(key)),
        Some(Write::Delete(false)) => Err(invalid("`delete` must be true, or omitted".into())),
        None => Ok(Step::get(key)),
    }
}

pub(super) fn transaction_to_wire(response: ClientResponse) -> Answer {
    let result = |row: Option<Row>| v1::TransactResult { value: row.map(row_to_wire) };
    match response.into_transacted() {
        Ok(transacted) => Answer::Transact(v1::TransactResponse {
            succeeded: transacted.succeeded,
            version: transacted.version,
            results: transacted.rows.into_iter().map(result).collect(),
            snapshot: Some(snapshot_to_wire(&transacted.position)),
            replicas: Some(replicas_to_wire(transacted.replicas)),
        }),
        Err(failure) => Answer::Error(error_to_wire(failure)),
    }
}

pub(super) fn snapshot_to_wire(position: &FeedPosition) -> v1::WatchCursor {
    WatchCursor::from(position).to_wire()
}

/// Adds the positions of further journals to the snapshot of a page or a transaction.
pub(super) fn widen_snapshot(response: &mut v1::Response, coverage: &Coverage) {
    let snapshot = match &mut response.result {
        Some(Answer::Scan(page)) => &mut page.snapshot,
        Some(Answer::Range(page)) => &mut page.snapshot,
        Some(Answer::Transact(transacted)) => &mut transacted.snapshot,
        _ => return,
    };
    if let Some(mut cursor) = snapshot.as_ref().and_then(WatchCursor::from_wire) {
        coverage.widen(&mut cursor);
        *snapshot = Some(cursor.to_wire());
    }
}

pub(super) fn watch_from_wire(request: v1::WatchRequest) -> Result<WatchRequest, RequestError> {
    let keys = match request.keys {
        Some(WireKeys::Key(key)) if key.is_empty() => {
            return Err(invalid("the key is empty; omit it to watch all keys".into()));
        }
        Some(WireKeys::Key(key) | WireKeys::Prefix(key)) if key.len() > MAX_SCAN_BOUND => {
            return Err(invalid(format!(
                "the key or prefix of a watch may have at most {MAX_SCAN_BOUND} bytes, not {}",
                key.len()
            )));
        }
        Some(WireKeys::Key(key)) => Keys::One(key),
        Some(WireKeys::Prefix(prefix)) => Keys::Prefix(prefix),
        None => Keys::Prefix(Bytes::new()),
    };
    if request.pages.as_ref().is_some_and(|prefix| prefix.len() > MAX_SCAN_BOUND) {
        return Err(invalid(format!("`pages` may have at most {MAX_SCAN_BOUND} bytes")));
    }
    let has_pages = request.pages.is_some();
    let encode: Encoder = if request.split {
        Arc::new(move |batch| Box::new(iter::once(encode_split(batch, has_pages))))
    } else {
        Arc::new(|batch| Box::new(iter::once(encode_whole(batch))))
    };
    Ok(WatchRequest {
        encode,
        keyspace: request.keyspace,
        keys,
        from: request.cursor.map(cursor_from_wire).transpose()?,
        from_cut: request.from_cut,
        until: request.until.map(cursor_from_wire).transpose()?,
        is_partial: request.partial,
        keys_only: request.keys_only,
        pages: request.pages,
        by_lineage: request.by_lineage,
    })
}

fn cursor_from_wire(cursor: v1::WatchCursor) -> Result<WatchCursor, RequestError> {
    WatchCursor::from_wire(&cursor)
        .ok_or_else(|| invalid("the cursor is malformed; pass one that a watch returned".into()))
}

fn encode_whole(Batch { events, cursor }: Batch) -> Vec<u8> {
    let mut out = Vec::new();
    append_response(events.into_iter().map(event_to_wire).collect(), &cursor, &mut out);
    out
}

fn encode_split(Batch { events, cursor }: Batch, has_pages: bool) -> Vec<u8> {
    let mut out = Vec::new();
    let mut part = Vec::new();
    let mut bytes = 0;
    let mut events = events.into_iter().peekable();
    while let Some((partition, event)) = events.next() {
        let position = event.cursor;
        let mut event = event_to_wire((partition, event));
        event.ends_transaction =
            events.peek().is_none_or(|(_, next)| !has_pages && next.version != event.version);
        bytes += event.encoded_len();
        part.push(event);
        if bytes >= SPLIT_BYTES && events.peek().is_some() {
            let mut within = cursor.clone();
            within.positions.insert(partition, position);
            append_response(std::mem::take(&mut part), &within, &mut out);
            bytes = 0;
        }
    }
    append_response(part, &cursor, &mut out);
    out
}

fn append_response(events: Vec<v1::WatchEvent>, cursor: &WatchCursor, out: &mut Vec<u8>) {
    chunks::append(&v1::WatchResponse { events, cursor: Some(cursor.to_wire()) }, out);
}

fn event_to_wire((partition, event): (PartitionId, Event)) -> v1::WatchEvent {
    let kind = match event.row {
        Some(_) if event.is_page => Type::Page,
        Some(_) => Type::Put,
        None if event.is_expiry => Type::Expire,
        None => Type::Delete,
    };
    v1::WatchEvent {
        r#type: kind.into(),
        ends_transaction: false,
        key: event.key,
        evicted: event.is_eviction,
        version: event.version,
        value: event.row.map(row_to_wire),
        position: Some(position_to_wire(partition, event.cursor)),
    }
}

fn row_to_wire(mut row: Row) -> v1::Version {
    if let Some(extent) = row.extent {
        let id = extent.id().to_be_bytes();
        row.value = [&id[..], &extent.count.to_be_bytes(), &row.value[..]].concat().into();
        row.tag |= u32::from(ROOT_TAG);
    }
    v1::Version {
        value: row.value,
        actor: 0,
        timestamp: row.version,
        expires_at: row.expires_at_ms,
        value_type: (row.tag as u8).into(),
    }
}
