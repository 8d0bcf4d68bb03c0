//! Tracks whether the disk has enough free space. It must never fill up, because a failed write
//! fails the store. Below a reserve the node rejects writes, which leaves space to flush memtables
//! and to compact tombstones.
//!
//! [`DiskSpace::update`] makes that decision from a [`Reading`].

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::memory::Shares;

/// The reserve, in memtables. It covers three that await a flush, their logs, the output of two
/// compactions before their inputs are deleted, and writes that arrive before the next reading.
const RESERVED_MEMTABLES: u64 = 32;
/// Divisor that caps the reserve relative to the disk size, so that a small disk stays usable.
const MAX_RESERVE_DIVISOR: u64 = 4;
/// Number of inodes that must also be free, if the file system limits them.
const RESERVED_FILES: u64 = 256;
/// Divisor for the hysteresis margin: this fraction of the reserve must additionally be free before
/// writes resume.
const MARGIN_DIVISOR: u64 = 4;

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

/// The latest disk space state, shared with the components that report it.
#[derive(Debug)]
pub(crate) struct DiskSpace {
    reserve: u64,
    is_low: AtomicBool,
    free: AtomicU64,
    total: AtomicU64,
}

impl DiskSpace {
    /// Computes the reserve for a store with this memory budget.
    pub(crate) fn for_store(memory: &Shares) -> Self {
        let reserve = RESERVED_MEMTABLES * memory.memtable_bytes();
        Self {
            reserve,
            is_low: AtomicBool::new(false),
            free: AtomicU64::new(0),
            total: AtomicU64::new(0),
        }
    }

    /// Applies a reading, and returns whether the low-space state has changed.
    pub(crate) fn update(&self, reading: Reading) -> bool {
        self.free.store(reading.free, Ordering::Relaxed);
        self.total.store(reading.total, Ordering::Relaxed);
        let was_low = self.is_low();
        let margin = |threshold: u64| {
            if was_low { threshold + threshold / MARGIN_DIVISOR } else { threshold }
        };
        let is_low = reading.free < margin(self.reserve_of(reading.total))
            || reading.free_files.is_some_and(|files| files < margin(RESERVED_FILES));
        self.is_low.store(is_low, Ordering::Relaxed);
        is_low != was_low
    }

    fn reserve_of(&self, total: u64) -> u64 {
        self.reserve.min(total / MAX_RESERVE_DIVISOR)
    }

    /// Whether writes must be rejected.
    pub(crate) fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    /// Used and total bytes, or `None` before the first reading.
    pub(crate) fn used(&self) -> Option<(u64, u64)> {
        let total = self.total.load(Ordering::Relaxed);
        let free = self.free.load(Ordering::Relaxed);
        (total > 0).then(|| (total.saturating_sub(free), total))
    }

    /// Free and reserved bytes, or `None` before the first reading.
    pub(crate) fn free_and_reserved(&self) -> Option<(u64, u64)> {
        let total = self.total.load(Ordering::Relaxed);
        (total > 0).then(|| (self.free.load(Ordering::Relaxed), self.reserve_of(total)))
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
    fn low_disk_space_has_hysteresis() {
        let disk_space = DiskSpace::for_store(&Shares::of(64 * MIB));
        let (reserve, more) = (disk_space.reserve, disk_space.reserve / 8);
        assert!((32 * MIB..128 * MIB).contains(&reserve), "{reserve}");
        let steps = [
            (reserve, false),
            (reserve - 1, true),
            (reserve + more, true),
            (2 * reserve, false),
            (reserve, false),
        ];
        let mut was_low = false;
        for (free, is_low) in steps {
            assert_eq!(
                (disk_space.update(reading(free)), disk_space.is_low()),
                (is_low != was_low, is_low),
                "{free}"
            );
            was_low = is_low;
        }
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
