//! Metrics of the `lsm` engine.

use kvorum_lsm::{LevelMetrics, Metrics};

use super::hot::HotMetrics;
use crate::{Figure, Unit};

/// The bytes written to the log and to tables for each byte that was submitted or backfilled.
pub(super) fn write_amplification(lsm: &Metrics) -> f64 {
    let logged_share = lsm.user_bytes as f64 / (lsm.user_bytes + lsm.loaded_bytes).max(1) as f64;
    logged_share + lsm.write_amplification()
}

pub(super) fn figures(lsm: &Metrics, hot: HotMetrics) -> Vec<Figure> {
    let (counter, gauge) = (Figure::counter, Figure::gauge);
    let by_level = |figure: Figure, number: fn(&LevelMetrics) -> u64| {
        figure.with_label(
            "level",
            lsm.levels.iter().enumerate().map(|(level, of)| (level.to_string(), number(of))),
        )
    };
    vec![
        by_level(gauge("kvorum_lsm_level_tables", "Number of tables in each level", 0), |level| {
            level.tables
        }),
        by_level(
            gauge("kvorum_lsm_level", "Total size of the tables in each level", 0)
                .with_unit(Unit::Bytes),
            |level| level.bytes,
        ),
        by_level(
            gauge("kvorum_lsm_level_entries", "Number of versions in the tables of each level", 0),
            |level| level.entries,
        ),
        by_level(
            counter("kvorum_lsm_level_read", "Bytes read from each level by compactions", 0)
                .with_unit(Unit::Bytes),
            |level| level.read,
        ),
        by_level(
            counter(
                "kvorum_lsm_level_written",
                "Bytes written to each level by flushes and compactions",
                0,
            )
            .with_unit(Unit::Bytes),
            |level| level.written,
        ),
        gauge("kvorum_lsm_value_tables", "Number of value tables", lsm.value_tables.tables),
        gauge("kvorum_lsm_value", "Total size of the value tables", lsm.value_tables.bytes)
            .with_unit(Unit::Bytes),
        gauge(
            "kvorum_lsm_value_dead",
            "Estimated bytes of overwritten, deleted and expired values in value tables",
            lsm.dead_value_bytes,
        )
        .with_unit(Unit::Bytes),
        counter(
            "kvorum_lsm_value_written",
            "Bytes written to value tables by flushes, backfills and rewrites",
            lsm.value_tables.written,
        )
        .with_unit(Unit::Bytes),
        gauge(
            "kvorum_lsm_write_amplification",
            "Bytes written to the log and to tables for each byte submitted since the start",
            0,
        )
        .with_value(write_amplification(lsm)),
        counter("kvorum_lsm_batches", "Batches written to the write-ahead log", lsm.batches),
        counter(
            "kvorum_lsm_operations",
            "Puts and deletes written to the write-ahead log",
            lsm.operations,
        ),
        counter(
            "kvorum_lsm_user",
            "Bytes of puts and deletes submitted, before write amplification",
            lsm.user_bytes,
        )
        .with_unit(Unit::Bytes),
        counter(
            "kvorum_lsm_log_groups",
            "Group commits: writes of one or more batches to the write-ahead log",
            lsm.groups,
        ),
        counter("kvorum_lsm_log_syncs", "Syncs of the write-ahead log", lsm.log_syncs),
        counter(
            "kvorum_lsm_log_torn",
            "Bytes of torn writes dropped from the write-ahead log when the store was opened",
            lsm.torn_bytes,
        )
        .with_unit(Unit::Bytes),
        counter(
            "kvorum_lsm_delays",
            "Times that writers were throttled because compaction was behind",
            lsm.delays,
        ),
        counter("kvorum_lsm_delayed", "Total time that writers were throttled", 0)
            .with_unit(Unit::Seconds)
            .with_value(lsm.delayed.as_secs_f64()),
        counter(
            "kvorum_lsm_stops",
            "Times that a writer stalled waiting for a flush or a compaction",
            lsm.stops,
        ),
        counter("kvorum_lsm_flushes", "Memtables flushed to tables", lsm.flushes),
        counter("kvorum_lsm_compactions", "Compactions that wrote tables", lsm.compactions),
        counter(
            "kvorum_lsm_moves",
            "Tables moved to the next level without being rewritten",
            lsm.moves,
        ),
        counter(
            "kvorum_lsm_manifest_edits",
            "Manifest edits, each of which changes the set of tables",
            lsm.edits,
        ),
        gauge("kvorum_lsm_compaction_debt", "Bytes that compaction still has to rewrite", lsm.debt)
            .with_unit(Unit::Bytes),
        counter(
            "kvorum_lsm_dropped_versions",
            "Overwritten versions dropped by flushes and compactions",
            lsm.hidden,
        ),
        counter(
            "kvorum_lsm_dropped_tombstones",
            "Tombstones dropped because they no longer shadow any data",
            lsm.tombstones,
        ),
        counter(
            "kvorum_lsm_expired_cells",
            "Expired cells whose value was dropped by compaction",
            lsm.replaced,
        ),
        counter(
            "kvorum_lsm_reclaimed",
            "Bytes by which compactions and range deletes have shrunk the tables",
            lsm.reclaimed_bytes,
        )
        .with_unit(Unit::Bytes),
        gauge(
            "kvorum_lsm_reclaimable",
            "Estimated bytes of deleted and expired data in the tables",
            lsm.reclaimable_bytes,
        )
        .with_unit(Unit::Bytes),
        gauge("kvorum_lsm_memtable", "Memory used by memtables", lsm.memtable_bytes)
            .with_unit(Unit::Bytes),
        gauge(
            "kvorum_lsm_sealed_memtables",
            "Memtables waiting to be flushed",
            lsm.sealed_memtables,
        ),
        gauge(
            "kvorum_lsm_cache",
            "Memory used by cached blocks, indexes and filters",
            lsm.cache_bytes,
        )
        .with_unit(Unit::Bytes),
        counter("kvorum_lsm_block_reads", "Blocks read from disk", lsm.block_reads),
        counter(
            "kvorum_lsm_filter_hits",
            "Table lookups avoided by the table's filter",
            lsm.filter_hits,
        ),
        counter(
            "kvorum_lsm_filter_misses",
            "Table lookups that passed the filter but found no key (false positives)",
            lsm.filter_misses,
        ),
        counter("kvorum_lsm_table_hits", "Table lookups that found the key", lsm.table_hits),
        counter("kvorum_hot_records_hits", "Disk reads avoided by the hot-record cache", hot.hits),
        counter(
            "kvorum_hot_records_misses",
            "Reads that missed the hot-record cache and went to disk",
            hot.misses,
        ),
        gauge("kvorum_hot_records", "Number of records in the hot-record cache", hot.records),
        gauge("kvorum_hot_records_memory", "Memory used by the hot-record cache", hot.bytes)
            .with_unit(Unit::Bytes),
    ]
}
