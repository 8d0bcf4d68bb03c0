//! The counters of the port, and the command `stats`.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};

use kvorum_frontend::Host;
use kvorum_journal::Counts;

use crate::command::{Command, Status, Verb};

/// The version of memcached whose commands are served. Clients choose features by it.
pub(crate) const VERSION: &str = "1.6.27";
/// The name of the port in metrics, and of the label under which a node gossips its address.
pub(crate) const PORT_NAME: &str = "memcached";
pub(crate) const MAX_CONNECTIONS: usize = 10_000;

/// The names under which commands are counted.
const FAMILIES: [&str; 7] = ["get", "touch", "set", "cas", "delete", "incr", "decr"];

/// Those of one shard thread, aligned so that two threads share no cache line.
#[derive(Default)]
#[repr(align(128))]
pub(crate) struct Counters {
    pub(crate) open: AtomicU64,
    pub(crate) accepted: AtomicU64,
    pub(crate) bytes_read: AtomicU64,
    pub(crate) bytes_written: AtomicU64,
    pub(crate) logins: AtomicU64,
    pub(crate) failed_logins: AtomicU64,
    pub(crate) flushes: AtomicU64,
    /// By family.
    hits: [AtomicU64; FAMILIES.len()],
    misses: [AtomicU64; FAMILIES.len()],
    cas_conflicts: AtomicU64,
}

impl Counters {
    pub(crate) fn count(&self, command: &Command, status: Status) {
        let family = index_of(match command.verb() {
            Verb::Get if command.expiry.is_none() => "get",
            Verb::Get => "touch",
            Verb::Delete => "delete",
            Verb::Increment => "incr",
            Verb::Decrement => "decr",
            _ if command.expected_cas.is_some() => "cas",
            _ => "set",
        });
        let counter = match status {
            Status::Done => &self.hits[family],
            Status::Exists => &self.cas_conflicts,
            _ => &self.misses[family],
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Resets all but the number of open connections.
    pub(crate) fn reset(&self) {
        let others = [
            &self.accepted,
            &self.bytes_read,
            &self.bytes_written,
            &self.logins,
            &self.failed_logins,
            &self.flushes,
            &self.cas_conflicts,
        ];
        for counter in self.hits.iter().chain(&self.misses).chain(others) {
            counter.store(0, Ordering::Relaxed);
        }
    }
}

fn index_of(family: &str) -> usize {
    FAMILIES.iter().position(|name| *name == family).expect("all families are listed")
}

/// The result of `stats`.
pub(crate) enum Statistics {
    /// Names and values.
    Fields(Vec<(String, String)>),
    Reset,
    UnknownTopic,
}

/// A node's part of the keyspace's figures. Clients add those up over their servers.
#[derive(Clone, Copy)]
pub(crate) struct Share {
    pub(crate) index: u64,
    pub(crate) nodes: u64,
}

impl Share {
    /// The first nodes take the remainder, so that the shares add up to the total.
    pub(crate) fn of(self, total: u64) -> u64 {
        total / self.nodes + u64::from(self.index < total % self.nodes)
    }
}

/// Collects the fields of a reply to `stats`.
pub(crate) struct Report<'a> {
    pub(crate) host: &'a dyn Host,
    pub(crate) fields: Vec<(String, String)>,
}

impl Report<'_> {
    pub(crate) fn field(&mut self, name: &str, value: impl Display) {
        self.fields.push((name.to_owned(), value.to_string()));
    }

    /// The node, its share of the keyspace, and the whole keyspace.
    pub(crate) fn general(&mut self, counts: Counts, max_bytes: u64, share: Share) {
        let now = self.host.now();
        let fill = counts.fill.unwrap_or_default();
        self.field("pid", std::process::id());
        self.field("uptime", now.elapsed.as_secs());
        self.field("time", now.unix_ms / 1000);
        self.field("version", VERSION);
        self.field("kvorum_version", self.host.facts().release);
        self.field("pointer_size", usize::BITS);
        self.field("threads", self.host.facts().shards);
        self.field("max_connections", MAX_CONNECTIONS);
        self.field("accepting_conns", 1);
        for (name, total) in [
            ("limit_maxbytes", max_bytes),
            ("bytes", fill.bytes),
            ("curr_items", counts.keys),
            ("evictions", fill.evicted_keys),
            ("reclaimed", counts.expired),
        ] {
            self.field(name, share.of(total));
            self.field(&format!("cluster_{name}"), total);
        }
    }

    /// What all clients of this node have done.
    pub(crate) fn activity(&mut self, shards: &[Counters]) {
        let sum = |counter: &dyn Fn(&Counters) -> &AtomicU64| -> u64 {
            shards.iter().map(|shard| counter(shard).load(Ordering::Relaxed)).sum()
        };
        let hits = |family| sum(&|shard| &shard.hits[index_of(family)]);
        let misses = |family| sum(&|shard| &shard.misses[index_of(family)]);
        let all = |family| hits(family) + misses(family);
        let conflicts = sum(&|shard| &shard.cas_conflicts);
        let resources = self.host.resources();
        self.field("rusage_user", format_args!("{:.6}", resources.user_time.as_secs_f64()));
        self.field("rusage_system", format_args!("{:.6}", resources.system_time.as_secs_f64()));
        self.field("curr_connections", sum(&|shard| &shard.open));
        self.field("total_connections", sum(&|shard| &shard.accepted));
        self.field("bytes_read", sum(&|shard| &shard.bytes_read));
        self.field("bytes_written", sum(&|shard| &shard.bytes_written));
        self.field("auth_cmds", sum(&|shard| &shard.logins));
        self.field("auth_errors", sum(&|shard| &shard.failed_logins));
        self.field("rejected_connections", self.host.rejected_connections());
        self.field("cmd_get", all("get"));
        self.field("cmd_set", all("set") + all("cas") + conflicts);
        self.field("cmd_touch", all("touch"));
        self.field("cmd_flush", sum(&|shard| &shard.flushes));
        self.field("total_items", hits("set") + hits("cas"));
        self.field("cas_badval", conflicts);
        for family in FAMILIES.into_iter().filter(|family| *family != "set") {
            self.field(&format!("{family}_hits"), hits(family));
            self.field(&format!("{family}_misses"), misses(family));
        }
    }
}
