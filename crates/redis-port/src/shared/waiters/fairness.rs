//! Shares the elements of a queue among the nodes whose clients wait for it.
//!
//! Each node wakes a waiter, and the leader's would always be the fastest. So once the leader has
//! reported that nodes compete for a queue, each begins the race for that queue's next element
//! after a random pause of a few round trips. A queue without a rival never pauses.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use crate::shared::Key;

/// The longest pause is this many times an attempt, within bounds.
const ATTEMPTS_PER_PAUSE: u32 = 4;
const MIN_WINDOW: Duration = Duration::from_millis(4);
const MAX_WINDOW: Duration = Duration::from_millis(20);
/// With more contested queues, all are forgotten until the leader reports them again.
const MAX_QUEUES: usize = 16_384;

#[derive(Default)]
pub(crate) struct Fairness {
    /// A moving average of the attempts.
    attempt_time: Duration,
    /// The contested queues, by a hash of their keys. An entry outlasts the queue's waiters,
    /// because a node's only worker does not wait while it runs a job.
    contests: BTreeMap<u64, Contest>,
}

#[derive(Default)]
struct Contest {
    /// Pauses take at most about half of the time, so that they do not slow a busy queue down.
    no_pause_before: Duration,
}

impl Fairness {
    pub(crate) fn on_attempt(&mut self, attempt_time: Duration) {
        self.attempt_time = (3 * self.attempt_time + attempt_time.min(MAX_WINDOW)) / 4;
    }

    /// Notes what the leader has said about a queue.
    pub(crate) fn set_contested(&mut self, key: &Key, is_contested: bool) {
        if !is_contested {
            self.contests.remove(&hash(key));
            return;
        }
        if self.contests.len() >= MAX_QUEUES {
            self.contests.clear();
        }
        self.contests.entry(hash(key)).or_default();
    }

    pub(super) fn is_contested(&self, key: &Key) -> bool {
        self.contests.contains_key(&hash(key))
    }

    /// How long the waiters of a queue that has just got work must hold back, if at all.
    pub(super) fn next_pause(&mut self, key: &Key, now: Duration, random: u64) -> Option<Duration> {
        let contest = self.contests.get_mut(&hash(key))?;
        if now < contest.no_pause_before {
            return None;
        }
        let window = (ATTEMPTS_PER_PAUSE * self.attempt_time).clamp(MIN_WINDOW, MAX_WINDOW);
        let pause = Duration::from_micros(random % window.as_micros() as u64);
        contest.no_pause_before = now + 2 * pause;
        Some(pause)
    }
}

fn hash((database, key): &Key) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one((database.number(), key))
}
