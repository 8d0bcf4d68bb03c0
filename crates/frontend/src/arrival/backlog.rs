//! The input that piled up on one connection or stream during a stall, until it has been read.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::stalls::{Moment, SETTLE_ROUNDS, StallWatch};

/// A backlog of this size may have filled a TCP or HTTP/2 window, so that more of it waits at the
/// sender when the socket is empty.
const WINDOW_BYTES: usize = 32 << 10;
/// How long the sender gets to deliver that: a quarter of the stall, and at most this. It also
/// bounds how long requests wait for a cancellation that may follow them.
const GRACE: Duration = Duration::from_millis(250);
/// More than the socket buffers of both sides hold. Ends the backlog of a connection that is too
/// busy ever to be empty.
const MAX_BYTES: usize = 16 << 20;

#[derive(Debug)]
pub struct Backlog {
    watch: Arc<StallWatch>,
    /// Almost always empty.
    piles: Vec<Pile>,
}

/// The input of one stall.
#[derive(Debug)]
struct Pile {
    since: Instant,
    noticed: Instant,
    bytes: usize,
    /// When the input was first found empty.
    drained: Option<Moment>,
}

impl Pile {
    fn has_expired(&self, at: Moment) -> bool {
        let has_settled = |drained: Moment| {
            let grace = ((self.noticed - self.since) / 4).min(GRACE);
            at.round >= drained.round + SETTLE_ROUNDS
                && (self.bytes < WINDOW_BYTES || at.now >= drained.now + grace)
        };
        self.bytes > MAX_BYTES || self.drained.is_some_and(has_settled)
    }
}

impl Backlog {
    /// For a new connection or stream, which may have been delayed before it reached this thread.
    pub fn new(watch: Arc<StallWatch>, delayed_since: Option<Instant>) -> Self {
        let mut backlog = Self { watch, piles: Vec::new() };
        backlog.record_read(delayed_since, || 0);
        backlog
    }

    /// Records a completed read attempt, and returns the earliest time at which its data may have
    /// arrived. `delayed_since` is the delay known to the layer below.
    pub fn record_read(
        &mut self,
        delayed_since: Option<Instant>,
        bytes: impl Fn() -> usize,
    ) -> Instant {
        let at = self.watch.moment();
        self.piles.retain(|pile| !pile.has_expired(at));
        // Stalls are rare, and idle connections are many.
        self.piles.shrink_to_fit();
        for since in at.stalled_since.into_iter().chain(delayed_since) {
            match self.piles.iter_mut().find(|pile| pile.since == since) {
                Some(pile) => pile.drained = None,
                None => self.piles.push(Pile { since, noticed: at.now, bytes: 0, drained: None }),
            }
        }
        let mut earliest = at.now;
        for pile in &mut self.piles {
            pile.bytes += bytes();
            earliest = earliest.min(pile.since);
        }
        earliest
    }

    /// Marks the backlog as drained if there is no more input. Calls `is_empty` only while there is
    /// a backlog.
    pub fn check_drained(&mut self, is_empty: impl FnOnce() -> bool) {
        if self.piles.iter().any(|pile| pile.drained.is_none()) && is_empty() {
            let at = self.watch.moment();
            for pile in &mut self.piles {
                pile.drained.get_or_insert(at);
            }
            self.watch.hurry();
        }
    }

    /// The time since which the current input may have been waiting, or `None` if it was not
    /// delayed.
    pub fn delayed_since(&self) -> Option<Instant> {
        let at = self.watch.moment();
        let piles = self.piles.iter().filter(|pile| !pile.has_expired(at));
        piles.map(|pile| pile.since).chain(at.stalled_since).min()
    }

    /// Whether requests should wait because the rest of the backlog, which may cancel them, is
    /// about to be read.
    pub fn is_catching_up(&self) -> bool {
        self.piles.iter().any(|pile| pile.drained.is_none() && pile.noticed.elapsed() < GRACE)
    }

    /// Whether the backlog was so large that the rest of it may still be on its way, although the
    /// socket is empty.
    pub(crate) fn may_continue(&self) -> bool {
        let is_open = |pile: &Pile| {
            pile.bytes >= WINDOW_BYTES
                && pile.noticed.elapsed() < GRACE
                && !pile.has_expired(self.watch.moment())
        };
        self.piles.iter().any(is_open)
    }
}

/// The backlog of an HTTP connection, which all of its calls consult.
#[derive(Clone, Debug)]
pub struct SharedBacklog(Arc<Mutex<Backlog>>);

impl SharedBacklog {
    pub fn new(backlog: Backlog) -> Self {
        Self(Arc::new(Mutex::new(backlog)))
    }

    pub fn lock(&self) -> MutexGuard<'_, Backlog> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets the connection read its backlog. If that contains the client's cancellation, the
    /// transport drops the call while it waits here.
    pub async fn catch_up(&self) {
        loop {
            let is_catching_up = self.lock().is_catching_up();
            // Yield once more after the last read: the transport only checks for cancellation
            // while the call is pending.
            tokio::task::yield_now().await;
            if !is_catching_up {
                return;
            }
        }
    }

    /// A backlog for one stream of the connection, which has a buffer of its own.
    pub fn for_stream(&self) -> Backlog {
        let connection = self.lock();
        Backlog::new(Arc::clone(&connection.watch), connection.delayed_since())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A pile from a stall of two seconds that ended at `now`.
    fn pile(now: Instant, bytes: usize, is_drained: bool) -> Pile {
        let drained = is_drained.then_some(moment(now, 0));
        Pile { since: now - Duration::from_secs(2), noticed: now, bytes, drained }
    }

    fn moment(now: Instant, round: usize) -> Moment {
        Moment { now, round, stalled_since: None }
    }

    #[test]
    fn a_small_backlog_ends_when_the_calls_that_it_started_have_run() {
        let now = Instant::now();
        assert!(!pile(now, 100, true).has_expired(moment(now + GRACE, SETTLE_ROUNDS - 1)));
        assert!(pile(now, 100, true).has_expired(moment(now, SETTLE_ROUNDS)));
    }

    #[test]
    fn a_backlog_that_may_have_filled_a_window_waits_for_the_rest() {
        let now = Instant::now();
        assert!(!pile(now, WINDOW_BYTES, true).has_expired(moment(now + GRACE / 2, 100)));
        assert!(pile(now, WINDOW_BYTES, true).has_expired(moment(now + GRACE, 100)));
    }

    #[test]
    fn a_connection_that_is_never_empty_recovers_once_its_buffers_have_turned_over() {
        let now = Instant::now();
        assert!(!pile(now, MAX_BYTES, false).has_expired(moment(now + GRACE * 100, 1000)));
        assert!(pile(now, MAX_BYTES + 1, false).has_expired(moment(now, 0)));
    }

    #[tokio::test]
    async fn a_delay_lasts_until_the_backlog_is_drained_and_no_longer() {
        let since = Instant::now() - Duration::from_secs(2);
        let mut backlog = Backlog::new(StallWatch::start(), Some(since));
        assert_eq!(backlog.record_read(None, || 10), since);
        backlog.check_drained(|| false);
        backlog.watch.hurry();
        while backlog.watch.moment().round <= SETTLE_ROUNDS {
            tokio::task::yield_now().await;
        }
        assert_eq!(backlog.delayed_since(), Some(since));
        backlog.check_drained(|| true);
        assert!(!backlog.is_catching_up());
        while backlog.delayed_since().is_some() {
            tokio::task::yield_now().await;
        }
        assert!(backlog.record_read(None, || 10) > since);
    }
}
