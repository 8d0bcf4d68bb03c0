//! The clock high-water mark (`ceiling`): a durable timestamp a few seconds ahead of the wall
//! clock. It keeps rising while the node runs, even if the clock goes back. Peers remember it, so a
//! process that starts with a lower mark knows that it runs on an older copy of its data directory
//! (`incarnation.rs`). Hint numbers also start above it (`ShardConfig::clock_floor`).
//!
//! The mark does not bound timestamps. Each process is a distinct actor, so versions are unique
//! without it, and a clock that started at the last mark would run ahead of all others.

use core::time::Duration;

use kvorum_cluster::Now;
use kvorum_vclock::Timestamp;

/// How far the mark is ahead of the wall clock.
const LEAD: Duration = Duration::from_secs(10);
/// Interval between raises, and thus the minimum age at which an old copy is detectable.
const RAISE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Ceiling {
    durable: Timestamp,
    /// The highest mark ever submitted. It may be on disk even if the save reported failure.
    submitted: Timestamp,
    is_saving: bool,
    /// When this process last saved a mark.
    saved_at: Option<Duration>,
}

impl Ceiling {
    /// Starts from the mark found on disk.
    pub(crate) fn new(persisted: Timestamp) -> Self {
        Self { durable: persisted, submitted: persisted, is_saving: false, saved_at: None }
    }

    /// The mark to save now, if a raise is due.
    pub(crate) fn due(&mut self, now: Now) -> Option<Timestamp> {
        let is_recent =
            self.saved_at.is_some_and(|at| now.elapsed.saturating_sub(at) < RAISE_INTERVAL);
        if self.is_saving || is_recent {
            return None;
        }
        let ahead = now.unix_ms.saturating_add(LEAD.as_millis() as u64);
        self.submitted = Timestamp::from_parts(ahead, 0).max(self.submitted.next());
        self.is_saving = true;
        Some(self.submitted)
    }

    /// Makes the next mark exceed one that a peer knows. That may stem from a clock that was ahead,
    /// and every later process would otherwise take its directory for an older copy.
    pub(crate) fn exceed(&mut self, known: Timestamp) {
        self.submitted = self.submitted.max(known);
    }

    /// Records a successful save, and returns the highest durable mark.
    pub(crate) fn saved(&mut self, ceiling: Timestamp, now: Duration) -> Timestamp {
        (self.is_saving, self.saved_at) = (false, Some(now));
        self.durable = self.durable.max(ceiling);
        self.durable
    }

    /// Records a failed save, which makes a raise due again.
    pub(crate) fn save_failed(&mut self) {
        self.is_saving = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(elapsed_ms: u64, unix_ms: u64) -> Now {
        Now { elapsed: Duration::from_millis(elapsed_ms), unix_ms }
    }

    #[test]
    fn the_mark_rises_periodically_with_one_save_in_flight() {
        let mut ceiling = Ceiling::new(Timestamp::MIN);
        let first = ceiling.due(at(0, 1_000)).unwrap();
        assert_eq!(first.millis(), 11_000);
        assert_eq!(ceiling.due(at(0, 1_000)), None, "one save at a time");
        assert_eq!(ceiling.saved(first, Duration::from_millis(20)), first);
        assert_eq!(ceiling.due(at(5_019, 6_019)), None);
        assert_eq!(ceiling.due(at(5_020, 6_020)).map(Timestamp::millis), Some(16_020));
        ceiling.save_failed();
        assert!(ceiling.due(at(5_020, 6_020)).is_some(), "a failed save is retried");
    }

    #[test]
    fn the_mark_rises_minimally_after_the_clock_goes_back() {
        let persisted = Timestamp::from_parts(50_000, 7);
        let mut ceiling = Ceiling::new(persisted);
        let mut last = persisted;
        for round in 0..100 {
            let next = ceiling.due(at(round * 5_000, 1_000)).unwrap();
            assert!(next > last);
            last = ceiling.saved(next, Duration::from_millis(round * 5_000));
        }
        assert!(last.millis() <= persisted.millis() + 1);
    }

    #[test]
    fn the_mark_on_disk_never_decreases() {
        let mut ceiling = Ceiling::new(Timestamp::MIN);
        let high = ceiling.due(at(0, 30_000)).unwrap();
        // The save is reported as failed but reaches the disk; then the wall clock goes back.
        ceiling.save_failed();
        assert!(ceiling.due(at(10, 1_000)).unwrap() > high);
    }
}
