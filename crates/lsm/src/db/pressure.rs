//! Tracks the flush and compaction backlog and the recent background throughput, in atomics that
//! writers read without a lock.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use super::engine::Engine;
use super::read::views::View;
use crate::compaction::pick::debt;
use crate::options::{Pace, Pressure};

/// Assumed background throughput in bytes per second, before the first measurement.
const INITIAL_THROUGHPUT: u64 = 64 << 20;
/// Lower bound for the throughput estimate, since a short sample may include a pause.
const MIN_THROUGHPUT: u64 = 1 << 20;

/// The inputs to write throttling.
pub(crate) struct Pressures {
    flushed_tables: AtomicUsize,
    sealed_bytes: AtomicUsize,
    debt: AtomicU64,
    drained_per_second: AtomicU64,
}

impl Default for Pressures {
    fn default() -> Self {
        Self {
            flushed_tables: AtomicUsize::new(0),
            sealed_bytes: AtomicUsize::new(0),
            debt: AtomicU64::new(0),
            drained_per_second: AtomicU64::new(INITIAL_THROUGHPUT),
        }
    }
}

impl Pressures {
    pub(crate) fn debt(&self) -> u64 {
        self.debt.load(Ordering::Relaxed)
    }

    /// Records that background work processed `bytes` of user writes in `time`.
    pub(crate) fn drained(&self, bytes: u64, time: Duration) {
        let rate = (bytes as f64 / time.as_secs_f64().max(1e-3)) as u64;
        let before = self.drained_per_second.load(Ordering::Relaxed);
        self.drained_per_second
            .store(((3 * before + rate) / 4).max(MIN_THROUGHPUT), Ordering::Relaxed);
    }
}

impl Engine {
    /// Updates the backlog from a new view.
    pub(crate) fn note_pressure(&self, view: &View) {
        let debt = debt(&view.version, &self.limits(&view.version));
        let sealed = view.sealed.iter().map(|sealed| sealed.memtable.bytes()).sum();
        self.pressures.flushed_tables.store(view.version.levels[0].len(), Ordering::Relaxed);
        self.pressures.sealed_bytes.store(sealed, Ordering::Relaxed);
        self.pressures.debt.store(debt, Ordering::Relaxed);
    }

    /// Returns the throttling for a write of `bytes`, given the size of the active memtable.
    pub(crate) fn pace(&self, memtable_bytes: usize, bytes: usize) -> Pace {
        let Pressures { flushed_tables, sealed_bytes, debt, drained_per_second } = &self.pressures;
        // Waiting for a compaction that has no room would also block the deletes that make room.
        let can_compact = !self.reclaimer.is_blocked.load(Ordering::Relaxed);
        let pressure = Pressure {
            l0_tables: if can_compact { flushed_tables.load(Ordering::Relaxed) } else { 0 },
            memtable_bytes: memtable_bytes + sealed_bytes.load(Ordering::Relaxed),
            debt_bytes: if can_compact { debt.load(Ordering::Relaxed) } else { 0 },
        };
        self.options.pace(&pressure, drained_per_second.load(Ordering::Relaxed), bytes)
    }
}
