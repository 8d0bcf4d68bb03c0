//! Measures the longest recent turn of a shard thread. Every request on the thread waits for the
//! turn in progress, so this is a lower bound for the worst latency.

use std::time::Duration;

/// A turn counts for the rest of its window, and for the whole next one.
const WINDOW_SECONDS: u64 = 10;

#[derive(Debug, Default)]
pub(super) struct LongestTurn {
    /// The start of the turn in progress.
    began: Option<Duration>,
    /// The number of the current window.
    window: u64,
    current: Duration,
    previous: Duration,
    /// The longest turn since [`Self::take`] was last called.
    untaken: Duration,
}

impl LongestTurn {
    /// Starts a turn, unless one is in progress.
    pub(super) fn begin(&mut self, now: Duration) {
        self.began.get_or_insert(now);
    }

    /// Ends the turn in progress, if there is one.
    pub(super) fn end(&mut self, now: Duration) {
        if let Some(began) = self.began.take() {
            self.rotate(now);
            let turn = now.saturating_sub(began);
            self.current = self.current.max(turn);
            self.untaken = self.untaken.max(turn);
        }
    }

    /// The longest turn that has ended since the last call.
    pub(super) fn take(&mut self) -> Duration {
        std::mem::take(&mut self.untaken)
    }

    /// The longest turn that has ended in the last 10 to 20 seconds.
    pub(super) fn recent(&mut self, now: Duration) -> Duration {
        self.rotate(now);
        self.current.max(self.previous)
    }

    fn rotate(&mut self, now: Duration) {
        let window = now.as_secs() / WINDOW_SECONDS;
        if window > self.window {
            self.previous = if window == self.window + 1 { self.current } else { Duration::ZERO };
            self.current = Duration::ZERO;
            self.window = window;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_turn_is_reported_until_the_next_window_ends() {
        let ms = Duration::from_millis;
        let mut turns = LongestTurn::default();
        turns.begin(ms(9000));
        turns.begin(ms(9030));
        turns.end(ms(9050));
        turns.end(ms(9900));
        turns.begin(ms(12_000));
        turns.end(ms(12_002));
        assert_eq!(turns.recent(ms(19_999)), ms(50));
        assert_eq!(turns.recent(ms(20_000)), ms(2));
        turns.begin(ms(21_000));
        turns.end(ms(21_007));
        assert_eq!(turns.recent(ms(40_000)), Duration::ZERO);
    }
}
