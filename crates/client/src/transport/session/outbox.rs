//! The send queue of a session: its capacity, and batching into messages. It has no lock and
//! performs no I/O.

use core::ops::Range;
use core::time::Duration;
use std::collections::VecDeque;

use kvorum_wire::v1::Request;
use kvorum_wire::v1::request::Operation;
use tokio::time::Instant;

use super::calls::Calls;

/// Maximum size of a message, unless a single request is larger.
pub(super) const MESSAGE_BYTES: usize = 256 * 1024;
/// No request is accepted while this many bytes are queued.
pub(super) const OUTBOX_BYTES: usize = 1024 * 1024;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    requests: VecDeque<Queued>,
    bytes: usize,
    /// Whether a message with requests has been taken.
    has_sent: bool,
}

#[derive(Debug)]
struct Queued {
    request: Request,
    /// When the call started.
    since: Instant,
}

impl Outbox {
    pub(super) fn is_full(&self) -> bool {
        self.bytes >= OUTBOX_BYTES
    }

    /// Queues a request. The last one may exceed the capacity.
    pub(super) fn push(&mut self, id: u64, operation: Operation, since: Instant) {
        assert!(!self.is_full(), "the caller checks that the outbox is not full");
        self.bytes += weight(&operation);
        let request = Request { id, operation: Some(operation) };
        self.requests.push_back(Queued { request, since });
    }

    /// Takes the next batch, up to the message size. Drops cancelled and expired requests, and
    /// marks the others as sent. `handshake` lasts from the session's request to its acceptance.
    pub(super) fn take(&mut self, calls: &mut Calls, handshake: Range<Instant>) -> Vec<Request> {
        let mut taken = Vec::with_capacity(self.requests.len().min(1024));
        let (mut bytes, now) = (0, Instant::now());
        while let Some(Queued { mut request, since }) = self.requests.pop_front() {
            let weight = request.operation.as_ref().map_or(0, weight);
            if bytes > 0 && bytes + weight > MESSAGE_BYTES {
                self.requests.push_front(Queued { request, since });
                break;
            }
            self.bytes -= weight;
            // The node starts its clock at an unknown point of the handshake. The first writes
            // assume the latest, or a slow handshake would extend their deadlines.
            let is_read = matches!(
                request.operation,
                Some(Operation::Get(_) | Operation::Scan(_) | Operation::Range(_))
            );
            let is_first = !self.has_sent || since < handshake.end;
            let opened = if is_first && !is_read { handshake.end } else { handshake.start };
            let has_time = request
                .operation
                .as_mut()
                .is_some_and(|operation| stamp_start_time(operation, since, opened, now));
            if has_time && calls.mark_sent(request.id) {
                bytes += weight;
                taken.push(request);
            }
        }
        if self.requests.is_empty() {
            // Reset to the start of the buffer, which is still in the CPU cache.
            self.requests.clear();
        }
        self.has_sent |= !taken.is_empty();
        taken
    }
}

/// Stamps a request with its start time relative to `opened`. Returns false if it has already timed
/// out.
fn stamp_start_time(
    operation: &mut Operation,
    since: Instant,
    opened: Instant,
    now: Instant,
) -> bool {
    let (timeout_ms, asked_ms) = match operation {
        Operation::Get(get) => (get.timeout_ms, &mut get.asked_ms),
        Operation::Put(put) => (put.timeout_ms, &mut put.asked_ms),
        Operation::Delete(delete) => (delete.timeout_ms, &mut delete.asked_ms),
        Operation::Scan(scan) => (scan.timeout_ms, &mut scan.asked_ms),
        Operation::Range(range) => (range.timeout_ms, &mut range.asked_ms),
        Operation::CompareAndSet(update) => (update.timeout_ms, &mut update.asked_ms),
        Operation::Increment(update) => (update.timeout_ms, &mut update.asked_ms),
        Operation::Transact(update) => (update.timeout_ms, &mut update.asked_ms),
    };
    let ms = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
    *asked_ms = Some(
        ms(since.saturating_duration_since(opened)) - ms(opened.saturating_duration_since(since)),
    );
    // 0 selects the node's default timeout.
    timeout_ms == 0 || now - since < Duration::from_millis(timeout_ms.into())
}

/// Upper bound on a request's encoding overhead: tags, lengths, ids, options and the cursor's
/// partition.
pub(super) const FRAME_BYTES: usize = 116;
/// The same for each condition and step of a transaction, and for each staged page.
const STEP_BYTES: usize = 32;

/// Returns an upper bound on a request's size on the wire.
pub(super) fn weight(operation: &Operation) -> usize {
    let content = match operation {
        Operation::Get(get) => get.keyspace.len() + get.key.len(),
        Operation::Put(put) => {
            put.keyspace.len() + put.key.len() + put.value.len() + put.context.len()
        }
        Operation::Delete(delete) => {
            delete.keyspace.len() + delete.key.len() + delete.context.len()
        }
        Operation::Scan(scan) => {
            let after = scan.cursor.as_ref().and_then(|cursor| cursor.after.as_ref());
            scan.keyspace.len() + scan.prefix.len() + after.map_or(0, bytes::Bytes::len)
        }
        Operation::Range(range) => {
            let optional: usize = range.end.iter().chain(&range.after).map(bytes::Bytes::len).sum();
            range.keyspace.len() + range.prefix.len() + range.start.len() + optional
        }
        Operation::CompareAndSet(update) => {
            use kvorum_wire::v1::compare_and_set_request::{Change, Condition};
            let old =
                if let Some(Condition::IfValue(it)) = &update.condition { it.len() } else { 0 };
            let new = match &update.change {
                Some(Change::Set(value)) => value.len(),
                Some(Change::SetTyped(typed)) => typed.value.len(),
                Some(Change::Stage(staged)) => {
                    let pages: usize =
                        staged.pages.iter().map(|page| page.len() + STEP_BYTES).sum();
                    staged.id.len() + pages
                }
                _ => 0,
            };
            update.keyspace.len() + update.key.len() + old + new
        }
        Operation::Increment(update) => update.keyspace.len() + update.key.len(),
        Operation::Transact(update) => {
            use kvorum_wire::v1::transact_condition::Test;
            use kvorum_wire::v1::transact_operation::Write;
            let conditions = update.conditions.iter().map(|condition| match &condition.test {
                Some(Test::Value(value)) => condition.key.len() + value.len(),
                _ => condition.key.len(),
            });
            let steps = update.then.iter().chain(&update.otherwise).map(|step| match &step.write {
                Some(Write::Put(value)) => step.key.len() + value.len(),
                _ => step.key.len(),
            });
            let parts: usize = conditions.chain(steps).map(|bytes| bytes + STEP_BYTES).sum();
            update.keyspace.len() + parts
        }
    };
    FRAME_BYTES + content
}
