//! The fields of `INFO` for mechanisms of Redis that a node does not have, such as forks. Each has
//! the value of a Redis that has never used the mechanism. Figures that would have to be invented,
//! such as those of Redis's allocator, are left out.

pub(super) type Fields = &'static [(&'static str, &'static str)];

/// A client's commands run on the thread that reads them.
pub(super) const SERVER: Fields = &[("io_threads_active", "0")];

/// Functions, defragmentation, and the buffers of Redis's replication.
pub(super) const MEMORY: Fields = &[
    ("number_of_functions", "0"),
    ("number_of_libraries", "0"),
    ("used_memory_functions", "0"),
    ("used_memory_vm_functions", "0"),
    ("mem_replication_backlog", "0"),
    ("mem_total_replication_buffers", "0"),
    ("mem_clients_slaves", "0"),
    ("active_defrag_running", "0"),
];

/// Loading, snapshots, rewrites, and the forks for those. A write is saved when it is acknowledged.
pub(super) const PERSISTENCE: Fields = &[
    ("loading", "0"),
    ("async_loading", "0"),
    ("current_cow_peak", "0"),
    ("current_cow_size", "0"),
    ("current_cow_size_age", "0"),
    ("current_fork_perc", "0.00"),
    ("current_save_keys_processed", "0"),
    ("current_save_keys_total", "0"),
    ("rdb_changes_since_last_save", "0"),
    ("rdb_bgsave_in_progress", "0"),
    ("rdb_last_bgsave_status", "ok"),
    ("rdb_last_bgsave_time_sec", "-1"),
    ("rdb_current_bgsave_time_sec", "-1"),
    ("rdb_saves", "0"),
    ("rdb_last_cow_size", "0"),
    ("rdb_last_load_keys_expired", "0"),
    ("rdb_last_load_keys_loaded", "0"),
    ("aof_rewrite_in_progress", "0"),
    ("aof_rewrite_scheduled", "0"),
    ("aof_last_rewrite_time_sec", "-1"),
    ("aof_current_rewrite_time_sec", "-1"),
    ("aof_last_bgrewrite_status", "ok"),
    ("aof_rewrites", "0"),
    ("aof_rewrites_consecutive_failures", "0"),
    ("aof_last_cow_size", "0"),
    ("module_fork_in_progress", "0"),
    ("module_fork_last_cow_size", "0"),
];

/// Redis's replication, forks, `MIGRATE`, defragmentation, I/O threads, and rights on single keys
/// or channels.
pub(super) const STATS: Fields = &[
    ("sync_full", "0"),
    ("sync_partial_ok", "0"),
    ("sync_partial_err", "0"),
    ("latest_fork_usec", "0"),
    ("total_forks", "0"),
    ("migrate_cached_sockets", "0"),
    ("slave_expires_tracked_keys", "0"),
    ("active_defrag_hits", "0"),
    ("active_defrag_misses", "0"),
    ("active_defrag_key_hits", "0"),
    ("active_defrag_key_misses", "0"),
    ("total_active_defrag_time", "0"),
    ("current_active_defrag_time", "0"),
    ("unexpected_error_replies", "0"),
    ("io_threaded_reads_processed", "0"),
    ("io_threaded_writes_processed", "0"),
    ("acl_access_denied_key", "0"),
    ("acl_access_denied_channel", "0"),
];

/// No Redis replica can attach to a node.
pub(super) const REPLICATION: Fields = &[
    ("connected_slaves", "0"),
    ("master_failover_state", "no-failover"),
    ("master_replid2", "0000000000000000000000000000000000000000"),
    ("second_repl_offset", "-1"),
    ("repl_backlog_active", "0"),
    ("repl_backlog_size", "0"),
    ("repl_backlog_first_byte_offset", "0"),
    ("repl_backlog_histlen", "0"),
];

/// No child process does any of the node's work.
pub(super) const CPU: Fields =
    &[("used_cpu_sys_children", "0.000000"), ("used_cpu_user_children", "0.000000")];
