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
    pub(crate) workload: String,
    pub(crate) clients: usize,
    /// The longest, if they differ.
    pub(crate) value_size: usize,
    pub(crate) records: u64,
    /// Operations that succeeded, begun after the warm-up.
    pub(crate) ops: u64,
    /// Operations that failed.
    pub(crate) errors: u64,
    /// Their share of all operations, from 0 to 1.
    pub(crate) error_share: f64,
    /// How long it took until operations failed, in microseconds; only if any did.
    pub(crate) error_us: Option<Percentiles>,
    /// Those of them that were refused for overload.
    pub(crate) refusals: u64,
    /// How long it took until operations were refused for overload, in microseconds from when they
    /// really began; only if any were.
    pub(crate) refusal_us: Option<Percentiles>,
    /// Reads that found nothing; they count as operations.
    pub(crate) misses: u64,
    /// Values of another length than `value_size`; they count as operations.
    pub(crate) other_length: u64,
    /// Values without a checksum, whose content could not be checked; they count as operations.
    pub(crate) unchecked: u64,
    /// The length of the run: from the end of the warm-up until no more operations began or, of a
    /// run with a number of operations, until the last one ended.
    pub(crate) seconds: f64,
    /// Operations per second that succeeded within the run's length.
    pub(crate) throughput: f64,
    /// Operations that succeeded after the end of the run.
    pub(crate) stragglers: u64,
    /// The longest time in which no operation succeeded.
    pub(crate) longest_without_success: Silent,
    /// By kind of operation; only kinds that occurred. What failed is slower than all others.
    pub(crate) latency_us: BTreeMap<&'static str, Percentiles>,
    /// Of all kinds together.
    pub(crate) overall_latency_us: Percentiles,
    /// Processor time of this program for each operation, failed ones included.
    pub(crate) client_cpu_us_per_op: f64,
    pub(crate) generator: Generator,
    /// Present in an open loop.
    pub(crate) open_loop: Option<OpenLoop>,
    /// What became of nodes.
    pub(crate) events: Vec<Event>,
    /// All runs that were made in the same way, this one included; empty if there is only one.
    pub(crate) repeats: Vec<Repeat>,
    pub(crate) config: Config,
}

/// What is compared of one run among several.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Repeat {
    pub(crate) ops: u64,
    pub(crate) errors: u64,
    pub(crate) seconds: f64,
    pub(crate) throughput: f64,
    pub(crate) longest_without_success: Silent,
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

/// How far the run has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    /// Or killed.
    Running,
    /// Ended by a signal before its time.
    Interrupted,
    Done,
}

/// A part of the run, in seconds since the end of the warm-up.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Silent {
    pub(crate) from: f64,
    pub(crate) seconds: f64,
}

/// A node came or went.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Event {
    /// In seconds since the end of the warm-up; 0 if it was before that.
    pub(crate) at: f64,
    pub(crate) node: String,
    pub(crate) state: String,
}

/// How an open loop went.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub(crate) struct OpenLoop {
    /// Operations per second asked for.
    pub(crate) rate: u64,
    /// Operations that were due before the end and never begun, because all clients were waiting.
    pub(crate) not_begun: u64,
    /// Whether nearly everything that was asked for succeeded.
    pub(crate) kept_up: bool,
}

/// A second, or what was left of one.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Interval {
    /// When it ended, since the end of the warm-up.
    pub(crate) at: f64,
    pub(crate) throughput: f64,
    pub(crate) errors: u64,
    /// Of all operations that ended in it, in microseconds; 0 if none did.
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    pub(crate) max: f64,
    /// How late this program itself was at most, in microseconds.
    pub(crate) late_max: f64,
}

/// How the run was asked for.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Config {
    pub(crate) endpoints: Vec<String>,
    pub(crate) keyspace: String,
    pub(crate) distribution: Distribution,
    /// In words: `100 B`, `200 to 2048 B`.
    pub(crate) value_sizes: String,
    /// `per-node`, `own`, or how many.
    pub(crate) connections: Connections,
    pub(crate) read_level: Option<String>,
    pub(crate) write_level: Option<String>,
    /// The mean, if it changed.
    pub(crate) rate: Option<u64>,
    /// From where to where the rate changed, if it did.
    pub(crate) ramp: Option<[u64; 2]>,
    pub(crate) duration_s: Option<f64>,
    pub(crate) ops: Option<u64>,
    pub(crate) warm_up_s: f64,
    pub(crate) timeout_s: f64,
    pub(crate) seed: u64,
    pub(crate) strict: bool,
    /// Whether failed requests were retried. Only Kvorum's client does that.
    pub(crate) retries: bool,
    /// Whether writes with an unknown outcome were retried too.
    pub(crate) retry_indeterminate: bool,
}
