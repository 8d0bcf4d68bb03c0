//! Timers for operations. Deadlines are rounded up to coarse ticks, so that the tens of thousands
//! in a busy second share a few hundred entries. Timers are never cancelled: that of a finished
//! operation is ignored when it fires.

use core::time::Duration;
use std::collections::BTreeMap;

use crate::Op;

const TICK_MS: u64 = 8;
pub(super) const TICK: Duration = Duration::from_millis(TICK_MS);
/// Maximum timer length. An operation with a later deadline is woken early and re-arms its timer.
/// This keeps timers of finished operations from occupying memory for long.
const HORIZON: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    ticks: BTreeMap<u64, Vec<Op>>,
}

impl Deadlines {
    /// Wakes `op` at the first tick at or after `at`. Beyond `HORIZON` it is woken early and must
    /// re-arm the timer.
    pub(super) fn add(&mut self, now: Duration, at: Duration, op: Op) {
        let nanos = u64::try_from(at.min(now.saturating_add(HORIZON)).as_nanos());
        let tick = nanos.map_or(u64::MAX, |nanos| nanos.div_ceil(TICK_MS * 1_000_000));
        self.ticks.entry(tick).or_default().push(op);
    }

    /// Removes and returns the due operations, by tick and then in insertion order.
    pub(super) fn due(&mut self, now: Duration) -> Vec<Op> {
        let current = u64::try_from(now.as_nanos() / TICK.as_nanos()).unwrap_or(u64::MAX);
        let mut due = Vec::new();
        while let Some(entry) = self.ticks.first_entry().filter(|entry| *entry.key() <= current) {
            due.append(&mut entry.remove());
        }
        due
    }

    pub(super) fn next(&self) -> Option<Duration> {
        let tick = *self.ticks.first_key_value()?.0;
        Some(Duration::from_millis(tick.saturating_mul(TICK_MS)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_operation_is_due_at_its_tick_and_never_earlier() {
        let mut deadlines = Deadlines::default();
        let op = |slot| Op { slot, generation: 0 };
        deadlines.add(Duration::ZERO, Duration::from_millis(9), op(1));
        deadlines.add(Duration::ZERO, Duration::from_millis(8), op(2));
        deadlines.add(Duration::ZERO, Duration::from_millis(16), op(3));
        assert_eq!(deadlines.next(), Some(Duration::from_millis(8)));
        assert_eq!(deadlines.due(Duration::from_millis(7)), []);
        assert_eq!(deadlines.due(Duration::from_millis(15)), [op(2)]);
        assert_eq!(deadlines.due(Duration::from_millis(16)), [op(1), op(3)]);
        assert_eq!(deadlines.next(), None);
    }

    #[test]
    fn timers_are_accurate_after_years_of_uptime() {
        let mut deadlines = Deadlines::default();
        let year = Duration::from_secs(365 * 24 * 60 * 60);
        let now = 10 * year;
        let at = 10 * year + Duration::from_millis(20);
        deadlines.add(now, at, Op { slot: 1, generation: 0 });
        assert_eq!(deadlines.next(), Some(10 * year + Duration::from_millis(24)));
        assert_eq!(deadlines.due(now), []);
    }

    #[test]
    fn distant_deadlines_are_capped_at_the_horizon() {
        let mut deadlines = Deadlines::default();
        deadlines.add(Duration::ZERO, Duration::from_secs(300), Op { slot: 1, generation: 0 });
        assert!(deadlines.next() <= Some(HORIZON));
    }
}
