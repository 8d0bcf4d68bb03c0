//! `INFO`. It has the fields that clients need, and figures that this node really measures.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kvorum_frontend::{Principal, Resources, Rights};
use kvorum_journal::Counts;
use kvorum_redis::{Error, Reply};
use kvorum_redis_leader::Database;

use super::{Client, MAX_CONNECTIONS, Server, VERSION};
use crate::discovery::sentinel;
use crate::fault::refusal_error;
use crate::keyless::config::policy_name;
use crate::keyless::counts;
use crate::settings::RedisPort;
use crate::shared::Shared;
use crate::usage::CommandStats;

/// Writes the fields of a section.
type Fields = fn(&mut Report<'_>);

/// Each section's title, whether it is shown by default, and its fields.
const SECTIONS: [(&str, bool, Fields); 10] = [
    ("Server", true, server),
    ("Clients", true, clients),
    ("Memory", true, memory),
    ("Persistence", true, persistence),
    ("Stats", true, stats),
    ("Replication", true, replication),
    ("CPU", true, cpu),
    ("Commandstats", false, command_stats),
    ("Cluster", true, |report| {
        report.field("cluster_enabled", u8::from(report.port == RedisPort::Cluster));
    }),
    ("Keyspace", true, keyspace),
];

/// The sections with figures that the journals have to be asked for.
const COUNTED: [&str; 3] = ["Memory", "Stats", "Keyspace"];

struct Report<'a> {
    server: &'a Server,
    port: RedisPort,
    selected: Database,
    /// The databases whose counts are included.
    counted: Vec<Database>,
    /// Whether to include the figures that describe the activity of other clients.
    has_figures: bool,
    text: String,
}

/// The reply without the counts of databases, for a transaction, which cannot wait for them.
pub(super) fn info(client: &Client, access: &dyn Rights, sections: &[Bytes]) -> Reply {
    Report::new(client.server(), client.port, client.database(), access).write(sections)
}

/// The reply with the counts of the databases that the client may read.
pub(crate) fn with_counts(
    client: &Client,
    principal: &dyn Principal,
    args: Vec<Bytes>,
) -> Result<BoxFuture<'static, Reply>, Error> {
    let access = principal.rights().map_err(|refusal| refusal_error(&refusal))?;
    let server = client.server().clone();
    let port = client.port;
    let selected = client.database();
    Ok(Box::pin(async move {
        let sections = &args[1..];
        let mut report = Report::new(&server, port, selected, &*access);
        if COUNTED.iter().any(|title| is_wanted(sections, title, true)) {
            report.counted =
                Database::all().filter(|database| access.may_read(database.keyspace())).collect();
            // Health checks ask for the other two often, and must not wait for a lost quorum.
            let is_cache = server.shared.cache(selected).limit_bytes().is_some();
            let is_current = is_named(sections, "Keyspace")
                || is_cache && COUNTED.iter().any(|title| is_named(sections, title));
            counts::refresh(&server.shared, report.counted.clone(), is_current).await;
        }
        report.write(sections)
    }))
}

fn is_named(sections: &[Bytes], name: &str) -> bool {
    sections.iter().any(|section| section.eq_ignore_ascii_case(name.as_bytes()))
}

fn is_wanted(sections: &[Bytes], title: &str, is_default: bool) -> bool {
    ["all", "everything", title].iter().any(|name| is_named(sections, name))
        || is_default && (sections.is_empty() || is_named(sections, "default"))
}

impl<'a> Report<'a> {
    fn new(server: &'a Server, port: RedisPort, selected: Database, access: &dyn Rights) -> Self {
        let has_figures = access.may_monitor();
        Self { server, port, selected, counted: Vec::new(), has_figures, text: String::new() }
    }

    fn write(mut self, sections: &[Bytes]) -> Reply {
        for (title, is_default, fields) in SECTIONS {
            let (title, fields) = match title {
                "Replication" if self.port == RedisPort::Sentinel => {
                    ("Sentinel", masters as Fields)
                }
                _ => (title, fields),
            };
            if is_wanted(sections, title, is_default) {
                let gap = if self.text.is_empty() { "" } else { "\r\n" };
                self.line(format_args!("{gap}# {title}"));
                fields(&mut self);
            }
        }
        Reply::Text(self.text.into())
    }

    fn counts(&self) -> BTreeMap<Database, Counts> {
        self.counted
            .iter()
            .map(|database| (*database, counts::last(&self.server.shared, *database)))
            .collect()
    }

    fn size(&mut self, name: &str, bytes: u64) {
        self.field(name, bytes);
        let units = [('G', 1 << 30), ('M', 1 << 20), ('K', 1 << 10)];
        match units.into_iter().find(|(_, unit)| bytes >= *unit) {
            Some((letter, unit)) => {
                self.line(format_args!("{name}_human:{:.2}{letter}", bytes as f64 / unit as f64));
            }
            None => self.line(format_args!("{name}_human:{bytes}B")),
        }
    }

    fn line(&mut self, line: impl Display) {
        write!(self.text, "{line}\r\n").expect("writing to a string cannot fail");
    }

    fn field(&mut self, name: &str, value: impl Display) {
        self.line(format_args!("{name}:{value}"));
    }
}

fn server(report: &mut Report<'_>) {
    let Server { host, started, shared, .. } = report.server;
    let node = host.facts();
    let now = host.now();
    let uptime = now.elapsed.saturating_sub(started.elapsed).as_secs();
    report.field("redis_version", VERSION);
    report.field("redis_mode", report.port.mode());
    report.field("kvorum_version", node.release);
    report.field("kvorum_node", &node.name);
    report.field("arch_bits", usize::BITS);
    report.field("process_id", std::process::id());
    report.field("run_id", format_args!("{:016x}{:024x}", node.id.0, started.unix_ms));
    let discovery_port = match report.port {
        RedisPort::Standalone => None,
        port => report.server.discovery.directory().own_port(port),
    };
    report.field("tcp_port", discovery_port.unwrap_or(shared.usage.address().port()));
    report.field("server_time_usec", now.unix_ms * 1000);
    report.field("uptime_in_seconds", uptime);
    report.field("uptime_in_days", uptime / (24 * 60 * 60));
}

fn clients(report: &mut Report<'_>) {
    if report.has_figures {
        report.field("connected_clients", report.server.shared.usage.open_connections());
        report.field("pubsub_clients", report.server.pubsub().subscribers);
        report.field("tracking_clients", report.server.shared.tracker.clients());
    }
    report.field("maxclients", MAX_CONNECTIONS);
    let blocked = if report.has_figures { report.server.blocked_clients() } else { 0 };
    report.field("blocked_clients", blocked);
}

fn memory(report: &mut Report<'_>) {
    let resources = report.server.host.resources();
    let settings = report.server.shared.cache(report.selected);
    // Applications compare `used_memory` with `maxmemory`, so under a limit it is what that counts.
    let fill = report.counts().get(&report.selected).and_then(|counts| counts.fill);
    let used = fill.filter(|_| settings.limit_bytes().is_some()).map(|fill| fill.bytes);
    if report.has_figures || used.is_some() {
        report.size("used_memory", used.unwrap_or(resources.resident_bytes));
    }
    if report.has_figures {
        report.size("used_memory_rss", resources.resident_bytes);
        report.size("used_memory_peak", resources.peak_resident_bytes.max(used.unwrap_or(0)));
        report.field("number_of_cached_scripts", report.server.shared.cached_scripts());
    }
    report.size("total_system_memory", resources.system_bytes);
    report.size("maxmemory", settings.limit_bytes().unwrap_or(0));
    report.field("maxmemory_policy", policy_name(settings));
}

fn cpu(report: &mut Report<'_>) {
    if report.has_figures {
        let Resources { user_time, system_time, .. } = report.server.host.resources();
        report.field("used_cpu_sys", format_args!("{:.6}", system_time.as_secs_f64()));
        report.field("used_cpu_user", format_args!("{:.6}", user_time.as_secs_f64()));
    }
}

fn keyspace(report: &mut Report<'_>) {
    for (database, Counts { keys, expiring, .. }) in report.counts() {
        if keys > 0 {
            report.field(
                database.keyspace(),
                format_args!("keys={keys},expires={expiring},avg_ttl=0"),
            );
        }
    }
}

fn persistence(report: &mut Report<'_>) {
    report.field("loading", 0);
    report.field("async_loading", 0);
    report.field("rdb_bgsave_in_progress", 0);
    // There are no snapshots: a write is saved when it is acknowledged.
    report.field("rdb_changes_since_last_save", 0);
    report.field("rdb_last_save_time", report.server.host.now().unix_ms / 1000);
    report.field("rdb_last_bgsave_status", "ok");
    report.field("aof_enabled", u8::from(report.server.host.facts().durability.is_some()));
    report.field("aof_rewrite_in_progress", 0);
}

fn stats(report: &mut Report<'_>) {
    let Shared { usage, host, .. } = &*report.server.shared;
    if report.has_figures {
        let total = |counts: Vec<(&str, u64)>| counts.iter().map(|(_, count)| count).sum::<u64>();
        report.field("total_connections_received", usage.accepted_connections());
        report.field("total_commands_processed", total(usage.commands()));
        report.field("instantaneous_ops_per_sec", usage.commands_per_second());
        report.field("kvorum_unsupported_commands", total(usage.unsupported()));
        report.field("rejected_connections", host.rejected_connections());
        let lookups = usage.lookups();
        report.field("keyspace_hits", lookups.hits);
        report.field("keyspace_misses", lookups.misses);
        let [channels, patterns, shard_channels] = report.server.pubsub().names;
        report.field("pubsub_channels", channels);
        report.field("pubsub_patterns", patterns);
        report.field("pubsubshard_channels", shard_channels);
        report.field("tracking_total_keys", report.server.shared.tracker.keys());
    }
    let counts = report.counts();
    report.field("expired_keys", counts.values().map(|counts| counts.expired).sum::<u64>());
    let fills = counts.values().filter_map(|counts| counts.fill);
    report.field("evicted_keys", fills.map(|fill| fill.evicted_keys).sum::<u64>());
}

fn replication(report: &mut Report<'_>) {
    if let Some(master) = report.server.discovery.directory().upstream(report.port) {
        report.field("role", "slave");
        report.field("master_host", master.host);
        report.field("master_port", master.port);
        report.field("master_link_status", if master.is_linked { "up" } else { "down" });
    } else {
        report.field("role", "master");
    }
    report.field("connected_slaves", 0);
}

fn masters(report: &mut Report<'_>) {
    let masters = sentinel::info(&report.server.discovery.directory());
    report.field("sentinel_masters", masters.len());
    report.field("sentinel_tilt", 0);
    for (index, master) in masters.iter().enumerate() {
        report.line(format_args!("master{index}:{master}"));
    }
}

fn command_stats(report: &mut Report<'_>) {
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
