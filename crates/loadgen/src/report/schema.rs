//! The JSON report of a run. Field names are a public contract.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::stats::generator::Generator;
use crate::stats::latencies::Percentiles;
use crate::target::Connections;
use crate::workload::Distribution;

/// One run, without its intervals.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Report {
    pub(crate) target: &'static str,
    pub(crate) version: &'static str,
    pub(crate) state: State,
    /// When the measurement began, in RFC 3339.
    pub(crate) date: String,
    pub(crate) workload: String,
    pub(crate) clients: usize,
    /// The maximum, if value sizes vary.
    pub(crate) value_size: usize,
    pub(crate) records: u64,
    /// Successful operations that started after the warm-up.
    pub(crate) ops: u64,
    /// Operations that failed.
    pub(crate) errors: u64,
    /// Failed operations as a fraction of all operations, from 0 to 1.
    pub(crate) error_share: f64,
    /// The first few distinct errors.
    pub(crate) error_messages: Vec<String>,
    /// `ops` and `errors` for each kind of operation that occurred.
    pub(crate) counts: BTreeMap<&'static str, Counts>,
    /// The time to failure, in microseconds; `None` if no operation failed.
    pub(crate) error_us: Option<Percentiles>,
    /// Failed operations that were rejected because of overload.
    pub(crate) refusals: u64,
    /// The time from the actual start to an overload rejection, in microseconds; `None` if there
    /// were none.
    pub(crate) refusal_us: Option<Percentiles>,
    /// Reads that found no value. They count as successful.
    pub(crate) misses: u64,
    /// Compare-and-sets that found another version, and wrote nothing. They count as successful.
    pub(crate) conflicts: u64,
    /// Values read that had an unexpected size. They count as successful.
    pub(crate) other_length: u64,
    /// Values read that had no checksum, so their content was not checked. They count as
    /// successful.
    pub(crate) unchecked: u64,
    /// The length of the run: from the end of the warm-up until operations stopped being started
    /// or, with an operation limit, until the last one completed.
    pub(crate) seconds: f64,
    /// Successful operations per second, within the length of the run.
    pub(crate) throughput: f64,
    /// Operations that succeeded after the end of the run.
    pub(crate) stragglers: u64,
    /// The longest time in which no operation succeeded.
    pub(crate) longest_without_success: Outage,
    /// Latency for each kind of operation that occurred. Failures rank as slower than all
    /// successes.
    pub(crate) latency_us: BTreeMap<&'static str, Percentiles>,
    /// Latency over all kinds of operation.
    pub(crate) overall_latency_us: Percentiles,
    /// Pairs of a percentile and its latency, over all kinds of operation.
    pub(crate) percentile_curve: Vec<[f64; 2]>,
    /// The load generator's CPU time per operation, including failed ones.
    pub(crate) client_cpu_us_per_op: f64,
    pub(crate) generator: Generator,
    /// Present in an open loop.
    pub(crate) open_loop: Option<OpenLoop>,
    /// State changes of nodes.
    pub(crate) events: Vec<Event>,
    /// All runs of a `--repeat`, including this one; empty for a single run.
    pub(crate) repeats: Vec<Repeat>,
    /// The caveats that the summary prints.
    pub(crate) notes: Vec<String>,
    pub(crate) config: Config,
}

impl Report {
    /// The operations that started and failed.
    pub(crate) fn failed(&self) -> u64 {
        self.errors.saturating_sub(self.open_loop.map_or(0, |open| open.not_begun))
    }

    /// Whether an open loop has lost more of its rate to failed operations than to a backlog.
    pub(crate) fn is_limited_by_errors(&self) -> bool {
        let not_begun = self.errors - self.failed();
        self.failed() > not_begun && self.failed() > self.ops / 200
    }
}

/// The operations of one kind.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) ops: u64,
    pub(crate) errors: u64,
}

/// The main metrics of one run of a `--repeat`.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Repeat {
    pub(crate) ops: u64,
    pub(crate) errors: u64,
    pub(crate) seconds: f64,
    pub(crate) throughput: f64,
    pub(crate) longest_without_success: Outage,
    pub(crate) overall_latency_us: Percentiles,
}

impl From<&Report> for Repeat {
    fn from(report: &Report) -> Repeat {
        Repeat {
            ops: report.ops,
            errors: report.errors,
            seconds: report.seconds,
            throughput: report.throughput,
            longest_without_success: report.longest_without_success,
            overall_latency_us: report.overall_latency_us,
        }
    }
}

/// The progress of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    /// Still running, or killed.
    Running,
    /// Ended early by a signal.
    Interrupted,
    Done,
}

/// A period without a successful operation, in seconds since the end of the warm-up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Outage {
    pub(crate) from: f64,
    pub(crate) seconds: f64,
}

/// A change in a node's state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Event {
    /// In seconds since the end of the warm-up; 0 if it was before that.
    pub(crate) at: f64,
    pub(crate) node: String,
    pub(crate) state: String,
}

/// The outcome of an open loop.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct OpenLoop {
    /// The target rate, in operations per second.
    pub(crate) rate: u64,
    /// Operations that were due before the end but never started, because all clients were busy.
    /// They also count as errors.
    pub(crate) not_begun: u64,
    /// Whether the achieved rate was within about 1% of the target.
    pub(crate) kept_up: bool,
}

/// One second of the run, or a shorter remainder at the end.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Interval {
    /// The end of the interval, in seconds since the end of the warm-up.
    pub(crate) at: f64,
    pub(crate) throughput: f64,
    /// The operations that an open loop scheduled in the interval, per second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) offered: Option<f64>,
    pub(crate) errors: u64,
    /// Latency of the operations that completed in the interval, in microseconds; 0 if none did.
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    pub(crate) max: f64,
    /// The load generator's maximum scheduling lag, in microseconds.
    pub(crate) late_max: f64,
}

/// The options of the run.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Config {
    /// Without logins.
    pub(crate) endpoints: Vec<String>,
    pub(crate) keyspace: String,
    pub(crate) distribution: Distribution,
    /// The Zipfian constant, if the distribution has one.
    pub(crate) skew: Option<f64>,
    pub(crate) key_prefix: String,
    pub(crate) compressible_percent: u8,
    /// As text, such as `100 B` or `200 to 2048 B`.
    pub(crate) value_sizes: String,
    /// `per-node`, `own`, or a number.
    pub(crate) connections: Connections,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) watchers: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) consumers: Option<usize>,
    pub(crate) read_level: Option<String>,
    pub(crate) write_level: Option<String>,
    /// The target rate; for a ramp, its mean.
    pub(crate) rate: Option<u64>,
    /// The initial and final rate of a ramp.
    pub(crate) ramp: Option<[u64; 2]>,
    pub(crate) duration_s: Option<f64>,
    pub(crate) ops: Option<u64>,
    pub(crate) warm_up_s: f64,
    pub(crate) timeout_s: f64,
    pub(crate) seed: u64,
    pub(crate) strict: bool,
    pub(crate) sloppy: bool,
    /// Whether failed requests were retried. Only Kvorum's client and Cassandra's do that.
    pub(crate) retries: bool,
    /// Whether indeterminate writes were retried too.
    pub(crate) retry_indeterminate: bool,
    /// The delay of speculative executions, if there are any.
    pub(crate) speculate_s: Option<f64>,
}
