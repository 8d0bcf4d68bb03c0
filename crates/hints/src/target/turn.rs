//! Selects a target's next hint, and backs off after failures.

use core::time::Duration;

use super::{Open, State, Target};
use crate::partition::Partition;
use crate::{Config, Kind, Seq};

/// Maximum backoff, unless `retry_after` is longer.
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// The action for the next hint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Act {
    /// Send the hint, which has this size in bytes.
    Send(u32),
    Drop,
}

impl<P: Ord + Clone> Target<P> {
    /// Whether a hint can be processed now.
    pub(crate) fn has_next(&self, now: Duration, config: &Config) -> bool {
        let in_flight = self.open.len() - self.waiting;
        self.is_ready(now)
            && in_flight < config.in_flight
            && (self.waiting > 0 || (self.page.is_some() && self.open.len() < config.in_flight))
    }

    /// Returns the next hint and marks it in flight. Failed and changed hints come first, oldest
    /// first, then the page's next entry. Call this only if [`Target::has_next`] is true.
    pub(crate) fn next_hint(&mut self, expired_before: Seq) -> Option<(P, Seq, Act)> {
        if self.waiting > 0 {
            let waiting = self.open.iter_mut().filter(|(_, open)| open.state == State::Waiting);
            let ((partition, seq), open) = waiting.min_by_key(|((_, seq), _)| *seq)?;
            self.waiting -= 1;
            return Some((partition.clone(), *seq, open.act(self.attempt, *seq < expired_before)));
        }
        let page = self.page.as_mut()?;
        let (seq, bytes, kind) = page.rows.pop_front()?;
        let (partition, end) = (page.partition.clone(), page.end);
        let emptied = page.rows.is_empty();
        if let Some(it) = self.partitions.get_mut(&partition) {
            it.cursor = Some(if emptied { end } else { seq });
        }
        if emptied {
            self.page = None;
        }
        let mut open = Open { bytes, kind, state: State::Waiting };
        let act = open.act(self.attempt, seq < expired_before);
        self.open.insert((partition.clone(), seq), open);
        Some((partition, seq, act))
    }

    /// When [`Target::has_next`] or [`Target::next_read`] will next have new work without further
    /// input, ignoring the rate limit.
    pub(crate) fn wakes_at(&self, now: Duration) -> Option<Duration> {
        if !self.up || (self.totals.count == 0 && !self.totals.unread()) {
            return None;
        }
        if !self.is_ready(now) {
            return Some(self.paused_until);
        }
        if self.reading.is_some() || self.page.is_some() || !self.totals.unread() {
            return None;
        }
        self.partitions.values().filter_map(Partition::readable_at).min().filter(|at| *at > now)
    }

    pub(super) fn is_ready(&self, now: Duration) -> bool {
        self.up && self.paused_until <= now
    }

    /// Handles a failure of the local store. The next hint would fail too, so the sweep is
    /// abandoned.
    pub(super) fn on_store_failure(&mut self, now: Duration, config: &Config) {
        self.sweep = None;
        self.pause(now, config);
    }

    pub(super) fn pause(&mut self, now: Duration, config: &Config) {
        let doubled = config.retry_after.saturating_mul(1 << self.failures.min(16));
        self.paused_until = now.saturating_add(doubled.min(MAX_BACKOFF.max(config.retry_after)));
        self.failures = self.failures.saturating_add(1);
        self.attempt = self.attempt.wrapping_add(1);
    }

    pub(super) fn resume(&mut self) {
        self.paused_until = Duration::ZERO;
        self.attempt = self.attempt.wrapping_add(1);
    }
}

impl Open {
    /// Marks the hint as in flight.
    fn act(&mut self, attempt: u64, expired: bool) -> Act {
        if self.kind == Kind::Spare && expired {
            self.state = State::Dropping;
            return Act::Drop;
        }
        self.state = State::Sent(attempt);
        Act::Send(self.bytes)
    }
}
