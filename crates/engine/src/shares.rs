//! Divides a node's memory budget. The budget covers the whole process, so part of it is reserved
//! for memory other than memtables and caches, and for allocator fragmentation.

use kvorum_node::Limits;

/// The minimum budget. With less, so little would be left for data that the node would be bound by
/// disk I/O.
pub const MIN_MEMORY: u64 = 64 << 20;

/// Fixed overhead of a busy node: code, stacks, connections and their flow-control windows, and
/// in-flight requests.
const PROCESS_BYTES: u64 = 32 << 20;
/// Divisor for the part of the budget that covers untracked memory which grows with it: allocator
/// fragmentation, compaction buffers and the directories of open tables.
const SLACK_DIVISOR: u64 = 8;
/// Larger memtables do not make flushes cheaper, and they slow down recovery.
const MAX_MEMTABLE_BYTES: u64 = 64 << 20;
/// Enough for the versions of a million keys.
const MAX_VERSION_BYTES: u64 = 64 << 20;
/// One memtable takes writes while up to two are being flushed.
const MEMTABLES: u64 = 3;

/// Divisor for the part of a shard's reserved memory that writes may use until they are durable.
const UNDURABLE_DIVISOR: usize = 4;
/// Divisor for the part of a shard's reserved memory that Merkle trees may use.
const TREE_DIVISOR: usize = 8;

/// The division of a node's memory budget, in bytes.
///
/// Of a budget `M`, 32 MiB plus `M / 8` is reserved for the process itself. Memtables get 30% of
/// the rest, up to three of 64 MiB each. The hot-record cache and the cached versions get a
/// fifth of the remainder, and the block cache gets the other four fifths.
///
/// ```
/// let shares = kvorum_engine::Shares::of(1 << 30);
/// assert_eq!(shares.total(), 1 << 30);
/// assert_eq!(shares.memtable_bytes(), 64 << 20);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shares {
    /// Reserved for all memory that the other fields do not cover.
    pub process: u64,
    /// All memtables together.
    pub memtables: u64,
    /// The block cache, including table indexes and filters.
    pub blocks: u64,
    /// The hot-record cache, and the cached versions.
    pub records: u64,
}

impl Shares {
    /// Divides a budget, raising it to at least [`MIN_MEMORY`].
    #[must_use]
    pub fn of(budget: u64) -> Self {
        let budget = budget.max(MIN_MEMORY);
        let process = PROCESS_BYTES + budget / SLACK_DIVISOR;
        let rest = budget - process;
        let memtables = (rest / 10 * 3).min(MEMTABLES * MAX_MEMTABLE_BYTES);
        let caches = rest - memtables;
        let records = caches / 5;
        Self { process, memtables, blocks: caches - records, records }
    }

    /// The budget that was divided.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.process + self.memtables + self.blocks + self.records
    }

    /// Admission limits for each of `shards` shards, such that together they fit into
    /// [`Self::process`].
    #[must_use]
    pub fn limits(&self, shards: usize) -> Limits {
        let defaults = Limits::default();
        let part = usize::try_from(self.process).unwrap_or(usize::MAX) / shards.max(1);
        Limits {
            operation_bytes: defaults.operation_bytes.min(part),
            undurable_bytes: defaults.undurable_bytes.min(part / UNDURABLE_DIVISOR),
            tree_bytes: defaults.tree_bytes.min(part / TREE_DIVISOR),
            ..defaults
        }
    }

    /// The part of [`Self::records`] for the shards' caches of versions; see
    /// [`ShardConfig::version_cache_bytes`](kvorum_node::ShardConfig::version_cache_bytes).
    #[must_use]
    pub fn version_bytes(&self) -> u64 {
        (self.records / 4).min(MAX_VERSION_BYTES)
    }

    /// Number of memtables that share [`Self::memtables`].
    #[must_use]
    pub fn memtable_count(&self) -> usize {
        MEMTABLES as usize
    }

    /// The maximum size of one memtable.
    #[must_use]
    pub fn memtable_bytes(&self) -> u64 {
        self.memtables / MEMTABLES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_add_up_to_the_budget_and_none_is_empty() {
        for budget in [
            MIN_MEMORY,
            MIN_MEMORY + 1,
            100_000_007,
            128 << 20,
            256 << 20,
            1 << 30,
            64 << 30,
            3 << 40,
        ] {
            let shares = Shares::of(budget);
            assert_eq!(shares.total(), budget);
            assert!(
                shares.process >= PROCESS_BYTES && shares.process < budget * 2 / 3,
                "{shares:?}"
            );
            assert!(
                (2 << 20..=MAX_MEMTABLE_BYTES).contains(&shares.memtable_bytes()),
                "{shares:?}"
            );
            assert!(shares.blocks >= 12 << 20 && shares.records >= 3 << 20, "{shares:?}");
            assert!(shares.blocks > shares.records, "{shares:?}");
        }
    }

    #[test]
    fn shares_grow_with_the_budget_until_memtables_are_capped() {
        let budgets: Vec<Shares> = (26..40).map(|bits| Shares::of(1 << bits)).collect();
        for pair in budgets.windows(2) {
            assert!(
                pair[0].blocks < pair[1].blocks && pair[0].records < pair[1].records,
                "{pair:?}"
            );
            assert!(
                pair[0].memtables < pair[1].memtables
                    || pair[1].memtable_bytes() == MAX_MEMTABLE_BYTES
            );
        }
        assert_eq!(Shares::of(1 << 40).memtable_bytes(), MAX_MEMTABLE_BYTES);
    }

    #[test]
    fn admission_limits_fit_into_the_reserved_memory() {
        for (budget, shards) in [(MIN_MEMORY, 1), (MIN_MEMORY, 256), (256 << 20, 2), (16 << 30, 4)]
        {
            let shares = Shares::of(budget);
            let limits = shares.limits(shards);
            assert!((limits.operation_bytes * shards) as u64 <= shares.process, "{limits:?}");
            assert!(
                limits.undurable_bytes > 0 && limits.undurable_bytes < limits.operation_bytes,
                "{limits:?}"
            );
        }
        assert_eq!(
            Shares::of(16 << 30).limits(1).operation_bytes,
            Limits::default().operation_bytes
        );
    }

    #[test]
    fn small_budgets_are_raised_to_the_minimum() {
        assert_eq!(Shares::of(0), Shares::of(MIN_MEMORY));
    }
}
