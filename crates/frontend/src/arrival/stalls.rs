//! Notices that a thread did not run: its process was paused, or it was blocked or starved of CPU.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

/// The time between two rounds of an idle thread.
const TICK: Duration = Duration::from_millis(25);
/// A gap of this length between two rounds is a stall.
pub const STALL: Duration = Duration::from_millis(50);
/// Within this many rounds the runtime has polled its sockets, and has run the tasks that they woke
/// and the tasks that those spawned. One is spare: the poll that a pause interrupts finds nothing.
pub(super) const SETTLE_ROUNDS: usize = 4;

/// Watches one current-thread runtime with a task that records each *round* in which it runs. After
/// a stall, rounds run back to back so that the stall is cleared quickly.
#[derive(Debug)]
pub struct StallWatch {
    rounds: Mutex<Rounds>,
    hurried: Notify,
}

#[derive(Debug)]
struct Rounds {
    /// The times of the latest rounds, oldest first.
    latest: [Instant; SETTLE_ROUNDS],
    /// The start of the first stall between them, and when the next round would end another.
    stalled_since: Option<Instant>,
    late_at: Instant,
    count: usize,
    /// Rounds run back to back until this count.
    hurry_until: usize,
}

/// The state of a thread at one moment.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    pub(super) now: Instant,
    pub(super) round: usize,
    /// The start of a stall whose input may not have been read yet.
    pub stalled_since: Option<Instant>,
}

impl StallWatch {
    /// Watches the current runtime from now on, until the result is dropped.
    pub fn start() -> Arc<Self> {
        Self::start_at(Instant::now())
    }

    /// Like `start`, for a runtime whose input has been waiting since `since`.
    pub fn start_at(since: Instant) -> Arc<Self> {
        let rounds = Mutex::new(Rounds::new(since));
        let watch = Arc::new(Self { rounds, hurried: Notify::new() });
        let weak = Arc::downgrade(&watch);
        tokio::spawn(async move {
            while let Some(watch) = weak.upgrade() {
                let is_hurried = watch.rounds().add(Instant::now());
                if is_hurried {
                    // The runtime polls its sockets before it resumes a task that has yielded.
                    tokio::task::yield_now().await;
                } else {
                    let _ = tokio::time::timeout(TICK, watch.hurried.notified()).await;
                }
            }
        });
        watch
    }

    pub fn moment(&self) -> Moment {
        self.rounds().moment(Instant::now())
    }

    /// Runs the next [`SETTLE_ROUNDS`] without a pause.
    pub(super) fn hurry(&self) {
        let mut rounds = self.rounds();
        rounds.hurry_until = rounds.count + SETTLE_ROUNDS;
        self.hurried.notify_one();
    }

    fn rounds(&self) -> MutexGuard<'_, Rounds> {
        self.rounds.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Rounds {
    fn new(now: Instant) -> Self {
        Self {
            latest: [now; SETTLE_ROUNDS],
            stalled_since: None,
            late_at: now + STALL,
            count: 0,
            hurry_until: 0,
        }
    }

    /// Records a round, and returns whether the next one should follow immediately.
    fn add(&mut self, now: Instant) -> bool {
        self.latest.rotate_left(1);
        self.latest[SETTLE_ROUNDS - 1] = now;
        self.count += 1;
        let stall = self.latest.windows(2).find(|pair| pair[1] - pair[0] >= STALL);
        self.stalled_since = stall.map(|pair| pair[0]);
        self.late_at = now + STALL;
        self.count < self.hurry_until || self.stalled_since.is_some()
    }

    fn moment(&self, now: Instant) -> Moment {
        let mut stalled_since = self.stalled_since;
        if stalled_since.is_none() && now >= self.late_at {
            stalled_since = Some(self.latest[SETTLE_ROUNDS - 1]);
        }
        Moment { now, round: self.count, stalled_since }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_that_runs_on_time_is_never_stalled() {
        let mut now = Instant::now();
        let mut rounds = Rounds::new(now);
        for _ in 0..100 {
            now += TICK + TICK / 2;
            assert_eq!(rounds.moment(now).stalled_since, None);
            assert!(!rounds.add(now));
        }
    }

    #[test]
    fn a_stall_is_seen_before_the_next_round_and_until_the_thread_has_settled() {
        let start = Instant::now();
        let mut rounds = Rounds::new(start);
        let now = start + STALL;
        for _ in 0..SETTLE_ROUNDS {
            assert_eq!(rounds.moment(now).stalled_since, Some(start));
            rounds.add(now);
        }
        assert_eq!(rounds.moment(now).stalled_since, None);
    }

    #[test]
    fn a_second_stall_does_not_hide_the_first_and_endless_ones_do_not_add_up() {
        let start = Instant::now();
        let mut rounds = Rounds::new(start);
        rounds.add(start + STALL);
        assert_eq!(rounds.moment(start + STALL * 2).stalled_since, Some(start));
        for round in 2..100 {
            rounds.add(start + STALL * round);
        }
        let now = start + STALL * 100;
        assert_eq!(rounds.moment(now).stalled_since, Some(now - STALL * SETTLE_ROUNDS as u32));
    }
}
