//! The counters of the port, and the command `stats`.

use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};

use kvorum_frontend::Host;
use kvorum_journal::Counts;

use crate::command::{Command, Status, Verb};
use crate::reply::line;

/// The version of memcached whose commands are served. Clients choose features by it.
pub(crate) const VERSION: &str = "1.6.27";
pub(crate) const MAX_CONNECTIONS: usize = 10_000;

/// The names under which commands are counted.
const FAMILIES: [&str; 7] = ["get", "touch", "set", "cas", "delete", "incr", "decr"];

/// Those of one shard thread, aligned so that two threads share no cache line.
#[derive(Default)]
#[repr(align(128))]
pub(crate) struct Counters {
    pub(crate) accepted: AtomicU64,
    pub(crate) closed: AtomicU64,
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
}

fn index_of(family: &str) -> usize {
    FAMILIES.iter().position(|name| *name == family).expect("all families are listed")
}

/// Writes the lines of a reply to `stats`.
pub(crate) struct Report<'a> {
    pub(crate) host: &'a dyn Host,
    pub(crate) out: &'a mut Vec<u8>,
}

impl Report<'_> {
    pub(crate) fn field(&mut self, name: &str, value: impl Display) {
        line(self.out, &format!("STAT {name} {value}"));
    }

    /// The node, and the whole keyspace.
    pub(crate) fn general(&mut self, counts: Counts, max_bytes: u64) {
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
        self.field("limit_maxbytes", max_bytes);
        self.field("bytes", fill.bytes);
        self.field("curr_items", counts.keys);
        self.field("evictions", fill.evicted_keys);
        self.field("reclaimed", counts.expired);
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
        let accepted = sum(&|shard| &shard.accepted);
        let resources = self.host.resources();
        self.field("rusage_user", format_args!("{:.6}", resources.user_time.as_secs_f64()));
        self.field("rusage_system", format_args!("{:.6}", resources.system_time.as_secs_f64()));
        self.field("curr_connections", accepted.saturating_sub(sum(&|shard| &shard.closed)));
        self.field("total_connections", accepted);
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
