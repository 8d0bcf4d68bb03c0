//! Keeps commands from starting after their client has given up.
//!
//! Some protocols have no deadlines. A client that times out closes its connection, and may then
//! write newer values through another node, which its old commands must not overwrite. But scripts
//! also close a connection, or their side of it, right after sending. So a closed connection counts
//! as abandoned only if its commands were delayed: by a stall of this node, or by a stuck command.
//!
//! A verdict concerns only commands that expect a reply. A client that asks for none has not timed
//! out, and takes its command for done, so the protocols run those in any case.

use std::time::{Duration, Instant};

use crate::arrival::Backlog;
use crate::socket::Socket;

/// How often a connection checks whether the input from a stall has all arrived.
pub const CATCH_UP_TICK: Duration = Duration::from_millis(2);
/// After this long, even a client that closed before the delay no longer expects its commands to
/// run.
const LONG_DELAY: Duration = Duration::from_secs(1);
/// How long commands wait at a time for the input from a stall, which may end with a close.
const MAX_WAIT: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Proceed,
    /// Read on, and ask again.
    Wait,
    /// Start no more commands that expect a reply. `was_paused` is whether the node itself did not
    /// run for long.
    Abandon {
        was_paused: bool,
    },
}

pub struct StallGuard {
    backlog: Backlog,
    /// Whether the end of the input arrived without delay; `None` until it arrives.
    has_ended_in_time: Option<bool>,
    waiting_since: Option<Instant>,
    delay: Duration,
}

impl StallGuard {
    pub fn new(backlog: Backlog) -> Self {
        Self { backlog, has_ended_in_time: None, waiting_since: None, delay: Duration::ZERO }
    }

    /// Call this in every poll, even if nothing was read.
    pub fn record_read(&mut self, bytes: usize, socket: &Socket, is_at_end: bool) {
        self.backlog.record_read(None, || bytes);
        self.backlog.check_drained(|| is_at_end || !socket.has_unread_bytes());
        if is_at_end {
            self.has_ended_in_time.get_or_insert_with(|| self.backlog.delayed_since().is_none());
        }
    }

    /// The start of the stall during which the current input may have arrived.
    pub fn delayed_since(&self) -> Option<Instant> {
        self.backlog.delayed_since()
    }

    /// For how long the input may have waited unread, as of the last verdict.
    pub fn delay(&self) -> Duration {
        self.delay
    }

    /// Whether the last verdict was to wait.
    pub fn is_waiting(&self) -> bool {
        self.waiting_since.is_some()
    }

    /// Decides whether commands may start. The oldest has `waited` for its reply.
    pub fn judge(
        &mut self,
        socket: &Socket,
        now: Instant,
        waited: Duration,
        can_read: bool,
    ) -> Verdict {
        let waiting_since = self.waiting_since.take().unwrap_or(now);
        let stall = self.backlog.delayed_since().map(|since| now.saturating_duration_since(since));
        self.delay = stall.unwrap_or_default();
        let was_paused = stall.is_some_and(|stall| stall >= LONG_DELAY);
        let is_delayed = was_paused
            || waited >= LONG_DELAY
            || stall.is_some() && self.has_ended_in_time != Some(true);
        if !is_delayed {
            return Verdict::Proceed;
        }
        if self.has_ended_in_time.is_some() || socket.is_closed_by_peer() {
            return Verdict::Abandon { was_paused };
        }
        // A close travels behind the client's data, which may not have fitted into the socket.
        let expects_more = self.backlog.is_catching_up() || self.backlog.may_continue();
        if can_read && expects_more && now - waiting_since < MAX_WAIT {
            self.waiting_since = Some(waiting_since);
            return Verdict::Wait;
        }
        Verdict::Proceed
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::Empty;

    use super::*;
    use crate::arrival::StallWatch;
    use crate::socket::ByteStream;

    impl ByteStream for Empty {
        fn has_unread_bytes(&self) -> bool {
            false
        }

        fn is_closed_by_peer(&self) -> bool {
            true
        }

        fn detach(&mut self) {}
    }

    #[tokio::test]
    async fn a_closed_connection_is_abandoned_only_after_a_delay() {
        let now = Instant::now();
        let socket: Socket = Box::new(tokio::io::empty());
        let verdict = |delayed_since, waited| {
            // A watch that starts in the future sees no stall of this test.
            let watch = StallWatch::start_at(now + Duration::from_secs(3600));
            let mut guard = StallGuard::new(Backlog::new(watch, delayed_since));
            guard.record_read(10, &socket, true);
            guard.judge(&socket, now, waited, false)
        };
        assert_eq!(verdict(None, LONG_DELAY / 2), Verdict::Proceed);
        assert_eq!(verdict(None, LONG_DELAY), Verdict::Abandon { was_paused: false });
        assert_eq!(verdict(Some(now), Duration::ZERO), Verdict::Abandon { was_paused: false });
    }
}
