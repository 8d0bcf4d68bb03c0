//! Request rates, latencies and resource usage of all members, and their history.

use std::time::Duration;

#[cfg(feature = "serde")]
use crate::json;
use crate::{ClusterEvent, Respondent};

/// Live statistics of a cluster. Missing data is `None`, never 0, and totals cover only the members
/// that answered.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Stats {
    /// The name of the node that responded.
    pub answered_by: String,
    /// When the members were asked, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The members, sorted by name.
    pub members: Vec<MemberStats>,
    /// The sum of the members' traffic.
    pub total: Option<Traffic>,
    /// The keyspaces, sorted by name.
    pub keyspaces: Vec<KeyspaceStats>,
    /// The time that each point of the history covers; zero without a history.
    pub step: Duration,
    /// At most 120 points, the oldest first. Points that no member covers are left out.
    pub history: Vec<HistoryPoint>,
    /// The latest events that the responding node has seen, the oldest first.
    pub events: Vec<ClusterEvent>,
}

/// The statistics of one member.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct MemberStats {
    /// The member, and whether it answered.
    pub member: Respondent,
    /// Its current state.
    pub gauges: Option<NodeGauges>,
    /// Its requests over the last five seconds; also `None` in its first second.
    pub traffic: Option<Traffic>,
    /// Its other work over the same time.
    pub activity: Option<NodeActivity>,
}

/// Client requests, counted by the node to which the client is connected.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Traffic {
    /// Gets and scans per second, with any outcome.
    #[cfg_attr(feature = "serde", serde(rename = "reads_per_second"))]
    pub reads: f64,
    /// All other operations per second, with any outcome.
    #[cfg_attr(feature = "serde", serde(rename = "writes_per_second"))]
    pub writes: f64,
    /// Requests per second that the cluster failed to serve. Excludes the client's own mistakes.
    #[cfg_attr(feature = "serde", serde(rename = "errors_per_second"))]
    pub errors: f64,
    /// Bytes received per second.
    #[cfg_attr(feature = "serde", serde(rename = "bytes_in_per_second"))]
    pub bytes_in: f64,
    /// Bytes sent per second.
    #[cfg_attr(feature = "serde", serde(rename = "bytes_out_per_second"))]
    pub bytes_out: f64,
    /// The latency of all requests; `None` if there were none.
    pub latency: Option<Latency>,
    /// The latency of reads.
    pub read_latency: Option<Latency>,
    /// The latency of writes.
    pub write_latency: Option<Latency>,
    /// The rates by operation and outcome that are not 0. Empty in the history.
    pub requests: Vec<RequestRate>,
}

/// Quantiles of request latency.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Latency {
    /// The median.
    #[cfg_attr(feature = "serde", serde(rename = "p50_us", serialize_with = "json::micros"))]
    pub p50: Duration,
    /// The 99th percentile.
    #[cfg_attr(feature = "serde", serde(rename = "p99_us", serialize_with = "json::micros"))]
    pub p99: Duration,
    /// The slowest request; `None` if the responding node runs an older version.
    #[cfg_attr(
        feature = "serde",
        serde(rename = "max_us", serialize_with = "json::optional_micros")
    )]
    pub max: Option<Duration>,
}

/// The rate of one operation with one outcome, named as in the metric `kvorum_requests_total`.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct RequestRate {
    /// The operation, such as `get`.
    pub operation: String,
    /// The outcome, such as `ok`.
    pub outcome: String,
    /// Requests per second.
    pub per_second: f64,
}

/// Work other than client requests.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct NodeActivity {
    /// CPU time per second: 1 is one busy core. `None` if the system does not report it.
    pub cpu_cores: Option<f64>,
    /// Keys that anti-entropy repair fetches per second.
    #[cfg_attr(feature = "serde", serde(rename = "repair_keys_per_second"))]
    pub repair_keys: f64,
    /// Bytes that anti-entropy repair reads and fetches per second.
    #[cfg_attr(feature = "serde", serde(rename = "repair_bytes_per_second"))]
    pub repair_bytes: f64,
}

/// The current state of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct NodeGauges {
    /// The time since the process started.
    #[cfg_attr(feature = "serde", serde(rename = "uptime_ms", serialize_with = "json::millis"))]
    pub uptime: Duration,
    /// Open client connections, of all protocols.
    pub connections: u64,
    /// The number of cores that the process may use.
    pub cores: u32,
    /// Resident memory; `None` if the system does not report it.
    pub memory_bytes: Option<u64>,
    /// The `--memory` budget.
    pub memory_budget_bytes: u64,
    /// The size of the stored data.
    pub store_bytes: u64,
    /// The used space of the store's disk; `None` if the store uses no disk.
    pub disk_used_bytes: Option<u64>,
    /// The size of that disk.
    pub disk_bytes: Option<u64>,
    /// The number of hints that the node stores for others.
    pub hints: u64,
    /// The size of those hints.
    pub hint_bytes: u64,
    /// The partitions of which the node is the first replica. Older nodes do not report it.
    pub leads: Option<u32>,
    /// Anti-entropy comparisons that are due, one per partition and peer.
    pub repair_waiting: u64,
    /// The partitions that the node has yet to stream from other replicas.
    pub streaming: Vec<u32>,
    /// The partitions in which the node is not known to have all data of the other replicas.
    pub out_of_sync: Vec<u32>,
    /// Those of `out_of_sync` that anti-entropy repair is working on.
    pub repairing: Vec<u32>,
}

/// The statistics of one keyspace, summed over the members.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct KeyspaceStats {
    /// The keyspace's name.
    pub name: String,
    /// As [`Traffic::reads`].
    #[cfg_attr(feature = "serde", serde(rename = "reads_per_second"))]
    pub reads: f64,
    /// As [`Traffic::writes`].
    #[cfg_attr(feature = "serde", serde(rename = "writes_per_second"))]
    pub writes: f64,
    /// As [`Traffic::errors`].
    #[cfg_attr(feature = "serde", serde(rename = "errors_per_second"))]
    pub errors: f64,
    /// The estimated size of all replicas; `None` if no member's engine reports it.
    pub bytes: Option<u64>,
    /// `None` without a size limit.
    pub cache: Option<CacheStats>,
}

/// The statistics of a keyspace with a size limit. Each member counts from its start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct CacheStats {
    /// The limit.
    pub max_bytes: u64,
    /// What counts towards it: one copy of the data.
    pub used_bytes: u64,
    /// The lookups that have found their key.
    pub hits: u64,
    /// Those that have not.
    pub misses: u64,
    /// The keys that were deleted to make room.
    pub evictions: u64,
}

/// The cluster's totals during one [step](Stats::step).
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct HistoryPoint {
    /// How long before [`Stats::at_ms`] the step ended.
    #[cfg_attr(feature = "serde", serde(rename = "age_ms", serialize_with = "json::millis"))]
    pub age: Duration,
    /// The number of members that the point covers. A member's history starts with its process.
    #[cfg_attr(feature = "serde", serde(rename = "nodes"))]
    pub members: u32,
    /// Their requests.
    pub traffic: Option<Traffic>,
    /// Their other work.
    pub activity: Option<NodeActivity>,
    /// The highest number of stored hints.
    pub hints: u64,
    /// The highest number of partitions yet to be streamed.
    pub streaming: u64,
    /// The highest number of partitions out of sync.
    pub out_of_sync: u64,
}
