//! Tracks the flush and compaction backlog and the recent background throughput, in atomics that
//! writers read without a lock.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use super::engine::{Engine, lock};
use super::read::views::View;
use crate::compaction::pick::debt;
use crate::options::{LAST_LEVEL, Options, Pace, Pressure};

/// Assumed background throughput in bytes per second, before the first measurement.
const INITIAL_THROUGHPUT: u64 = 64 << 20;
/// Lower bound for the throughput estimate, since a short sample may include a pause.
const MIN_THROUGHPUT: u64 = 1 << 20;

/// About this many flushes make up the estimate of the sustained throughput. They must span several
/// compactions of a full L0.
const SAMPLED_FLUSHES: u32 = 128;

/// The inputs to write throttling.
pub(crate) struct Pressures {
    flushed_tables: AtomicUsize,
    sealed_bytes: AtomicUsize,
    debt: AtomicU64,
    /// The garbage in the value tables that are due for a rewrite.
    garbage: AtomicU64,
    stored_bytes: AtomicU64,
    flushed_per_second: AtomicU64,
    /// The rate of writes that flushes and the compactions of all levels keep up with.
    sustained_per_second: AtomicU64,
    recent: Mutex<RecentWork>,
}

/// Flushed bytes, and the background time that they have caused. Older work counts less.
struct RecentWork {
    bytes: u64,
    time: Duration,
}

impl Default for Pressures {
    fn default() -> Self {
        Self {
            flushed_tables: AtomicUsize::new(0),
            sealed_bytes: AtomicUsize::new(0),
            debt: AtomicU64::new(0),
            garbage: AtomicU64::new(0),
            stored_bytes: AtomicU64::new(0),
            flushed_per_second: AtomicU64::new(INITIAL_THROUGHPUT),
            sustained_per_second: AtomicU64::new(INITIAL_THROUGHPUT),
            // Without this start, a backlog from the last run would be charged to the first flush.
            recent: Mutex::new(RecentWork {
                bytes: INITIAL_THROUGHPUT,
                time: Duration::from_secs(1),
            }),
        }
    }
}

impl Pressures {
    pub(crate) fn debt(&self) -> u64 {
        self.debt.load(Ordering::Relaxed) + self.garbage.load(Ordering::Relaxed)
    }

    pub(crate) fn note_garbage(&self, bytes: u64) {
        self.garbage.store(bytes, Ordering::Relaxed);
    }

    /// Records the flush of `bytes` of user writes.
    pub(crate) fn flushed(&self, bytes: u64, time: Duration) {
        let before = self.flushed_per_second.load(Ordering::Relaxed);
        self.flushed_per_second
            .store((3 * before + throughput(bytes, time)) / 4, Ordering::Relaxed);
        let recent = &mut *lock(&self.recent);
        recent.bytes = recent.bytes - recent.bytes / u64::from(SAMPLED_FLUSHES) + bytes;
        recent.time = recent.time - recent.time / SAMPLED_FLUSHES + time;
        self.sustained_per_second.store(throughput(recent.bytes, recent.time), Ordering::Relaxed);
    }

    /// Records a compaction that writes have made necessary.
    pub(crate) fn compacted(&self, time: Duration) {
        let recent = &mut *lock(&self.recent);
        recent.time += time;
        self.sustained_per_second.store(throughput(recent.bytes, recent.time), Ordering::Relaxed);
    }

    fn pace(&self, options: &Options, now: Pressure, bytes: usize) -> Pace {
        let memtables = Pressure { memtable_bytes: now.memtable_bytes, ..Pressure::default() };
        let by_flushes =
            options.pace(&memtables, self.flushed_per_second.load(Ordering::Relaxed), bytes);
        // L0 waits for the levels below it, and a large database rewrites each byte many times.
        // Delays that follow the speed of a flush would let L0 fill up, and writes would then stall
        // until gigabytes are compacted.
        let tables = Pressure { memtable_bytes: 0, ..now };
        let by_compactions =
            options.pace(&tables, self.sustained_per_second.load(Ordering::Relaxed), bytes);
        by_flushes.max(by_compactions)
    }
}

fn throughput(bytes: u64, time: Duration) -> u64 {
    MIN_THROUGHPUT.max((bytes as f64 / time.as_secs_f64().max(1e-3)) as u64)
}

impl Engine {
    /// Updates the backlog from a new view.
    pub(crate) fn note_pressure(&self, view: &View) {
        let debt = debt(&view.version, &self.limits(&view.version));
        let sealed = view.sealed.iter().map(|sealed| sealed.memtable.bytes()).sum();
        self.pressures.flushed_tables.store(view.version.levels[0].len(), Ordering::Relaxed);
        self.pressures.sealed_bytes.store(sealed, Ordering::Relaxed);
        self.pressures.debt.store(debt, Ordering::Relaxed);
        let stored = view.version.bytes(LAST_LEVEL) + view.version.value_bytes();
        self.pressures.stored_bytes.store(stored, Ordering::Relaxed);
    }

    /// Returns the throttling for a write of `bytes`, given the size of the active memtable.
    pub(crate) fn pace(&self, memtable_bytes: usize, bytes: usize) -> Pace {
        let Pressures { flushed_tables, sealed_bytes, debt, garbage, stored_bytes, .. } =
            &self.pressures;
        // Waiting for a compaction that has no room would also block the deletes that make room.
        let can_compact = !self.reclaimer.is_blocked.load(Ordering::Relaxed);
        let pressure = Pressure {
            l0_tables: if can_compact { flushed_tables.load(Ordering::Relaxed) } else { 0 },
            memtable_bytes: memtable_bytes + sealed_bytes.load(Ordering::Relaxed),
            debt_bytes: if can_compact { debt.load(Ordering::Relaxed) } else { 0 },
            garbage_bytes: garbage.load(Ordering::Relaxed),
            stored_bytes: stored_bytes.load(Ordering::Relaxed),
        };
        self.pressures.pace(&self.options, pressure, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn l0_fills_more_slowly_than_a_large_database_compacts_it() {
        const TABLE_BYTES: u32 = 8 << 20;
        const WRITE_BYTES: u32 = 4 << 10;
        let options = Options::default();
        let pressures = Pressures::default();
        let per_table = Duration::from_secs(1);
        for _ in 0..SAMPLED_FLUSHES {
            pressures.compacted(per_table);
            pressures.flushed(TABLE_BYTES.into(), per_table / 20);
        }
        let mut until_stall = Duration::ZERO;
        for l0_tables in 0..options.l0_stop {
            let now = Pressure { l0_tables, ..Pressure::default() };
            if let Pace::Delay(delay) = pressures.pace(&options, now, WRITE_BYTES as usize) {
                until_stall += delay * (TABLE_BYTES / WRITE_BYTES);
            }
        }
        assert!(until_stall > 2 * per_table * options.l0_stop as u32, "{until_stall:?}");
    }
}
