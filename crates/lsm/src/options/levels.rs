//! The shape of the tree: the target size, filter bits and compression of each level. All are
//! derived from the options and the size of the last level.

use std::f64::consts::LN_2;

use super::{Compression, Options};

/// Number of levels. L0 holds flushed memtables, whose key ranges overlap.
pub(crate) const LEVELS: usize = 7;
/// The level that holds most of the data.
pub(crate) const LAST_LEVEL: usize = LEVELS - 1;

/// More bits than this barely improve a cache-line-blocked Bloom filter.
pub(super) const MAX_FILTER_BITS: u8 = 20;

/// L0 is compacted directly into a level of up to this many times the base size. Beyond that,
/// another level is inserted.
///
/// Let `s` be the size of the last level as a multiple of the base size, which is also the input
/// size of an L0 compaction. A byte is rewritten about `s + 1` times without an intermediate level,
/// and `2 + s + 1` times with one of the base size. So fewer levels are cheaper, until the L0
/// compaction takes so long that new tables pile up.
const LONGEST_MERGE: u64 = 4;

/// Every table costs memory, and time at each change of the version. A level with more gets larger
/// ones.
pub(crate) const TABLES_PER_LEVEL: u64 = 512;

/// The size of a partition's index, which has about 12 bytes for each block.
const MIN_PARTITION_BYTES: u64 = 1 << 10;
const MAX_PARTITION_BYTES: u64 = 16 << 10;
/// Up to this multiple of the cache, even the indexes of small, compressed entries are all pinned.
const PINNED_MULTIPLE: u64 = 4;

/// The target sizes of the levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LevelTargets {
    /// The level that L0 is compacted into. Levels between the two are unused, and any tables left
    /// in them are moved down.
    pub(crate) base: usize,
    /// The target size of each level in bytes. 0 for unused levels and for L0, which is measured in
    /// tables.
    pub(crate) bytes: [u64; LEVELS],
}

impl Options {
    /// Derives the level targets from the size of the last level. The upper levels scale with it
    /// and only ever hold a small fraction of the data, which bounds space amplification (Dong et
    /// al., "Optimizing Space Amplification in RocksDB", 2017, section 3.1).
    pub(crate) fn level_targets(&self, last_level_bytes: u64) -> LevelTargets {
        let (mut bytes, mut base) = ([0; LEVELS], LAST_LEVEL);
        bytes[base] = last_level_bytes.max(self.level_base_bytes);
        if bytes[base] > self.level_base_bytes.saturating_mul(LONGEST_MERGE) {
            // The writes grow with the sum of the ratios, which is least if they are equal.
            let span = bytes[base] as f64 / self.level_base_bytes as f64;
            let multiplier = self.level_multiplier as f64;
            let steps = (1..LAST_LEVEL as i32).find(|steps| multiplier.powi(*steps) >= span);
            let ratio = steps.map_or(multiplier, |steps| span.powf(1.0 / f64::from(steps)));
            for _ in 0..steps.unwrap_or(LAST_LEVEL as i32 - 1) {
                bytes[base - 1] = (bytes[base] as f64 / ratio).round() as u64;
                base -= 1;
            }
        }
        LevelTargets { base, bytes }
    }

    /// Returns the target size of the tables in a level of this size.
    pub(crate) fn level_table_bytes(&self, level_bytes: u64) -> u64 {
        let largest = self.target_file_bytes.saturating_mul(self.file_growth);
        (level_bytes / TABLES_PER_LEVEL).clamp(self.target_file_bytes, largest)
    }

    /// Returns the size of the index at which a table's partition ends.
    ///
    /// Large partitions are quicker to search while they are pinned. But a lookup has to decode all
    /// of one that is not in memory, so a database that outgrows its cache writes small ones.
    pub(crate) fn partition_bytes(&self, last_level_bytes: u64) -> usize {
        let multiple = last_level_bytes / (self.cache_bytes as u64).max(1);
        if multiple < PINNED_MULTIPLE {
            return MAX_PARTITION_BYTES as usize;
        }
        // An open table keeps up to 300 bytes for each partition. At this size, those stay below a
        // quarter of the cache.
        multiple.saturating_mul(4).clamp(MIN_PARTITION_BYTES, MAX_PARTITION_BYTES) as usize
    }

    /// Allocates filter bits per key to each level, to minimise the block reads for an absent key
    /// within the filter memory budget.
    ///
    /// The expected number of reads is the sum of the filters' false positive rates. For a fixed
    /// total of bits, it is lowest when each filter's rate is proportional to its number of keys
    /// (Dayan, Athanassoulis and Idreos, "Monkey", 2017). With a rate of exp(-bits ln(2)^2), that
    /// leaves one unknown, which is found by bisection.
    pub(crate) fn level_filter_bits(&self, targets: &LevelTargets) -> [u8; LEVELS] {
        // L0 has one small filter per table. Sizes approximate key counts, and an unused level
        // counts as almost empty.
        let mut sizes = targets.bytes.map(|bytes| bytes.max(1) as f64);
        sizes[0] = self.memtable_bytes as f64;
        let keys =
            |level: usize| sizes[level] * if level == 0 { self.l0_compact as f64 } else { 1.0 };
        let bits = |level: usize, offset: f64| {
            let wanted = (offset - sizes[level].ln()) / (LN_2 * LN_2);
            wanted.clamp(0.0, f64::from(MAX_FILTER_BITS))
        };
        let budget = f64::from(self.filter_bits) * (0..LEVELS).map(keys).sum::<f64>();
        let (mut low, mut high) = (-100.0, 100.0);
        for _ in 0..64 {
            let middle = f64::midpoint(low, high);
            let spent: f64 = (0..LEVELS).map(|level| keys(level) * bits(level, middle)).sum();
            if spent <= budget {
                low = middle;
            } else {
                high = middle;
            }
        }
        std::array::from_fn(
            |level| if self.filter_bits == 0 { 0 } else { bits(level, low).round() as u8 },
        )
    }

    /// Returns the compression for a level.
    pub(crate) fn level_compression(&self, level: usize, targets: &LevelTargets) -> Compression {
        let depth = if level == 0 { 0 } else { 1 + level.saturating_sub(targets.base) };
        match level {
            LAST_LEVEL => self.bottom_compression,
            _ if depth < self.uncompressed_levels => Compression::None,
            _ => self.compression,
        }
    }
}
