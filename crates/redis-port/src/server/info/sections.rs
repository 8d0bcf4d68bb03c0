//! The fields of each section of `INFO`.

use kvorum_frontend::Resources;
use kvorum_journal::Counts;

use super::survey::Survey;
use super::{Report, unused};
use crate::discovery::sentinel;
use crate::keyless::config::policy_name;
use crate::server::{MAX_CONNECTIONS, Server, VERSION};
use crate::settings::RedisPort;
use crate::shared::Shared;
use crate::usage::CommandStats;

/// How often in a second a leader looks for expired keys.
const SWEEPS_PER_SECOND: u32 = 10;

pub(super) fn server(report: &mut Report<'_>) {
    let Server { host, started, shared, .. } = report.server;
    let node = host.facts();
    let now = host.now();
    let uptime = now.elapsed.saturating_sub(started.elapsed).as_secs();
    report.field("redis_version", VERSION);
    report.field("redis_mode", report.port.mode());
    report.field("kvorum_version", node.release);
    report.field("kvorum_node", &node.name);
    // Redisson infers the width of a C long from this, to decode what its scripts publish.
    let system = rustix::system::uname();
    let os = [system.sysname(), system.release(), system.machine()];
    report.field("os", os.map(|part| part.to_string_lossy()).join(" "));
    report.field("arch_bits", usize::BITS);
    report.field("monotonic_clock", "POSIX clock_gettime");
    report.field("multiplexing_api", if cfg!(target_os = "linux") { "epoll" } else { "kqueue" });
    report.field("process_id", std::process::id());
    let has_systemd = std::env::var_os("NOTIFY_SOCKET").is_some();
    report.field("process_supervised", if has_systemd { "systemd" } else { "no" });
    report.field("run_id", format_args!("{:016x}{:024x}", node.id.0, started.unix_ms));
    let discovery_port = match report.port {
        RedisPort::Standalone => None,
        port => report.server.discovery.directory().own_port(port),
    };
    report.field("tcp_port", discovery_port.unwrap_or(shared.usage.address().port()));
    report.field("server_time_usec", now.unix_ms * 1000);
    report.field("uptime_in_seconds", uptime);
    report.field("uptime_in_days", uptime / (24 * 60 * 60));
    report.field("hz", SWEEPS_PER_SECOND);
    report.field("configured_hz", SWEEPS_PER_SECOND);
    if report.has_figures
        && let Ok(path) = std::env::current_exe()
    {
        report.field("executable", path.to_string_lossy().escape_debug());
    }
    report.constants(unused::SERVER);
}

pub(super) fn clients(report: &mut Report<'_>) {
    if report.has_figures {
        report.field("connected_clients", report.server.shared.usage.open_connections());
        report.field("pubsub_clients", report.server.pubsub().subscribers);
        report.field("tracking_clients", report.server.shared.tracker.clients());
        let survey = Survey::recent(report.server);
        report.field("client_recent_max_input_buffer", survey.largest_input_bytes);
        report.field("client_recent_max_output_buffer", survey.largest_output_bytes);
        report.field("clients_in_timeout_table", survey.blocked_with_timeout);
        report.field("total_blocking_keys", survey.awaited_keys);
        report.field("total_blocking_keys_on_nokey", survey.awaited_streams);
    }
    report.field("maxclients", MAX_CONNECTIONS);
    let blocked = if report.has_figures { report.server.blocked_clients() } else { 0 };
    report.field("blocked_clients", blocked);
}

pub(super) fn memory(report: &mut Report<'_>) {
    let resources = report.server.host.resources();
    let settings = report.server.shared.cache(report.selected);
    // Applications compare `used_memory` with `maxmemory`, so under a limit it is what that counts.
    let fill = report.counts().get(&report.selected).and_then(|counts| counts.fill);
    let used = fill.filter(|_| settings.limit_bytes().is_some()).map(|fill| fill.bytes);
    if report.has_figures || used.is_some() {
        report.size("used_memory", used.unwrap_or(resources.resident_bytes));
    }
    // Only a database with a limit counts its size. For another, the store has an estimate.
    if report.may_read_selected {
        let stored = || report.server.host.stored_bytes(report.selected.keyspace());
        report.size("kvorum_data_size", used.or_else(stored).unwrap_or(0));
    }
    if report.has_figures {
        report.size("kvorum_process_memory", resources.resident_bytes);
        report.size("used_memory_rss", resources.resident_bytes);
        let used = used.unwrap_or(resources.resident_bytes);
        let peak = resources.peak_resident_bytes.max(used);
        report.size("used_memory_peak", peak);
        let percent = 100.0 * used as f64 / peak.max(1) as f64;
        report.field("used_memory_peak_perc", format_args!("{percent:.2}%"));
        let script_bytes = report.server.shared.scripts.bytes();
        report.size("used_memory_scripts", script_bytes);
        report.field("used_memory_scripts_eval", script_bytes);
        report.field("number_of_cached_scripts", report.server.shared.cached_scripts());
        report.field("mem_clients_normal", Survey::recent(report.server).buffered_bytes);
    }
    report.size("total_system_memory", resources.system_bytes);
    report.size("maxmemory", settings.limit_bytes().unwrap_or(0));
    report.field("maxmemory_policy", policy_name(settings));
    report.constants(unused::MEMORY);
}

pub(super) fn cpu(report: &mut Report<'_>) {
    if report.has_figures {
        let Resources { user_time, system_time, .. } = report.server.host.resources();
        report.field("used_cpu_sys", format_args!("{:.6}", system_time.as_secs_f64()));
        report.field("used_cpu_user", format_args!("{:.6}", user_time.as_secs_f64()));
        report.constants(unused::CPU);
    }
}

pub(super) fn keyspace(report: &mut Report<'_>) {
    for (database, Counts { keys, expiring, .. }) in report.counts() {
        if keys > 0 {
            report.field(
                database.keyspace(),
                format_args!("keys={keys},expires={expiring},avg_ttl=0"),
            );
        }
    }
}

pub(super) fn persistence(report: &mut Report<'_>) {
    let host = &report.server.host;
    report.constants(unused::PERSISTENCE);
    // There are no snapshots: a write is saved when it is acknowledged.
    report.field("rdb_last_save_time", host.now().unix_ms / 1000);
    report.field("aof_enabled", u8::from(host.facts().durability.is_some()));
    let is_full = host.with_view(|view| view.is_disk_full(view.me));
    report.field("aof_last_write_status", if is_full { "err" } else { "ok" });
}

pub(super) fn stats(report: &mut Report<'_>) {
    let Shared { usage, host, .. } = &*report.server.shared;
    if report.has_figures {
        let total = |counts: Vec<(&str, u64)>| counts.iter().map(|(_, count)| count).sum::<u64>();
        report.field("total_connections_received", usage.accepted_connections());
        report.field("total_commands_processed", total(usage.commands()));
        let rates = usage.rates();
        report.field("instantaneous_ops_per_sec", rates.commands);
        report.field("total_net_input_bytes", usage.input().bytes);
        report.field("total_net_output_bytes", usage.output().bytes);
        let kib = |bytes: u64| format!("{:.2}", bytes as f64 / 1024.0);
        report.field("instantaneous_input_kbps", kib(rates.input_bytes));
        report.field("instantaneous_output_kbps", kib(rates.output_bytes));
        report.field("total_reads_processed", usage.input().transfers);
        report.field("total_writes_processed", usage.output().transfers);
        report.field("kvorum_unsupported_commands", total(usage.unsupported()));
        report.field("rejected_connections", host.rejected_connections());
        let lookups = usage.lookups();
        report.field("keyspace_hits", lookups.hits);
        report.field("keyspace_misses", lookups.misses);
        let pubsub = report.server.pubsub();
        report.field("evicted_clients", usage.closed_for_memory() + pubsub.dropped_slow);
        let [channels, patterns, shard_channels] = pubsub.names;
        report.field("pubsub_channels", channels);
        report.field("pubsub_patterns", patterns);
        report.field("pubsubshard_channels", shard_channels);
        let tracked = report.server.shared.tracker.totals();
        report.field("tracking_total_keys", tracked.keys);
        report.field("tracking_total_items", tracked.readers);
        report.field("tracking_total_prefixes", tracked.prefixes);
        report.field("total_error_replies", usage.errors());
        let errors = usage.errors_by_code();
        report.field("acl_access_denied_auth", errors.get("WRONGPASS").unwrap_or(&0));
        report.field("acl_access_denied_cmd", errors.get("NOPERM").unwrap_or(&0));
        report.constants(unused::STATS);
    }
    let counts = report.counts();
    report.field("expired_keys", counts.values().map(|counts| counts.expired).sum::<u64>());
    let fills = counts.values().filter_map(|counts| counts.fill);
    report.field("evicted_keys", fills.map(|fill| fill.evicted_keys).sum::<u64>());
}

pub(super) fn replication(report: &mut Report<'_>) {
    if let Some(master) = report.server.discovery.directory().upstream(report.port) {
        report.field("role", "slave");
        report.field("master_host", master.host);
        report.field("master_port", master.port);
        report.field("master_link_status", if master.is_linked { "up" } else { "down" });
    } else {
        report.field("role", "master");
        // A replica must not say this. Lettuce would take it for empty, and never read from it.
        report.field("master_repl_offset", 0);
    }
    report.constants(unused::REPLICATION);
    // In Redis, the servers that have the same data share this id.
    if let Some(cluster) = report.server.host.with_view(|view| view.cluster) {
        report.field("master_replid", format_args!("{:040x}", cluster.0));
    }
}

pub(super) fn masters(report: &mut Report<'_>) {
    let masters = sentinel::info(&report.server.discovery.directory());
    report.field("sentinel_masters", masters.len());
    report.field("sentinel_tilt", 0);
    for (index, master) in masters.iter().enumerate() {
        report.line(format_args!("master{index}:{master}"));
    }
}

pub(super) fn command_stats(report: &mut Report<'_>) {
    if report.has_figures {
        for stats in report.server.shared.usage.command_stats() {
            let CommandStats { name, calls, elapsed_us, rejected, failed } = stats;
            let mean_us = elapsed_us as f64 / calls as f64;
            report.line(format_args!(
                "cmdstat_{name}:calls={calls},usec={elapsed_us},usec_per_call={mean_us:.2},\
                 rejected_calls={rejected},failed_calls={failed}"
            ));
        }
    }
}

pub(super) fn error_stats(report: &mut Report<'_>) {
    if report.has_figures {
        for (code, count) in report.server.shared.usage.errors_by_code() {
            report.line(format_args!("errorstat_{code}:count={count}"));
        }
    }
}
