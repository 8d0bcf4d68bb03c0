//! Back-pressure: how much a connection may read, queue and start, given the memory that it and the
//! other connections of its thread hold.
//!
//! Many clients write a whole pipeline before they read a reply. To stop reading from them would be
//! a deadlock, so the node must hold either their requests or their replies. It cannot know which
//! are smaller, and lets both grow equally, which takes at most twice the least that would do.

use std::cell::Cell;

use kvorum_redis::Error;

/// The memory of one connection, and of all connections of a thread. Past either, a connection gets
/// only [`FLOOR_BYTES`] for each purpose, and runs one batch at a time.
const CONNECTION_BYTES: usize = 128 << 20;
const THREAD_BYTES: usize = 256 << 20;
const FLOOR_BYTES: usize = 64 << 10;
/// The input that is read ahead of the parser while the client reads its replies.
const AHEAD_BYTES: usize = 128 << 10;
/// The same after a stall: more than the socket buffers of both sides hold.
const CATCH_UP_BYTES: usize = 16 << 20;
/// The parsed commands that wait or run.
const COMMANDS: usize = 1024;
const COMMAND_BYTES: usize = 4 << 20;
/// The batches that run at a time.
const BATCHES: usize = 128;
/// The replies that wait for earlier ones, and separately those that wait for the client.
const REPLY_BYTES: usize = 1 << 20;

thread_local! {
    static THREAD_TOTAL: Cell<usize> = const { Cell::new(0) };
}

/// One connection's part of its thread's total.
#[derive(Default)]
pub(super) struct Account(usize);

impl Account {
    pub(super) fn set(&mut self, bytes: usize) {
        THREAD_TOTAL.set(self.others() + bytes);
        self.0 = bytes;
    }

    /// The memory of the thread's other connections.
    pub(super) fn others(&self) -> usize {
        THREAD_TOTAL.get() - self.0
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// The bytes that a connection holds, from its socket's input to its output.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Usage {
    /// Input that the parser has not seen.
    pub(super) ahead: usize,
    /// The request that is being parsed.
    pub(super) request: usize,
    pub(super) commands: usize,
    pub(super) transaction: usize,
    /// Replies that are not encoded yet.
    pub(super) replies: usize,
    pub(super) output: usize,
    /// The total of the thread's other connections.
    pub(super) others: usize,
}

impl Usage {
    pub(super) fn total(&self) -> usize {
        self.ahead + self.request + self.commands + self.transaction + self.replies + self.output
    }

    pub(super) fn has_room(&self) -> bool {
        self.room() > 0
    }

    /// The memory that the connection may still take.
    pub(super) fn room(&self) -> usize {
        CONNECTION_BYTES.min(THREAD_BYTES.saturating_sub(self.others)).saturating_sub(self.total())
    }

    /// Whether a lack of room would hold the connection back.
    pub(super) fn is_large(&self) -> bool {
        self.total() >= FLOOR_BYTES
    }

    pub(super) fn readable_bytes(&self, is_catching_up: bool) -> usize {
        if !self.has_room() {
            return FLOOR_BYTES.saturating_sub(self.ahead + self.request);
        }
        let usual = if is_catching_up { CATCH_UP_BYTES } else { AHEAD_BYTES };
        let in_step = if self.output >= REPLY_BYTES { self.output + 1 } else { 0 };
        usual.max(in_step).saturating_sub(self.ahead)
    }

    pub(super) fn may_parse(&self, queued: usize) -> bool {
        queued < COMMANDS && self.commands < self.allowance(COMMAND_BYTES)
    }

    /// Whether another reply may be encoded.
    pub(super) fn may_reply(&self) -> bool {
        self.output < self.allowance(REPLY_BYTES.max(self.ahead))
    }

    /// The first batch may start even if many replies are held, since they may be waiting for it.
    pub(super) fn may_start(&self, running: usize) -> bool {
        let may_add = running < BATCHES && self.replies < REPLY_BYTES && self.has_room();
        self.may_reply() && (running == 0 || may_add)
    }

    /// The last reply on a connection that has no room, and makes no progress.
    pub(super) fn error(&self) -> Error {
        let (holder, bytes) = match self.total() >= CONNECTION_BYTES {
            true => ("this connection", CONNECTION_BYTES),
            false => ("the connections of this thread", THREAD_BYTES),
        };
        Error::new(format!(
            "ERR the waiting requests and unread replies of {holder} exceed {} MiB, so this \
             command and all later ones were not run; send shorter pipelines, or read replies \
             while sending",
            bytes >> 20
        ))
    }

    fn allowance(&self, usual: usize) -> usize {
        if self.has_room() { usual } else { FLOOR_BYTES }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays a client that writes `commands` before it reads. Returns the peak memory, or `None` if
    /// the connection gets stuck.
    fn peak(mut commands: usize, request: usize, reply: usize, others: usize) -> Option<usize> {
        let mut usage = Usage { others, ..Usage::default() };
        let mut peak = 0;
        while commands > 0 {
            if usage.ahead > 0 && usage.may_reply() {
                usage.ahead -= request;
                usage.output += reply;
            } else if usage.readable_bytes(false) > 0 {
                usage.ahead += request;
                commands -= 1;
            } else {
                return None;
            }
            peak = peak.max(usage.total());
        }
        Some(peak)
    }

    #[test]
    fn a_pipeline_fits_if_its_requests_or_its_replies_do() {
        for (request, reply) in [(30, 10_000), (10_000, 5), (500, 500)] {
            let least = 100_000 * request.min(reply);
            let peak = peak(100_000, request, reply, 0).unwrap();
            assert!(peak <= 2 * least + 2 * REPLY_BYTES, "{request} {reply}: {peak}");
        }
        assert_eq!(peak(100_000, 10_000, 10_000, 0), None);
    }

    #[test]
    fn on_a_full_thread_only_small_pipelines_run_and_one_batch_at_a_time() {
        assert!(peak(1000, 50, 50, THREAD_BYTES).is_some());
        assert_eq!(peak(100_000, 50, 50, THREAD_BYTES), None);
        let usage = Usage { others: THREAD_BYTES, ..Usage::default() };
        assert!(usage.may_start(0) && !usage.may_start(1));
    }

    #[test]
    fn held_replies_never_block_the_batch_that_they_wait_for() {
        let usage = Usage { replies: CONNECTION_BYTES, ..Usage::default() };
        assert!(usage.may_start(0) && !usage.may_start(1));
    }

    #[test]
    fn a_connection_returns_its_memory_to_the_thread() {
        let (mut first, second) = (Account::default(), Account::default());
        first.set(10);
        first.set(7);
        assert_eq!((first.others(), second.others()), (0, 7));
        drop(first);
        assert_eq!(second.others(), 0);
    }
}
