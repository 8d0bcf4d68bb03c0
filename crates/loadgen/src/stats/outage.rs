//! Tracks the longest period without a successful operation.

use std::time::{Duration, Instant};

/// Tracks the gaps between successes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Silence {
    last_success: Instant,
    longest: Stretch,
}

/// A period of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stretch {
    pub(crate) from: Instant,
    pub(crate) length: Duration,
}

impl Silence {
    /// Starts tracking at `now`.
    pub(crate) fn new(now: Instant) -> Silence {
        Silence { last_success: now, longest: Stretch { from: now, length: Duration::ZERO } }
    }

    pub(crate) fn success(&mut self, at: Instant) {
        self.longest = self.until(at);
        self.last_success = self.last_success.max(at);
    }

    /// The longest gap so far, including the one from the last success to `now`.
    pub(crate) fn until(&self, now: Instant) -> Stretch {
        let length = now.saturating_duration_since(self.last_success);
        if length > self.longest.length {
            Stretch { from: self.last_success, length }
        } else {
            self.longest
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_time_between_successes_is_kept_with_its_begin() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let stretch =
            |from, length| Stretch { from: at(from), length: Duration::from_millis(length) };
        let mut silence = Silence::new(start);
        assert_eq!(silence.until(at(5)), stretch(0, 5));
        for millis in [10, 20, 90, 100, 95, 130] {
            silence.success(at(millis));
        }
        assert_eq!(silence.until(at(150)), stretch(20, 70));
        // An outage that lasts until the end of the run counts too.
        assert_eq!(silence.until(at(300)), stretch(130, 170));
    }
}
