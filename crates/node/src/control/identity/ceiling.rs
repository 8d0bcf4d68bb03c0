//! The clock's durable ceiling: a time some seconds ahead of the wall clock, which rises on disk
//! for as long as the node lives, whatever the clock does. Peers remember it, so a process that
//! starts with a lower one knows that it runs on an older copy of its data directory
//! (`incarnation.rs`). Hints are numbered above it, too (`ShardConfig::floor`).
//!
//! It bounds no timestamp. Each process is an actor of its own, so versions need no ceiling to be
//! told apart, and a clock that began at the last one would run ahead of all others.

use core::time::Duration;

use kvorum_vclock::Timestamp;

use crate::Now;

/// How far ahead of the wall clock it is saved.
const AHEAD: Duration = Duration::from_secs(10);
/// How often it rises: the age from which on an old copy can be told.
const EVERY: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(in crate::control) struct Ceiling {
    durable: Timestamp,
    /// The highest that was ever asked to be saved. It may be on disk whatever came back.
    asked: Timestamp,
    is_saving: bool,
    /// When this process saved one last.
    saved_at: Option<Duration>,
}

impl Ceiling {
    /// The one that was found on disk.
    pub(in crate::control) fn new(found: Timestamp) -> Self {
        Self { durable: found, asked: found, is_saving: false, saved_at: None }
    }

    /// The ceiling to save now, if it is time to.
    pub(in crate::control) fn due(&mut self, now: Now) -> Option<Timestamp> {
        let is_young = self.saved_at.is_some_and(|at| now.elapsed.saturating_sub(at) < EVERY);
        if self.is_saving || is_young {
            return None;
        }
        let ahead = now.unix_ms.saturating_add(AHEAD.as_millis() as u64);
        self.asked = Timestamp::from_parts(ahead, 0).max(self.asked.next());
        self.is_saving = true;
        Some(self.asked)
    }

    /// It is on disk; the highest that is.
    pub(in crate::control) fn saved(&mut self, ceiling: Timestamp, now: Duration) -> Timestamp {
        (self.is_saving, self.saved_at) = (false, Some(now));
        self.durable = self.durable.max(ceiling);
        self.durable
    }

    /// It could not be saved; it is due again.
    pub(in crate::control) fn save_failed(&mut self) {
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
    fn it_rises_every_few_seconds_and_is_saved_once_at_a_time() {
        let mut ceiling = Ceiling::new(Timestamp::MIN);
        let first = ceiling.due(at(0, 1_000)).unwrap();
        assert_eq!(first.millis(), 11_000);
        assert_eq!(ceiling.due(at(0, 1_000)), None, "one save at a time");
        assert_eq!(ceiling.saved(first, Duration::from_millis(20)), first);
        assert_eq!(ceiling.due(at(5_019, 6_019)), None);
        assert_eq!(ceiling.due(at(5_020, 6_020)).map(Timestamp::millis), Some(16_020));
        ceiling.save_failed();
        assert!(ceiling.due(at(5_020, 6_020)).is_some(), "a failed save is tried again");
    }

    #[test]
    fn it_rises_though_the_wall_clock_has_gone_back_and_does_not_run_away_from_it() {
        let found = Timestamp::from_parts(50_000, 7);
        let mut ceiling = Ceiling::new(found);
        let mut last = found;
        for round in 0..100 {
            let next = ceiling.due(at(round * 5_000, 1_000)).unwrap();
            assert!(next > last);
            last = ceiling.saved(next, Duration::from_millis(round * 5_000));
        }
        assert!(last.millis() <= found.millis() + 1);
    }

    #[test]
    fn a_lower_ceiling_never_follows_a_higher_one_to_disk() {
        let mut ceiling = Ceiling::new(Timestamp::MIN);
        let high = ceiling.due(at(0, 30_000)).unwrap();
        // That save is reported as failed, and succeeds all the same; then the wall clock goes
        // back.
        ceiling.save_failed();
        assert!(ceiling.due(at(10, 1_000)).unwrap() > high);
    }
}
