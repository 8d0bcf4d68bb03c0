//! Owns the requests that wait to leave: how many there may be, and how many leave in one message.
//! It knows no lock and no stream.

use core::time::Duration;
use std::collections::VecDeque;

use kvorum_wire::v1::Request;
use kvorum_wire::v1::request::Operation;
use tokio::time::Instant;

use super::calls::Calls;

/// No message is longer, unless a single request is.
pub(super) const MESSAGE_BYTES: usize = 256 * 1024;
/// Nothing is taken in while this much is queued.
pub(super) const OUTBOX_BYTES: usize = 1024 * 1024;

#[derive(Debug, Default)]
pub(super) struct Outbox {
    requests: VecDeque<Queued>,
    bytes: usize,
}

#[derive(Debug)]
struct Queued {
    request: Request,
    /// Since when it is waited for.
    since: Instant,
}

impl Outbox {
    pub(super) fn is_full(&self) -> bool {
        self.bytes >= OUTBOX_BYTES
    }

    /// Queues a request; the last one may go beyond the bound.
    pub(super) fn push(&mut self, id: u64, operation: Operation, since: Instant) {
        assert!(!self.is_full(), "a full outbox is not pushed to");
        self.bytes += weight(&operation);
        let request = Request { id, operation: Some(operation) };
        self.requests.push_back(Queued { request, since });
    }

    /// The next message's requests: all that is queued, up to a message's length. Those that were
    /// given up, or have no time left, are left away, the others are marked as sent. `opened` is
    /// when the node was asked for the session.
    pub(super) fn take(&mut self, calls: &mut Calls, opened: Instant) -> Vec<Request> {
        let mut taken = Vec::with_capacity(self.requests.len().min(1024));
        let (mut bytes, now) = (0, Instant::now());
        while let Some(Queued { mut request, since }) = self.requests.pop_front() {
            let weight = request.operation.as_ref().map_or(0, weight);
            if bytes > 0 && bytes + weight > MESSAGE_BYTES {
                self.requests.push_front(Queued { request, since });
                break;
            }
            self.bytes -= weight;
            let has_time = request
                .operation
                .as_mut()
                .is_some_and(|it| tell_when_asked(it, since, opened, now));
            if has_time && calls.mark_sent(request.id) {
                bytes += weight;
                taken.push(request);
            }
        }
        if self.requests.is_empty() {
            // Back to its start, which the processor's cache still holds.
            self.requests.clear();
        }
        taken
    }
}

/// Notes in a request since when it is waited for. False if its time is up: nobody will wait for
/// the answer.
fn tell_when_asked(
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
    };
    let ms = |span: Duration| i64::try_from(span.as_millis()).unwrap_or(i64::MAX);
    *asked_ms = Some(
        ms(since.saturating_duration_since(opened)) - ms(opened.saturating_duration_since(since)),
    );
    // 0 is as long as the node likes.
    timeout_ms == 0 || now - since < Duration::from_millis(timeout_ms.into())
}

/// Tags, lengths, ids, and the settings of a request; or the cursor's partition.
pub(super) const FRAME_BYTES: usize = 96;

/// About how many bytes a request is on the wire, never fewer.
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
    };
    FRAME_BYTES + content
}
