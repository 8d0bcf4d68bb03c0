//! Tracks whether the disk has enough free space. It must never fill up, because a failed write
//! fails the store. Below a reserve the node rejects writes, which leaves space to delete keys, to
//! flush memtables and to compact. Near the end of the reserve it rejects deletes too.
//!
//! [`DiskSpace::update`] makes that decision from a [`Reading`].

use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use kvorum_engine::Shares;

use super::write_budget::WriteBudget;

/// The reserve, in memtables. It covers three that await a flush, their logs, the output of two
/// compactions before their inputs are deleted, writes in flight, and tombstones.
const RESERVED_MEMTABLES: u64 = 32;
/// Divisor that caps the reserve relative to the disk size, so that a small disk stays usable.
const MAX_RESERVE_DIVISOR: u64 = 4;
/// Memtables on a small disk shrink until the reserve holds this many.
const MIN_RESERVED_MEMTABLES: u64 = 16;
const MIN_MEMTABLE_BYTES: u64 = 128 << 10;
/// Divisor for the part of the reserve that is always left for deletes, and for the part that they
/// may never use.
const DELETES_DIVISOR: u64 = 4;
/// Divisor for the part of the reserve that is allowed for each of: writes in flight, writes
/// between two readings, and files outside the store such as the cluster state.
const SLICE_DIVISOR: u64 = 16;
/// Number of inodes that must also be free, if the file system limits them.
const RESERVED_FILES: u64 = 256;
/// Divisor for the hysteresis margin: this fraction of a threshold must additionally be free before
/// writes or deletes resume.
const MARGIN_DIVISOR: u64 = 4;

/// Which writes the free space allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    /// All writes.
    #[default]
    Enough,
    /// Only deletes.
    Low,
    /// None.
    Critical,
}

/// File system statistics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Reading {
    /// Bytes that this process may still write.
    pub(crate) free: u64,
    /// Used and free bytes together. As in `df`, blocks reserved for the superuser are neither.
    pub(crate) total: u64,
    /// Free inodes, or `None` if they are unlimited.
    pub(crate) free_files: Option<u64>,
}

impl Reading {
    /// Reads the statistics of the file system that holds a directory.
    ///
    /// # Errors
    /// `statvfs` fails.
    pub(crate) fn of(directory: &Path) -> std::io::Result<Self> {
        Ok(Self::from_statvfs(&rustix::fs::statvfs(directory)?))
    }

    fn from_statvfs(it: &rustix::fs::StatVfs) -> Self {
        let bytes = |blocks: u64| blocks.saturating_mul(it.f_frsize);
        let free = bytes(it.f_bavail);
        let used = bytes(it.f_blocks.saturating_sub(it.f_bfree));
        let free_files = (it.f_files > 0).then_some(it.f_favail);
        Self { free, total: used.saturating_add(free), free_files }
    }
}

/// Shrinks the memtables if the disk is too small for a reserve that holds their logs, flushes and
/// compactions. The block cache gets the difference.
pub(crate) fn fit_to_disk(memory: Shares, disk_bytes: u64) -> Shares {
    let memtable = disk_bytes / MAX_RESERVE_DIVISOR / MIN_RESERVED_MEMTABLES;
    let all = memtable.max(MIN_MEMTABLE_BYTES) * memory.memtable_count() as u64;
    let memtables = memory.memtables.min(all);
    Shares { memtables, blocks: memory.blocks + memory.memtables - memtables, ..memory }
}

/// The limit on writes that all shards together have accepted and the disk does not show yet.
pub(crate) fn max_in_flight_bytes(disk_bytes: u64) -> u64 {
    (disk_bytes / MAX_RESERVE_DIVISOR / SLICE_DIVISOR).max(MIN_MEMTABLE_BYTES)
}

/// The latest disk space state, shared with the components that report it.
#[derive(Debug)]
pub(crate) struct DiskSpace {
    state: Mutex<State>,
    pub(crate) budget: WriteBudget,
}

#[derive(Clone, Copy, Debug, Default)]
struct State {
    /// The reserve on a large disk.
    wanted: u64,
    /// The space that the engine needs to flush and compact.
    scratch: u64,
    level: Level,
    free: u64,
    /// Zero before the first reading.
    total: u64,
}

impl State {
    /// The reserve, unless the engine needs more.
    fn base(&self) -> u64 {
        self.wanted.min(self.total / MAX_RESERVE_DIVISOR)
    }

    /// The free space below which deletes are rejected.
    fn critical(&self) -> u64 {
        self.scratch.min(self.total / MAX_RESERVE_DIVISOR).max(self.base() / DELETES_DIVISOR)
    }

    /// The free space below which other writes are rejected.
    fn reserve(&self) -> u64 {
        self.base().max(self.critical() + self.base() / DELETES_DIVISOR)
    }
}

impl DiskSpace {
    /// Computes the reserve for a store with this memory budget.
    pub(crate) fn for_store(memory: &Shares) -> Self {
        let state =
            State { wanted: RESERVED_MEMTABLES * memory.memtable_bytes(), ..State::default() };
        Self { state: Mutex::new(state), budget: WriteBudget::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets the space that the engine needs to flush and compact. It applies from the next reading.
    pub(crate) fn set_scratch(&self, bytes: u64) {
        self.state().scratch = bytes;
    }

    /// Applies a reading.
    pub(crate) fn update(&self, reading: Reading) {
        let mut state = self.state();
        (state.free, state.total) = (reading.free, reading.total);
        let is_below = |level: Level, bytes: u64, files: u64| {
            let margin = |it: u64| if state.level >= level { it + it / MARGIN_DIVISOR } else { it };
            reading.free < margin(bytes) || reading.free_files.is_some_and(|it| it < margin(files))
        };
        state.level =
            if is_below(Level::Critical, state.critical(), RESERVED_FILES / DELETES_DIVISOR) {
                Level::Critical
            } else if is_below(Level::Low, state.reserve(), RESERVED_FILES) {
                Level::Low
            } else {
                Level::Enough
            };
    }

    pub(crate) fn level(&self) -> Level {
        self.state().level
    }

    /// Whether writes other than deletes must be rejected.
    pub(crate) fn is_low(&self) -> bool {
        self.level() != Level::Enough
    }

    /// The bytes that may be written before the next reading. Each is stored twice: in the log, and
    /// in a table.
    pub(crate) fn write_allowance(&self) -> u64 {
        let state = self.state();
        let allowance =
            state.free.saturating_sub(state.reserve()).max(state.base() / SLICE_DIVISOR);
        if state.total == 0 { u64::MAX } else { allowance / 2 }
    }

    /// The free space that compactions may use. The rest lets the node save the cluster state,
    /// which a truncate or a drop needs.
    pub(crate) fn free_for_engine(&self) -> u64 {
        let state = self.state();
        state.free - (state.base() / SLICE_DIVISOR).min(state.free / DELETES_DIVISOR)
    }

    /// Used and total bytes, or `None` before the first reading.
    pub(crate) fn used(&self) -> Option<(u64, u64)> {
        let State { free, total, .. } = *self.state();
        (total > 0).then(|| (total.saturating_sub(free), total))
    }

    /// Free and reserved bytes, or `None` before the first reading.
    pub(crate) fn free_and_reserved(&self) -> Option<(u64, u64)> {
        let state = self.state();
        (state.total > 0).then(|| (state.free, state.reserve()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn reserved_blocks_count_neither_as_used_nor_as_free() {
        let mut disk = rustix::fs::statvfs("/").unwrap();
        (disk.f_frsize, disk.f_blocks, disk.f_bfree, disk.f_bavail) = (1, 1000, 940, 240);
        let disk_space = DiskSpace::for_store(&Shares::of(64 * MIB));
        disk_space.update(Reading::from_statvfs(&disk));
        assert_eq!(disk_space.used(), Some((60, 300)));
    }

    fn reading(free: u64) -> Reading {
        Reading { free, total: 1 << 40, free_files: None }
    }

    #[test]
    fn both_thresholds_have_hysteresis() {
        let disk_space = DiskSpace::for_store(&Shares::of(64 * MIB));
        let reserve = disk_space.state().wanted;
        assert!((32 * MIB..128 * MIB).contains(&reserve), "{reserve}");
        let steps = [
            (reserve, Level::Enough),
            (reserve - 1, Level::Low),
            (reserve / 4, Level::Low),
            (reserve / 4 - 1, Level::Critical),
            (reserve / 4 + reserve / 32, Level::Critical),
            (reserve / 2, Level::Low),
            (reserve + reserve / 8, Level::Low),
            (2 * reserve, Level::Enough),
            (reserve, Level::Enough),
        ];
        for (free, level) in steps {
            disk_space.update(reading(free));
            assert_eq!(disk_space.level(), level, "{free}");
        }
    }

    #[test]
    fn the_reserve_grows_with_the_scratch_space_and_leaves_space_for_deletes() {
        let disk_space = DiskSpace::for_store(&Shares::of(64 * MIB));
        disk_space.set_scratch(500 * MIB);
        for (free, level) in [(600, Level::Enough), (510, Level::Low), (499, Level::Critical)] {
            disk_space.update(reading(free * MIB));
            assert_eq!(disk_space.level(), level, "{free}");
        }
    }

    #[test]
    fn writes_between_readings_use_little_of_the_reserve() {
        let disk_space = DiskSpace::for_store(&Shares::of(64 * MIB));
        assert_eq!(disk_space.write_allowance(), u64::MAX);
        for free in [48, 20, 13, 12].map(|free| free * MIB) {
            disk_space.update(Reading { free, total: 48 * MIB, free_files: None });
            let left = free - 2 * (disk_space.write_allowance() + max_in_flight_bytes(48 * MIB));
            assert!(left > 9 * MIB, "{left} of {free}");
        }
    }

    #[test]
    fn memtables_shrink_on_a_small_disk() {
        let memory = Shares::of(16 << 30);
        assert_eq!(fit_to_disk(memory, 1 << 40), memory);
        let fitted = fit_to_disk(memory, 64 * MIB);
        assert_eq!((fitted.memtable_bytes(), fitted.total()), (MIB, memory.total()));
    }

    #[test]
    fn the_reserve_is_capped_on_a_small_disk() {
        let disk_space = DiskSpace::for_store(&Shares::of(16 << 30));
        disk_space.update(Reading { free: 26 * MIB, total: 100 * MIB, free_files: None });
        assert_eq!(
            (disk_space.is_low(), disk_space.free_and_reserved()),
            (false, Some((26 * MIB, 25 * MIB)))
        );
        disk_space.update(Reading { free: 24 * MIB, total: 100 * MIB, free_files: None });
        assert!(disk_space.is_low());
    }

    #[test]
    fn a_disk_without_free_inodes_is_low() {
        let disk_space = DiskSpace::for_store(&Shares::of(64 * MIB));
        disk_space.update(Reading { free_files: Some(3), ..reading(1 << 39) });
        assert!(disk_space.is_low());
        disk_space.update(Reading { free_files: Some(100_000), ..reading(1 << 39) });
        assert!(!disk_space.is_low());
    }

    #[test]
    fn a_real_disk_can_be_read() {
        let reading = Reading::of(Path::new("/")).unwrap();
        assert!(reading.total > 0 && reading.free <= reading.total, "{reading:?}");
        assert!(Reading::of(Path::new("/nowhere/at/all")).is_err());
    }
}
