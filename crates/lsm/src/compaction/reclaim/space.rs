//! Tracks how much disk space compactions may use. It does no I/O, and time is an argument.

use std::collections::BTreeMap;
use std::time::Duration;

/// The pause after a compaction has hit a full disk. It doubles with each failure in a row.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
/// How long a rewrite that exceeded its budget is not retried, unless the budget doubles.
const OVERRUN_PAUSE: Duration = Duration::from_secs(60);

/// The free space, and the failures that a lack of it has caused.
#[derive(Debug, Default)]
pub(crate) struct Space {
    /// The last reported free space, adjusted for the tables written and deleted since.
    free: Option<u64>,
    paused_until: Duration,
    pause: Duration,
    /// The budget that a table's rewrite exceeded, and when.
    overruns: BTreeMap<u64, (u64, Duration)>,
}

impl Space {
    pub(crate) fn report(&mut self, free: u64) {
        self.free = Some(free);
    }

    /// Returns the free space, which is unlimited until the first report.
    pub(crate) fn free(&self) -> u64 {
        self.free.unwrap_or(u64::MAX)
    }

    pub(crate) fn wrote(&mut self, bytes: u64) {
        self.free = self.free.map(|free| free.saturating_sub(bytes));
    }

    pub(crate) fn deleted(&mut self, bytes: u64) {
        self.free = self.free.map(|free| free.saturating_add(bytes));
    }

    /// Returns the bytes that a new compaction may write, if `set_aside` are needed elsewhere.
    pub(crate) fn room(&self, now: Duration, set_aside: u64) -> u64 {
        if now < self.paused_until { 0 } else { self.free().saturating_sub(set_aside) }
    }

    pub(crate) fn on_disk_full(&mut self, now: Duration) {
        self.pause = (2 * self.pause).clamp(FIRST_PAUSE, LONGEST_PAUSE);
        self.paused_until = now + self.pause;
    }

    pub(crate) fn on_compacted(&mut self) {
        self.pause = Duration::ZERO;
    }

    pub(crate) fn on_overrun(&mut self, now: Duration, table: u64, budget: u64) {
        self.overruns.retain(|_, (_, at)| now < *at + OVERRUN_PAUSE);
        self.overruns.insert(table, (budget, now));
    }

    /// Returns whether to try a rewrite of a table with a budget below the table's size.
    pub(crate) fn may_try(&self, now: Duration, table: u64, budget: u64) -> bool {
        let failed = self.overruns.get(&table).filter(|(_, at)| now < *at + OVERRUN_PAUSE);
        budget / 2 > failed.map_or(0, |(exceeded, _)| *exceeded)
    }
}
