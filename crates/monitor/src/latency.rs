//! The latency of requests, what they wait for, and why it is high.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{Latency, Respondent};

/// The latency of a cluster's requests. All but the history covers the last ten seconds. Missing
/// data is `None`, never 0.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Latencies {
    /// The name of the node that responded.
    pub answered_by: String,
    /// When it responded, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The members, sorted by name. Those that did not answer are not covered.
    pub members: Vec<Respondent>,
    /// A sentence that says which of the selected requests are slow, if any.
    pub verdict: String,
    /// Empty unless requests are slow. The most likely cause is first.
    pub causes: Vec<LatencyCause>,
    /// The latency of the selected requests; `None` if there were none.
    pub total: Option<Latency>,
    /// All keyspaces and operations with requests, the highest p99 first.
    pub requests: Vec<RequestLatency>,
    /// The members that have answered.
    pub nodes: Vec<NodeWaits>,
    /// The time that each point of the history covers; zero without a history.
    pub step: Duration,
    /// At most 120 points, the oldest first. Points that no member covers are left out.
    pub history: Vec<LatencyPoint>,
}

/// Something that takes long enough to explain the slowest requests.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct LatencyCause {
    /// `command`, `bulk`, `disk`, `peer`, `turn`, `queue`, `background` or `unknown`; later
    /// versions add more.
    pub kind: String,
    /// The name of the member concerned.
    pub node: Option<String>,
    /// A description, with advice.
    pub message: String,
}

/// The requests of one operation in one keyspace.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct RequestLatency {
    /// The keyspace's name, or `other` for those beyond the limits of the statistics.
    pub keyspace: String,
    /// The operation, such as `get`.
    pub operation: String,
    /// Requests per second.
    pub per_second: f64,
    /// Their latency.
    pub latency: Latency,
}

/// What requests wait for on one member.
#[derive(Debug, Clone, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct NodeWaits {
    /// The member's name.
    pub node: String,
    /// Its waits.
    pub waits: Waits,
    /// The name of the member that [`Waits::peer`] refers to.
    pub slowest_peer: Option<String>,
}

/// What requests wait for. A figure is `None` if there was nothing to measure.
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct Waits {
    /// The p99 of the time until a request or a peer's message is taken up.
    pub queue: Option<Duration>,
    /// The p99 of the time until a write is durable.
    pub sync: Option<Duration>,
    /// The p99 of the time until the slowest peer responds as a replica.
    pub peer: Option<Duration>,
    /// The longest time for which a shard's thread has done one thing.
    pub longest_turn: Option<Duration>,
    /// The longest command that has held a database up.
    pub held_up: Option<Duration>,
    /// The slots per second of each kind of work that is running. A slot is one small request, or
    /// 4 KiB.
    pub background: BTreeMap<String, f64>,
}

/// The cluster during one [step](Latencies::step).
#[derive(Debug, Clone, Default, PartialEq)]
#[non_exhaustive]
pub struct LatencyPoint {
    /// How long before [`Latencies::at_ms`] the step ended.
    pub age: Duration,
    /// The number of members that the point covers.
    pub members: u32,
    /// The latency of the selected requests.
    pub latency: Option<Latency>,
    /// The longest waits among the members, and the sums of their background work.
    pub waits: Waits,
}
