//! Back-pressure: how much a connection may read, queue and start, given the memory that it holds
//! and is granted.
//!
//! Many clients write a whole pipeline before they read a reply. To stop reading from them would be
//! a deadlock, so the node must hold either their requests or their replies. It cannot know which
//! are smaller, and lets both grow equally, which takes at most twice the least that would do.

use kvorum_frontend::memory::Grant;
use kvorum_redis::{Error, Reason};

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
    /// Whether the client has stopped taking its output.
    pub(super) is_unread: bool,
    pub(super) grant: Grant,
}

impl Usage {
    pub(super) fn total(&self) -> usize {
        self.ahead + self.request + self.commands + self.transaction + self.replies + self.output
    }

    /// Without room, a connection gets only its floor for each purpose, and runs one batch at a
    /// time. It uses the overdraft only where it could not go on otherwise, so as to pass it on.
    pub(super) fn has_room(&self) -> bool {
        let Grant { room, limit, has_overdraft, .. } = self.grant;
        self.total() < if has_overdraft && self.is_unread { limit } else { room }
    }

    /// Whether a lack of room would hold the connection back.
    pub(super) fn is_large(&self) -> bool {
        self.total() >= self.grant.floor
    }

    pub(super) fn needs_overdraft(&self) -> bool {
        let Grant { floor, room, limit, .. } = self.grant;
        let is_blocked =
            self.is_unread && self.ahead + self.request >= floor && self.total() < limit;
        self.total() >= room
            && (is_blocked || self.awaits_large_request() || self.transaction >= floor)
    }

    /// Whether nothing can move until more of a request has been read. The parser bounds it.
    fn awaits_large_request(&self) -> bool {
        self.request >= self.grant.floor && self.commands + self.replies + self.output == 0
    }

    pub(super) fn readable_bytes(&self, is_catching_up: bool) -> usize {
        if !(self.has_room() || self.grant.has_overdraft && self.awaits_large_request()) {
            return self.grant.floor.saturating_sub(self.ahead + self.request);
        }
        let usual = if is_catching_up { CATCH_UP_BYTES } else { AHEAD_BYTES };
        let in_step = if self.output >= REPLY_BYTES { self.output + 1 } else { 0 };
        usual.max(in_step).saturating_sub(self.ahead)
    }

    pub(super) fn may_parse(&self, queued: usize) -> bool {
        let may_queue = self.grant.has_overdraft || self.transaction < self.allowance(usize::MAX);
        may_queue && queued < COMMANDS && self.commands < self.allowance(COMMAND_BYTES)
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
        Error::new(format!(
            "ERR the waiting requests and unread replies of this connection hold {} KiB, which the \
             node's --memory cannot spare, so this command and all later ones were not run; send \
             shorter pipelines, or read replies while sending",
            self.total() >> 10
        ))
        .with_reason(Reason::Memory)
    }

    fn allowance(&self, usual: usize) -> usize {
        if self.has_room() { usual } else { self.grant.floor }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLOOR: Grant = Grant { floor: 64 << 10, room: 0, limit: 128 << 20, has_overdraft: false };
    const POOL: Grant = Grant { room: FLOOR.limit, ..FLOOR };

    /// Plays a client that writes `commands` before it reads. Returns the peak memory, or `None` if
    /// the connection gets stuck.
    fn peak(mut commands: usize, request: usize, reply: usize, grant: Grant) -> Option<usize> {
        let mut usage = Usage { grant, is_unread: true, ..Usage::default() };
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
            let peak = peak(100_000, request, reply, POOL).unwrap();
            assert!(peak <= 2 * least + 2 * REPLY_BYTES, "{request} {reply}: {peak}");
        }
        assert_eq!(peak(100_000, 10_000, 10_000, POOL), None);
    }

    #[test]
    fn without_the_pool_or_the_overdraft_only_small_pipelines_run_and_one_batch_at_a_time() {
        assert!(peak(1000, 50, 50, FLOOR).is_some());
        assert_eq!(peak(100_000, 50, 50, FLOOR), None);
        assert!(peak(100_000, 50, 50, Grant { has_overdraft: true, ..FLOOR }).is_some());
        let usage = Usage { grant: FLOOR, ..Usage::default() };
        assert!(usage.may_start(0) && !usage.may_start(1));
    }

    #[test]
    fn held_replies_never_block_the_batch_that_they_wait_for() {
        let usage = Usage { replies: POOL.limit, grant: POOL, ..Usage::default() };
        assert!(usage.may_start(0) && !usage.may_start(1));
    }
}
