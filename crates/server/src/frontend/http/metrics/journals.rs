//! The metrics of the journals that this node leads. They lag by up to a few seconds.

use kvorum_cluster::View;
use kvorum_monitor::CacheStats;
use kvorum_node::strong::JournalStats;

use crate::runtime::load::{Shards, caches};
use kvorum_engine::{Figure, Unit};

pub(super) fn figures(shards: &Shards) -> Vec<Figure> {
    let all: Vec<_> = shards.iter().map(|shard| *shard.journals()).collect();
    let sum = |of: fn(&JournalStats) -> u64| all.iter().map(of).sum::<u64>();
    let oldest_locks = all.iter().filter_map(|stats| stats.oldest_lock);
    vec![
        Figure::gauge(
            "kvorum_journals",
            "Number of journals that this node leads and has in memory",
            sum(|stats| stats.open),
        ),
        Figure::gauge(
            "kvorum_journal_unflushed",
            "Memory of the changes that are not flushed",
            sum(|stats| stats.usage.unflushed_bytes),
        )
        .with_unit(Unit::Bytes),
        Figure::gauge(
            "kvorum_journal_cached",
            "Memory of the flushed commits that are kept for watches and retries",
            sum(|stats| stats.usage.cached_bytes),
        )
        .with_unit(Unit::Bytes),
        Figure::gauge(
            "kvorum_journal_retained",
            "Size of the flushed journal entries that are still stored",
            sum(|stats| stats.usage.retained_bytes),
        )
        .with_unit(Unit::Bytes),
        Figure::gauge(
            "kvorum_journal_flush_age",
            "How long the slowest flush of a journal has been running; 0 if none is",
            all.iter().map(|stats| stats.longest_flush.as_secs()).max().unwrap_or(0),
        )
        .with_unit(Unit::Seconds),
        Figure::counter(
            "kvorum_journal_entries",
            "Journal entries that this node has proposed",
            sum(|stats| stats.entries),
        ),
        Figure::counter(
            "kvorum_journal_flushed_records",
            "Records that the flushes of this node's journals have written",
            sum(|stats| stats.flushed_records),
        ),
        Figure::counter(
            "kvorum_cross_journal_transactions",
            "Transactions across the journals of a range keyspace that this node has coordinated",
            sum(|stats| stats.commits.committed),
        ),
        Figure::counter(
            "kvorum_cross_journal_restarts",
            "How often such a transaction has given up its locks and started again",
            sum(|stats| stats.commits.restarts),
        ),
        Figure::counter(
            "kvorum_range_moves",
            "Ranges that journals on this node have taken over from others",
            sum(|stats| stats.commits.moves),
        ),
        Figure::counter(
            "kvorum_lock_waits",
            "How often a request has waited for a lock of such a transaction",
            sum(|stats| stats.commits.waits),
        ),
        Figure::gauge(
            "kvorum_lock_age",
            "Age of the oldest lock in the journals that this node leads; 0 if there is none",
            oldest_locks.map(|lock| lock.age.as_secs()).max().unwrap_or(0),
        )
        .with_unit(Unit::Seconds),
    ]
}

/// The metrics of the keyspaces with a size limit. All but the limit add up over the nodes.
pub(super) fn cache_figures(shards: &Shards, view: &View) -> Vec<Figure> {
    let caches = caches(shards, view);
    if caches.is_empty() {
        return Vec::new();
    }
    let by_keyspace = |figure: Figure, of: fn(&CacheStats) -> u64| {
        figure.with_label("keyspace", caches.iter().map(|(name, stats)| (name.clone(), of(stats))))
    };
    let size =
        |name, help, of| by_keyspace(Figure::gauge(name, help, 0).with_unit(Unit::Bytes), of);
    let count = |name, help, of| by_keyspace(Figure::counter(name, help, 0), of);
    vec![
        size("kvorum_cache_max", "The max-size of a keyspace", |stats| stats.max_bytes),
        size(
            "kvorum_cache_used",
            "What counts towards max-size, in the journals that this node leads",
            |stats| stats.used_bytes,
        ),
        count("kvorum_cache_hits", "Lookups that have found their key", |stats| stats.hits),
        count("kvorum_cache_misses", "Lookups that have not found their key", |stats| stats.misses),
        count("kvorum_cache_evictions", "Keys that were deleted to make room", |stats| {
            stats.evictions
        }),
    ]
}
