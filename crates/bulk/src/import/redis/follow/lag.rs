//! Estimates how far the copy is behind, from samples of the source's offset. The stream has no
//! times of its own.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// A command counts as recent, and a copy as caught up, within this time.
const RECENT: Duration = Duration::from_secs(1);
/// While this many samples wait, further ones are dropped.
const MAX_SAMPLES: usize = 4096;

#[derive(Default)]
pub(super) struct Lag {
    /// The offsets that have not been reached, with the times at which they were asked for.
    samples: VecDeque<(u64, Instant)>,
    /// All commands that the source has run before this time have been reached.
    complete_at: Option<Instant>,
}

impl Lag {
    pub(super) fn add_sample(&mut self, offset: u64, asked_at: Instant) {
        if self.samples.len() < MAX_SAMPLES {
            self.samples.push_back((offset, asked_at));
        }
    }

    pub(super) fn reach(&mut self, offset: u64) {
        while let Some(&(sampled, asked_at)) = self.samples.front()
            && sampled <= offset
        {
            self.complete_at = Some(asked_at);
            self.samples.pop_front();
        }
    }

    /// Whether every command that has not been reached was run within the last second.
    pub(super) fn is_recent(&self, now: Instant) -> bool {
        self.complete_at.is_some_and(|at| now.duration_since(at) < RECENT)
    }

    /// The oldest command that has not been reached is at least this old.
    pub(super) fn time_behind(&self, now: Instant) -> Duration {
        self.samples.front().map_or_default(|(_, asked_at)| now.duration_since(*asked_at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_recent_only_once_it_has_reached_a_fresh_sample() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut lag = Lag::default();
        lag.add_sample(100, at(0));
        lag.add_sample(200, at(3));
        lag.reach(150);
        assert!(!lag.is_recent(at(3)));
        assert_eq!(lag.time_behind(at(5)), Duration::from_secs(2));
        lag.reach(200);
        assert!(lag.is_recent(at(3)) && !lag.is_recent(at(5)));
    }
}
