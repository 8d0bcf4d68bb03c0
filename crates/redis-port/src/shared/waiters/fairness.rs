//! Shares the elements of a queue among the nodes whose clients wait for it.
//!
//! Each node wakes a waiter, and the leader's would always be the fastest. So a node that has
//! lately lost such a *contest* begins the next ones after a random pause of a few round trips. One
//! that has not, and may be the only one with waiters, pauses now and then to find out.

use std::time::Duration;

/// A node that wins this many contests in a row takes itself for the only one.
const WINS_WITHOUT_RIVALS: u64 = 16;
/// The longest pause is this many times an attempt, within bounds.
const ATTEMPTS_PER_PAUSE: u32 = 4;
const MIN_WINDOW: Duration = Duration::from_millis(4);
const MAX_WINDOW: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(crate) struct Fairness {
    wins_in_a_row: u64,
    /// A moving average of the attempts.
    attempt_time: Duration,
    /// Pauses take at most about half of the time, so that they do not slow a busy queue down.
    no_pause_before: Duration,
}

impl Fairness {
    pub(crate) fn on_attempt(&mut self, attempt_time: Duration) {
        self.attempt_time = (3 * self.attempt_time + attempt_time.min(MAX_WINDOW)) / 4;
    }

    pub(super) fn on_loss(&mut self) {
        self.wins_in_a_row = 0;
    }

    pub(super) fn next_pause(&mut self, now: Duration, random: u64) -> Duration {
        if now < self.no_pause_before {
            return Duration::ZERO;
        }
        self.wins_in_a_row += 1;
        let window = (ATTEMPTS_PER_PAUSE * self.attempt_time).clamp(MIN_WINDOW, MAX_WINDOW);
        let pause = if self.wins_in_a_row < WINS_WITHOUT_RIVALS {
            Duration::from_micros(random % window.as_micros() as u64)
        } else if self.wins_in_a_row.is_multiple_of(WINS_WITHOUT_RIVALS) {
            window
        } else {
            Duration::ZERO
        };
        self.no_pause_before = now + 2 * pause;
        pause
    }
}
