//! The rows of the table: what each divides by what, and its target.

use anyhow::{Result, ensure};

use super::valkey::{HSET, LPOP, ZADD, ZRANK};

/// The size of the values that every store is loaded with.
pub(super) const VALUE_SIZE: u16 = 100;
pub(super) const FEW: u64 = 1000;
pub(super) const MANY: u64 = 1_000_000;

/// A set of three servers with its records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Store {
    Kvorum,
    /// Large values get their own servers, so that they do not change the data of other rows.
    KvorumForLargeValues,
    /// At `--memory 64MiB`.
    WithinMemory,
    /// At `--memory 64MiB`, with `--large-records`.
    BeyondMemory,
    /// Kvorum, through the Redis port of one node.
    RedisPort,
    /// The same with placement `single`.
    RedisSingle,
    /// The same with collections of [`FEW`] and of [`MANY`] elements.
    Collections,
    /// Kvorum with a strong keyspace beside the default one.
    Strong,
    /// Kvorum with two strong keyspaces, whose placements are `key` and `single`.
    Journal,
    Valkey,
    ValkeyForLargeValues,
    ValkeyForSingle,
    Etcd,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operation {
    Put,
    Get,
    Increment,
    StrongPut,
    StrongGet,
    CompareAndSet,
    /// Increments of a single key.
    HotIncrement,
    /// Strong puts with placement `single`.
    SinglePut,
    Transact,
    /// Puts that 100 watchers receive.
    Watch,
    /// An `LPUSH` and its `BRPOP`.
    Queue,
    /// Deliveries to 100 subscribers.
    Publish,
    BullMq,
    /// A command of `valkey-benchmark` on a collection with this many elements.
    Collection(&'static str, u64),
}

/// How requests are kept in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Clients {
    /// One request at a time.
    One,
    /// 64 connections, with one request each.
    Own,
    /// 64 requests on one connection to each server.
    Shared,
    /// 256 requests: for kvbench on one connection to each node, and for valkey-benchmark on 16
    /// connections with pipelines of 16.
    Pipelined,
}

/// One load on one store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Job {
    pub(super) store: Store,
    pub(super) operation: Operation,
    pub(super) clients: Clients,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Row {
    pub(super) group: &'static str,
    pub(super) name: &'static str,
    pub(super) label: &'static str,
    pub(super) subject: Job,
    pub(super) reference: Job,
    /// The minimum ratio of the subject's throughput to the reference's. For watches, it is that of
    /// the reference's p99 to the subject's.
    pub(super) target: f64,
}

impl Store {
    pub(super) fn is_valkey(self) -> bool {
        matches!(self, Store::Valkey | Store::ValkeyForLargeValues | Store::ValkeyForSingle)
    }

    pub(super) fn is_kvorum(self) -> bool {
        !self.is_valkey() && self != Store::Etcd
    }

    /// The size of the values that are written during measurements.
    pub(super) fn value_size(self) -> u16 {
        match self {
            Store::KvorumForLargeValues | Store::ValkeyForLargeValues => 9000,
            _ => VALUE_SIZE,
        }
    }
}

impl Row {
    /// Whether latency at half of the peak rate is measured too.
    pub(super) fn has_latency(&self) -> bool {
        self.subject.store == Store::Kvorum && self.subject.clients == Clients::Own
    }

    pub(super) fn jobs(&self) -> [Job; 2] {
        [self.subject, self.reference]
    }
}

/// All rows, in the order of the table.
#[rustfmt::skip]
pub(super) fn all() -> Vec<Row> {
    use {Clients::*, Operation::*, Store::*};

    let row = |group, name, label, target, clients, [subject, reference]: [(_, _); 2]| {
        let job = |(store, operation)| Job { store, operation, clients };
        Row { group, name, label, subject: job(subject), reference: job(reference), target }
    };
    let sizes = |command| [MANY, FEW].map(|size| (Collections, Collection(command, size)));
    vec![
        row("valkey", "put-256", "put, 256 in flight / Valkey", 1.5,
            Pipelined, [(Kvorum, Put), (Valkey, Put)]),
        row("valkey", "put-9k", "put of 9 kB, 64 connections / Valkey", 1.2,
            Own, [(KvorumForLargeValues, Put), (ValkeyForLargeValues, Put)]),
        row("valkey", "put", "put, 64 connections / Valkey", 1.7,
            Own, [(Kvorum, Put), (Valkey, Put)]),
        row("valkey", "put-1", "put, one client / Valkey", 1.3,
            One, [(Kvorum, Put), (Valkey, Put)]),
        row("valkey", "get", "quorum get, 64 connections / Valkey's single copy", 0.9,
            Own, [(Kvorum, Get), (Valkey, Get)]),
        row("valkey", "get-256", "quorum get, 256 in flight / Valkey's single copy", 0.5, Pipelined,
            [(Kvorum, Get), (Valkey, Get)]),
        row("memory", "memory-get", "get, beyond memory / within memory", 0.65,
            Shared, [(BeyondMemory, Get), (WithinMemory, Get)]),
        row("memory", "memory-put", "put, beyond memory / within memory", 0.8,
            Shared, [(BeyondMemory, Put), (WithinMemory, Put)]),
        row("redis", "redis-set", "SET, 64 connections / Valkey", 1.2,
            Own, [(RedisPort, Put), (Valkey, Put)]),
        row("redis", "redis-incr", "INCR, 64 connections / Valkey", 1.0,
            Own, [(RedisPort, Increment), (Valkey, Increment)]),
        row("redis", "redis-set-16", "SET, 16 pipelines of 16 / Valkey", 1.0,
            Pipelined, [(RedisPort, Put), (Valkey, Put)]),
        row("redis", "redis-incr-16", "INCR, 16 pipelines of 16 / Valkey", 1.0,
            Pipelined, [(RedisPort, Increment), (Valkey, Increment)]),
        row("redis", "redis-get", "GET, 64 connections / Valkey's single copy", 0.8,
            Own, [(RedisPort, Get), (Valkey, Get)]),
        row("single", "single-get", "single: GET, 64 connections / Valkey's single copy", 0.7, Own,
            [(RedisSingle, Get), (ValkeyForSingle, Get)]),
        row("single", "single-incr", "single: INCR of one key / Valkey", 1.3,
            Own, [(RedisSingle, HotIncrement), (ValkeyForSingle, HotIncrement)]),
        row("single", "single-queue", "single: LPUSH with BRPOP / Valkey", 1.0,
            Own, [(RedisSingle, Queue), (ValkeyForSingle, Queue)]),
        row("single", "single-set", "single: SET, 64 connections / Valkey", 1.2,
            Own, [(RedisSingle, Put), (ValkeyForSingle, Put)]),
        row("single", "single-set-16", "single: SET, 16 pipelines of 16 / Valkey", 1.0,
            Pipelined, [(RedisSingle, Put), (ValkeyForSingle, Put)]),
        row("single", "single-publish", "single: messages to 100 subscribers / Valkey", 0.7,
            Own, [(RedisSingle, Publish), (ValkeyForSingle, Publish)]),
        row("single", "bullmq", "single: BullMQ jobs / Valkey without WAIT", 0.7,
            Own, [(RedisSingle, BullMq), (ValkeyForSingle, BullMq)]),
        row("trees", "zadd", "ZADD, 1,000,000 elements / 1,000", 0.5, Own, sizes(ZADD)),
        row("trees", "zrank", "ZRANK, 1,000,000 elements / 1,000", 0.5, Own, sizes(ZRANK)),
        row("trees", "hset", "HSET, 1,000,000 elements / 1,000", 0.5, Own, sizes(HSET)),
        row("trees", "lpop", "LPOP with RPUSH, 1,000,000 elements / 1,000", 0.5, Own, sizes(LPOP)),
        row("strong", "strong-get", "strong get / quorum get", 0.9,
            Shared, [(Strong, StrongGet), (Strong, Get)]),
        row("strong", "strong-put", "strong put / quorum put", 0.8,
            Shared, [(Strong, StrongPut), (Strong, Put)]),
        row("strong", "cas", "compare-and-set / quorum put", 0.8,
            Shared, [(Strong, CompareAndSet), (Strong, Put)]),
        row("strong", "cas-etcd", "compare-and-set / etcd's transaction", 2.0,
            Shared, [(Strong, CompareAndSet), (Etcd, CompareAndSet)]),
        row("strong", "hot-incr", "increments of one key / quorum put", 1.0,
            Shared, [(Strong, HotIncrement), (Strong, Put)]),
        row("journal", "txn-etcd", "two-key transaction / etcd's", 6.0,
            Shared, [(Journal, Transact), (Etcd, Transact)]),
        row("journal", "single-put", "strong put, placement single / key", 1.0,
            Shared, [(Journal, SinglePut), (Journal, StrongPut)]),
        row("journal", "watch-etcd", "p99 to 100 watchers, etcd's / Kvorum's", 1.0,
            Shared, [(Journal, Watch), (Etcd, Watch)]),
    ]
}

/// The rows that `wanted` names (all, if it is empty), without those that `skipped` names.
pub(super) fn select(wanted: &[String], skipped: &[String]) -> Result<Vec<Row>> {
    let is_named = |row: &Row, name: &String| name == row.name || name == row.group;
    let mut rows = all();
    for name in wanted.iter().chain(skipped) {
        let is_known = rows.iter().any(|row| is_named(row, name));
        ensure!(is_known, "there is no row or group {name}; choose from:\n{}", names());
    }
    let is_in = |row: &Row, names: &[String]| names.iter().any(|name| is_named(row, name));
    rows.retain(|row| (wanted.is_empty() || is_in(row, wanted)) && !is_in(row, skipped));
    ensure!(!rows.is_empty(), "--skip leaves no row to measure");
    Ok(rows)
}

/// One line for each group, with the names of its rows.
pub(super) fn names() -> String {
    let line = |rows: &[Row]| {
        let names: Vec<&str> = rows.iter().map(|row| row.name).collect();
        format!("  {:8}{}", rows[0].group, names.join(" "))
    };
    all().chunk_by(|one, next| one.group == next.group).map(line).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn selected(wanted: &str, skipped: &str) -> Result<Vec<Row>> {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        select(&words(wanted), &words(skipped))
    }

    #[test]
    fn rows_are_selected_by_name_or_group() {
        let names = |rows: Vec<Row>| rows.iter().map(|row| row.name).collect::<Vec<_>>();
        assert_eq!(selected("", "").unwrap().len(), 32);
        assert_eq!(names(selected("memory put", "memory-get").unwrap()), ["put", "memory-put"]);
        assert_eq!(selected("", "valkey redis single trees journal cas-etcd").unwrap().len(), 6);
        assert!(selected("", "puts").unwrap_err().to_string().contains("no row or group puts"));
        assert!(selected("put", "valkey").is_err());
    }
}
