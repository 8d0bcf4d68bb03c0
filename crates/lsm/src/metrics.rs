//! The counters of a database, and the metrics derived from them.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::compaction::Discarded;
use crate::options::LEVELS;
use crate::version::values::{ALL_LEVELS, VALUE_LEVELS};

/// Database metrics: counters since it was opened, and current gauges.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Metrics {
    /// Number of batches written.
    pub batches: u64,
    /// Number of operations written.
    pub operations: u64,
    /// Encoded size of the batches written: keys, values and a few bytes per operation.
    pub user_bytes: u64,
    /// Size of the keys and values that backfills and ingestions have added, without the WAL.
    pub loaded_bytes: u64,
    /// Number of group commits, each a single write to the WAL.
    pub groups: u64,
    /// Number of WAL syncs for writes that requested one.
    pub log_syncs: u64,
    /// WAL bytes discarded on open: the remains of writes that were unsynced when the machine or
    /// process stopped, from the first lost write on.
    pub torn_bytes: u64,
    /// Number of write delays because compaction was behind.
    pub delays: u64,
    /// Total duration of the write delays.
    pub delayed: Duration,
    /// Number of write stalls that waited for a flush or compaction.
    pub stops: u64,
    /// Table lookups that the Bloom filter ruled out.
    pub filter_hits: u64,
    /// Table lookups that found the key.
    pub table_hits: u64,
    /// Table lookups that passed the Bloom filter but did not find the key (false positives).
    pub filter_misses: u64,
    /// Number of blocks read from disk.
    pub block_reads: u64,
    /// Bytes in the block cache, including pinned filters and indexes.
    pub cache_bytes: u64,
    /// Number of memtable flushes.
    pub flushes: u64,
    /// Number of compactions that wrote tables.
    pub compactions: u64,
    /// Number of tables moved to the next level without rewriting (trivial moves).
    pub moves: u64,
    /// Overwritten versions that flushes and compactions discarded because no reader could see
    /// them.
    pub hidden: u64,
    /// Tombstones discarded because no older version remained.
    pub tombstones: u64,
    /// Entries discarded because they were in a dropped range.
    pub dropped: u64,
    /// Entries that the compaction filter removed.
    pub filtered: u64,
    /// Entries whose value the compaction filter replaced.
    pub replaced: u64,
    /// Number of version edits, that is, changes to the set of tables.
    pub edits: u64,
    /// Per-level metrics, starting with L0.
    pub levels: [LevelMetrics; LEVELS],
    /// The same for the [value tables](crate#large-values), which are in no level.
    pub value_tables: LevelMetrics,
    /// Estimated bytes of overwritten, deleted and expired values in value tables.
    pub dead_value_bytes: u64,
    /// Memory that memtables use or reserve for sorting, in bytes.
    pub memtable_bytes: u64,
    /// Number of immutable memtables waiting to be flushed.
    pub sealed_memtables: u64,
    /// Number of live snapshots.
    pub snapshots: u64,
    /// Number of dropped ranges that still have entries in tables.
    pub dropped_ranges: u64,
    /// Compaction debt: bytes by which the levels exceed their targets, plus the dead values in the
    /// value tables that are due for a rewrite.
    pub debt: u64,
    /// Bytes by which compactions and dropped ranges have shrunk the tables.
    pub reclaimed_bytes: u64,
    /// Estimated bytes of deleted and expired entries in the levels, excluding dropped ranges.
    /// Updated about once a second.
    pub reclaimable_bytes: u64,
}

/// Metrics of one level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LevelMetrics {
    /// Number of tables.
    pub tables: u64,
    /// Total size of the tables in bytes.
    pub bytes: u64,
    /// Number of entries, counting each version and each tombstone.
    pub entries: u64,
    /// Bytes that compactions read from this level.
    pub read: u64,
    /// Bytes of tables written to this level.
    pub written: u64,
}

impl Metrics {
    /// Returns the table bytes written per byte that was written or loaded. The WAL adds up to 1.
    #[must_use]
    pub fn write_amplification(&self) -> f64 {
        let written: u64 = self.levels.iter().map(|level| level.written).sum();
        (written + self.value_tables.written) as f64
            / (self.user_bytes + self.loaded_bytes).max(1) as f64
    }

    /// Returns the total size of all tables in bytes.
    #[must_use]
    pub fn table_bytes(&self) -> u64 {
        self.levels.iter().map(|level| level.bytes).sum::<u64>() + self.value_tables.bytes
    }
}

/// A monotonic counter.
#[derive(Default)]
pub(crate) struct Counter(AtomicU64);

impl Counter {
    #[inline]
    pub(crate) fn add(&self, amount: u64) {
        self.0.fetch_add(amount, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
pub(crate) struct Counters {
    pub(crate) batches: Counter,
    pub(crate) operations: Counter,
    pub(crate) user_bytes: Counter,
    pub(crate) loaded_bytes: Counter,
    pub(crate) groups: Counter,
    pub(crate) log_syncs: Counter,
    pub(crate) torn_bytes: Counter,
    pub(crate) delays: Counter,
    pub(crate) delayed_nanos: Counter,
    pub(crate) stops: Counter,
    pub(crate) flushes: Counter,
    pub(crate) compactions: Counter,
    pub(crate) moves: Counter,
    pub(crate) hidden: Counter,
    pub(crate) tombstones: Counter,
    pub(crate) dropped: Counter,
    pub(crate) filtered: Counter,
    pub(crate) replaced: Counter,
    pub(crate) edits: Counter,
    pub(crate) reclaimed_bytes: Counter,
    pub(crate) read: [Counter; ALL_LEVELS],
    pub(crate) written: [Counter; ALL_LEVELS],
}

impl Counters {
    pub(crate) fn add_discarded(&self, discarded: Discarded) {
        self.hidden.add(discarded.hidden);
        self.tombstones.add(discarded.tombstones);
        self.dropped.add(discarded.dropped);
        self.filtered.add(discarded.filtered);
        self.replaced.add(discarded.replaced);
    }

    /// Returns the counters as `Metrics`. The caller fills in the gauges.
    pub(crate) fn metrics(&self) -> Metrics {
        let mut metrics = Metrics {
            batches: self.batches.get(),
            operations: self.operations.get(),
            user_bytes: self.user_bytes.get(),
            loaded_bytes: self.loaded_bytes.get(),
            groups: self.groups.get(),
            log_syncs: self.log_syncs.get(),
            torn_bytes: self.torn_bytes.get(),
            delays: self.delays.get(),
            delayed: Duration::from_nanos(self.delayed_nanos.get()),
            stops: self.stops.get(),
            flushes: self.flushes.get(),
            compactions: self.compactions.get(),
            moves: self.moves.get(),
            hidden: self.hidden.get(),
            tombstones: self.tombstones.get(),
            dropped: self.dropped.get(),
            filtered: self.filtered.get(),
            replaced: self.replaced.get(),
            edits: self.edits.get(),
            reclaimed_bytes: self.reclaimed_bytes.get(),
            ..Metrics::default()
        };
        for (level, (read, written)) in
            metrics.levels.iter_mut().zip(self.read.iter().zip(&self.written))
        {
            (level.read, level.written) = (read.get(), written.get());
        }
        for level in VALUE_LEVELS {
            metrics.value_tables.read += self.read[level].get();
            metrics.value_tables.written += self.written[level].get();
        }
        metrics
    }
}
