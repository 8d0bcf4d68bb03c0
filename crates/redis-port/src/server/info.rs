//! `INFO`. It has the fields that clients need, and figures that this node really measures.

use std::fmt::{Display, Write};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kvorum_frontend::{Principal, Rights};
use kvorum_redis::Reply;
use kvorum_redis_leader::Database;

use super::{MAX_CONNECTIONS, Server, VERSION};
use crate::discovery::sentinel;
use crate::keyless::counts;
use crate::settings::RedisPort;
use crate::shared::Shared;
use crate::usage::CommandStats;

/// Writes the fields of a section.
type Fields = fn(&mut Report<'_>);

/// Each section's title, whether it is shown by default, and its fields.
const SECTIONS: [(&str, bool, Fields); 9] = [
    ("Server", true, server),
    ("Clients", true, clients),
    ("Memory", true, memory),
    ("Persistence", true, persistence),
    ("Stats", true, stats),
    ("Replication", true, replication),
    ("Commandstats", false, command_stats),
    ("Cluster", true, |report| {
        report.field("cluster_enabled", u8::from(report.port == RedisPort::Cluster));
    }),
    ("Keyspace", true, |_| {}),
];

struct Report<'a> {
    server: &'a Server,
    port: RedisPort,
    /// Whether to include the figures that describe the activity of other clients.
    has_figures: bool,
    text: String,
}

pub(super) fn info(
    server: &Server,
    port: RedisPort,
    access: &dyn Rights,
    sections: &[Bytes],
) -> Reply {
    let is_named =
        |name: &str| sections.iter().any(|section| section.eq_ignore_ascii_case(name.as_bytes()));
    let wants_all = is_named("all") || is_named("everything");
    let wants_default = sections.is_empty() || is_named("default");
    let mut report =
        Report { server, port, has_figures: access.may_monitor(), text: String::new() };
    for (title, is_default, fields) in SECTIONS {
        let (title, fields) = match title {
            "Replication" if port == RedisPort::Sentinel => ("Sentinel", masters as Fields),
            _ => (title, fields),
        };
        if wants_all || wants_default && is_default || is_named(title) {
            let gap = if report.text.is_empty() { "" } else { "\r\n" };
            report.line(format_args!("{gap}# {title}"));
            fields(&mut report);
        }
    }
    Reply::Text(report.text.into())
}

/// Fills in the last section of a reply, for the databases that the client may read.
pub(crate) fn with_counts(
    server: &Server,
    principal: &dyn Principal,
    sections: &[Bytes],
    reply: &Reply,
) -> Option<BoxFuture<'static, Reply>> {
    let Reply::Text(text) = reply.clone() else { return None };
    let access = principal.rights().ok().filter(|_| text.ends_with(b"# Keyspace\r\n"))?;
    let databases =
        Database::all().filter(|database| access.may_read(database.keyspace())).collect();
    let is_named = sections.iter().any(|section| section.eq_ignore_ascii_case(b"keyspace"));
    let shared = Arc::clone(&server.shared);
    Some(Box::pin(async move {
        let lines = counts::lines(&shared, databases, is_named).await;
        Reply::Text([&text, lines.as_bytes()].concat().into())
    }))
}

impl Report<'_> {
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
    }
    report.field("maxclients", MAX_CONNECTIONS);
    let blocked = if report.has_figures { report.server.blocked_clients() } else { 0 };
    report.field("blocked_clients", blocked);
}

fn memory(report: &mut Report<'_>) {
    if report.has_figures {
        if let Some(bytes) = report.server.host.resident_bytes() {
            for name in ["used_memory", "used_memory_rss"] {
                report.field(name, bytes);
                let mebibytes = bytes as f64 / f64::from(1 << 20);
                report.line(format_args!("{name}_human:{mebibytes:.2}M"));
            }
        }
        report.field("number_of_cached_scripts", report.server.shared.cached_scripts());
    }
    report.field("maxmemory", 0);
    report.field("maxmemory_human", "0B");
    report.field("maxmemory_policy", "noeviction");
}

fn persistence(report: &mut Report<'_>) {
    report.field("loading", 0);
    report.field("async_loading", 0);
    report.field("rdb_bgsave_in_progress", 0);
    report.field("aof_enabled", u8::from(report.server.host.facts().durability.is_some()));
    report.field("aof_rewrite_in_progress", 0);
}

fn stats(report: &mut Report<'_>) {
    let Shared { usage, host, .. } = &*report.server.shared;
    if report.has_figures {
        let total = |counts: Vec<(&str, u64)>| counts.iter().map(|(_, count)| count).sum::<u64>();
        report.field("total_connections_received", usage.accepted_connections());
        report.field("total_commands_processed", total(usage.commands()));
        report.field("kvorum_unsupported_commands", total(usage.unsupported()));
        report.field("rejected_connections", host.rejected_connections());
        let lookups = usage.lookups();
        report.field("keyspace_hits", lookups.hits);
        report.field("keyspace_misses", lookups.misses);
        let [channels, patterns, shard_channels] = report.server.pubsub().names;
        report.field("pubsub_channels", channels);
        report.field("pubsub_patterns", patterns);
        report.field("pubsubshard_channels", shard_channels);
    }
    report.field("evicted_keys", 0);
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
