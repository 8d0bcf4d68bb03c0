//! What the cluster reports to an operator. The fields are those of `monitor.proto`, which
//! describes them. Rates are per second, and what is not known is `None`.

use bytes::Bytes;
use serde::Serialize;

/// What the members have reported on one topic.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Gathered<T> {
    pub(crate) answered_by: String,
    pub(crate) members: Vec<Respondent>,
    pub(crate) content: T,
}

impl<T> Gathered<T> {
    pub(crate) fn map<U>(self, merge: impl FnOnce(T) -> U) -> Gathered<U> {
        Gathered {
            answered_by: self.answered_by,
            members: self.members,
            content: merge(self.content),
        }
    }
}

/// A member that was asked.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Respondent {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) dc: String,
    pub(crate) rack: String,
    pub(crate) state: String,
    pub(crate) answer: Answer,
    /// Why the member did not answer.
    pub(crate) error: Option<String>,
    /// As of the member's last answer to this node.
    pub(crate) version: Option<String>,
    /// `host:port`, as of the member's last answer to this node.
    pub(crate) http: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(into = "&'static str")]
pub(crate) enum Answer {
    Answered,
    Missing,
    OlderVersion,
    /// The member's answer would make the response too large.
    Omitted,
}

impl From<Answer> for &'static str {
    fn from(answer: Answer) -> Self {
        match answer {
            Answer::Answered => "answered",
            Answer::Missing => "no_answer",
            Answer::OlderVersion => "older_version",
            Answer::Omitted => "omitted",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Stats {
    pub(crate) answered_by: String,
    pub(crate) at_ms: u64,
    pub(crate) members: Vec<MemberStats>,
    pub(crate) total: Option<RequestTraffic>,
    pub(crate) keyspaces: Vec<KeyspaceStats>,
    pub(crate) step_seconds: u32,
    /// The oldest first.
    pub(crate) history: Vec<HistoryPoint>,
    /// The oldest first.
    pub(crate) events: Vec<ClusterEvent>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct MemberStats {
    pub(crate) member: Respondent,
    pub(crate) gauges: Option<NodeGauges>,
    pub(crate) traffic: Option<RequestTraffic>,
    pub(crate) activity: Option<NodeActivity>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct RequestTraffic {
    pub(crate) reads: f64,
    pub(crate) writes: f64,
    pub(crate) errors: f64,
    pub(crate) bytes_in: f64,
    pub(crate) bytes_out: f64,
    pub(crate) latency: Option<LatencyQuantiles>,
    pub(crate) read_latency: Option<LatencyQuantiles>,
    pub(crate) write_latency: Option<LatencyQuantiles>,
    pub(crate) requests: Vec<RequestRate>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct LatencyQuantiles {
    pub(crate) p50_us: u64,
    pub(crate) p99_us: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct RequestRate {
    pub(crate) operation: String,
    pub(crate) outcome: String,
    pub(crate) per_second: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct NodeActivity {
    pub(crate) cpu_cores: Option<f64>,
    pub(crate) repair_keys: f64,
    pub(crate) repair_bytes: f64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct NodeGauges {
    pub(crate) uptime_seconds: u64,
    pub(crate) connections: u64,
    pub(crate) cores: u32,
    pub(crate) memory_bytes: Option<u64>,
    pub(crate) memory_budget_bytes: u64,
    pub(crate) store_bytes: u64,
    pub(crate) disk_used_bytes: Option<u64>,
    pub(crate) disk_bytes: Option<u64>,
    pub(crate) hints: u64,
    pub(crate) hint_bytes: u64,
    pub(crate) repair_waiting: u64,
    pub(crate) leads: Option<u32>,
    /// Partition numbers.
    pub(crate) streaming: Vec<u32>,
    pub(crate) out_of_sync: Vec<u32>,
    pub(crate) repairing: Vec<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct KeyspaceStats {
    pub(crate) name: String,
    pub(crate) reads: f64,
    pub(crate) writes: f64,
    pub(crate) errors: f64,
    pub(crate) bytes: Option<u64>,
    pub(crate) cache: Option<CacheStats>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct CacheStats {
    pub(crate) max_bytes: u64,
    pub(crate) used_bytes: u64,
    pub(crate) hits: u64,
    pub(crate) misses: u64,
    pub(crate) evictions: u64,
}

impl CacheStats {
    /// Adds the part of another shard or member.
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            max_bytes: self.max_bytes.max(other.max_bytes),
            used_bytes: self.used_bytes.saturating_add(other.used_bytes),
            hits: self.hits.saturating_add(other.hits),
            misses: self.misses.saturating_add(other.misses),
            evictions: self.evictions.saturating_add(other.evictions),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct HistoryPoint {
    pub(crate) age_seconds: u32,
    pub(crate) members: u32,
    pub(crate) traffic: RequestTraffic,
    pub(crate) activity: NodeActivity,
    pub(crate) hints: u64,
    pub(crate) streaming: u64,
    pub(crate) out_of_sync: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct ClusterEvent {
    pub(crate) at_ms: u64,
    pub(crate) kind: String,
    /// A member or a keyspace.
    pub(crate) subject: Option<String>,
    pub(crate) message: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct HotKeys {
    pub(crate) answered_by: String,
    pub(crate) members: Vec<Respondent>,
    pub(crate) window_seconds: u32,
    pub(crate) keys: Vec<HotKey>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct HotKey {
    pub(crate) keyspace: String,
    /// `None` unless the client may read the keyspace. Each front end chooses its own encoding.
    #[serde(skip)]
    pub(crate) key: Option<Bytes>,
    pub(crate) truncated: bool,
    /// `read` or `write`.
    pub(crate) access: &'static str,
    pub(crate) per_second: f64,
    pub(crate) error_per_second: f64,
    pub(crate) share: f64,
    pub(crate) bytes_per_second: f64,
    pub(crate) partition: u32,
    pub(crate) replicas: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Diagnostics {
    pub(crate) answered_by: String,
    pub(crate) members: Vec<(Respondent, Option<NodeDiagnostics>)>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NodeDiagnostics {
    pub(crate) settings: String,
    pub(crate) metrics: String,
    pub(crate) events: Vec<ClusterEvent>,
    pub(crate) members: Vec<SeenMember>,
    pub(crate) epoch: u64,
    pub(crate) warnings: Vec<String>,
}

impl NodeDiagnostics {
    /// The size in a response, rather too high than too low.
    pub(crate) fn approximate_bytes(&self) -> usize {
        const OTHER_FIELDS: usize = 64;
        let events = self.events.iter().map(|event| 2 * event.message.len());
        let members = self.members.iter().map(|member| member.name.len() + member.peer.len());
        let items = events.chain(members).chain(self.warnings.iter().map(String::len));
        let items: usize = items.map(|bytes| bytes + OTHER_FIELDS).sum();
        self.settings.len() + self.metrics.len() + items
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SeenMember {
    pub(crate) name: String,
    pub(crate) id: String,
    pub(crate) peer: String,
    pub(crate) state: String,
    pub(crate) heartbeat_age_ms: Option<u64>,
}
