//! Divides a shard's memory and disk space among its journals.

use kvorum_cluster::MEMORY_LABEL;
use kvorum_journal::{Capacity, Eviction, Usage};
use kvorum_ring::PartitionId;

use super::{Env, Journals};
use crate::shard::context::Context;
use crate::strong::JournalStats;

/// The disk space for the flushed entries that a shard's journals keep for feeds and retries, in
/// total: normally, and while disks are full.
pub(super) const RETAINED_BYTES: u64 = 256 << 20;
const RETAINED_BYTES_IF_FULL: u64 = 1 << 20;
/// The journal of a cache keeps half of the cache's size, but at least this much, which retries
/// and feeds need to catch up in.
const MIN_RETAINED_BYTES_OF_CACHE: u64 = 16 << 20;
/// The upper limit of a shard's memory for unflushed rows, not counting [`spare_bytes`]. The cache
/// of recent commits may take the same amount again.
const MAX_MEMORY_BYTES: usize = 64 << 20;
/// The journals of a shard that do not evict get at most this part of the node's memory for uses.
const UNLIMITED_SKETCH_DIVISOR: u64 = 4;

pub(super) fn account(total: &mut Usage, before: Usage, now: Usage) {
    total.unflushed_bytes = total.unflushed_bytes + now.unflushed_bytes - before.unflushed_bytes;
    total.cached_bytes = total.cached_bytes + now.cached_bytes - before.cached_bytes;
    total.retained_bytes = total.retained_bytes + now.retained_bytes - before.retained_bytes;
    total.sketch_bytes = total.sketch_bytes + now.sketch_bytes - before.sketch_bytes;
}

pub(super) fn memory_bytes(cx: &Context) -> u64 {
    (cx.limits().operation_bytes / 8).min(MAX_MEMORY_BYTES) as u64
}

/// The limits of one journal, whose current usage is `own`. It may use all that the shard's other
/// journals leave free, and at least an equal share of each of the shard's limits.
pub(super) fn limits(env: &Env<'_>, own: Usage, spare_bytes: u64, has_space: bool) -> Usage {
    let Journals { open, stats: JournalStats { usage: total, .. }, .. } = &env.state.journals;
    let share =
        |limit: u64, others: u64| limit.saturating_sub(others).max(limit / open.len() as u64);
    let memory = memory_bytes(env.cx);
    let retained = if has_space { RETAINED_BYTES } else { RETAINED_BYTES_IF_FULL };
    let mut limits = Usage::default();
    limits.unflushed_bytes =
        share(memory + spare_bytes, total.unflushed_bytes - own.unflushed_bytes);
    limits.cached_bytes = share(memory, total.cached_bytes - own.cached_bytes);
    // A simulated journal's commits are so small that they would always fit in the cache. Shrink
    // the cache, so that simulations also read commits back from the registers.
    if let Some(config) = env.cx.journal_override() {
        limits.cached_bytes = limits.cached_bytes.min(4 * config.transaction_bytes as u64);
    }
    limits.retained_bytes = share(retained, total.retained_bytes - own.retained_bytes);
    limits
}

/// The most that a journal may retain, whatever the shard has room for. The entries of a small
/// cache would otherwise take many times its size.
pub(super) fn max_retained_bytes(capacity: Capacity) -> u64 {
    match capacity.max_bytes {
        Some(bytes) if capacity.eviction != Eviction::None => {
            (bytes / 2).max(MIN_RETAINED_BYTES_OF_CACHE)
        }
        _ => u64::MAX,
    }
}

/// The memory in which one journal may note the uses of its keys. A journal that does not evict
/// does so only in case it gets a limit, so it gives way to the caches.
pub(super) fn sketch_bytes(env: &Env<'_>, own: Usage, capacity: Capacity) -> u64 {
    let Journals { open, stats, sketch_bytes, .. } = &env.state.journals;
    let others = stats.usage.sketch_bytes - own.sketch_bytes;
    if capacity.max_bytes.is_some() && capacity.eviction != Eviction::None {
        return sketch_bytes.saturating_sub(others).max(sketch_bytes / open.len() as u64);
    }
    let config = env.cx.config();
    let divisor = UNLIMITED_SKETCH_DIVISOR.max(config.shards as u64);
    (config.sketch_bytes / divisor).saturating_sub(others)
}

/// The extra memory for unflushed rows: the least that any replica of the partition has announced.
/// Any replica may become the leader, and must then hold those rows after its replay.
pub(super) fn spare_bytes(cx: &Context, partition: PartitionId) -> u64 {
    let view = cx.view();
    let announced = view
        .replicas(partition)
        .map(|replica| view.label(replica.id, MEMORY_LABEL)?.parse::<u32>().ok());
    announced.min().flatten().map_or(0, u64::from)
}
