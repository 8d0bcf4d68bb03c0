//! Tracks the longest period without a successful operation.

use std::time::{Duration, Instant};

/// Tracks the gaps between successes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OutageTracker {
    last_success: Instant,
    longest: Period,
}

/// A period of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Period {
    pub(crate) from: Instant,
    pub(crate) length: Duration,
}

impl OutageTracker {
    /// Starts tracking at `now`.
    pub(crate) fn new(now: Instant) -> OutageTracker {
        OutageTracker { last_success: now, longest: Period { from: now, length: Duration::ZERO } }
    }

    pub(crate) fn success(&mut self, at: Instant) {
        self.longest = self.until(at);
        self.last_success = self.last_success.max(at);
    }

    /// The longest gap so far, including the one from the last success to `now`.
    pub(crate) fn until(&self, now: Instant) -> Period {
        let length = now.saturating_duration_since(self.last_success);
        if length > self.longest.length {
            Period { from: self.last_success, length }
        } else {
            self.longest
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_outage_is_kept_with_its_start() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let period =
            |from, length| Period { from: at(from), length: Duration::from_millis(length) };
        let mut outage = OutageTracker::new(start);
        assert_eq!(outage.until(at(5)), period(0, 5));
        for millis in [10, 20, 90, 100, 95, 130] {
            outage.success(at(millis));
        }
        assert_eq!(outage.until(at(150)), period(20, 70));
        // An outage that lasts until the end of the run counts too.
        assert_eq!(outage.until(at(300)), period(130, 170));
    }
}
