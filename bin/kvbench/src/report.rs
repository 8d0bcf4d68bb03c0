//! Owns what a run measured, as programs read it. The names are a contract.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::args::RunArgs;
use crate::connections::Sharing;
use crate::distribution::Kind;
use crate::figures::{per_second, share};
use crate::generator::Generator;
use crate::latencies::Percentiles;
use crate::members::Change;
use crate::recorder::Recorder;
use crate::schedule::Rate;
use crate::silence::Stretch;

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
    pub(crate) distribution: Kind,
    /// In words: `100 B`, `200 to 2048 B`.
    pub(crate) value_sizes: String,
    /// `per-node`, `own`, or how many.
    pub(crate) connections: Sharing,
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

impl Config {
    fn new(args: &RunArgs, connections: Sharing) -> Config {
        let target = &args.target;
        Config {
            endpoints: target.cluster.endpoints.clone(),
            keyspace: target.cluster.keyspace.clone(),
            distribution: args.distribution(),
            value_sizes: args.value_size().map_or_else(String::new, |sizes| sizes.to_string()),
            connections,
            read_level: args.read.map(|level| level.to_string()),
            write_level: target.cluster.write.map(|level| level.to_string()),
            rate: args.rate.map(Rate::mean),
            ramp: args.rate.filter(|rate| rate.changes()).map(|rate| [rate.from, rate.to]),
            duration_s: args.duration.map(|duration| duration.as_secs_f64()),
            ops: args.ops.map(NonZeroU64::get),
            warm_up_s: args.warm_up.as_secs_f64(),
            timeout_s: target.cluster.timeout.as_secs_f64(),
            seed: target.seed,
            strict: target.strict,
            retries: target.kind == crate::store::Kind::Kvorum && !args.no_retries,
            retry_indeterminate: target.cluster.retry,
        }
    }
}

/// What was measured beside the operations themselves.
#[derive(Debug, Clone)]
pub(crate) struct Measured {
    pub(crate) state: State,
    pub(crate) begin: Instant,
    /// The length of the run.
    pub(crate) time: Duration,
    /// Processor time of this program in that time.
    pub(crate) cpu: Duration,
    pub(crate) stragglers: u64,
    pub(crate) silence: Stretch,
    /// Of an open loop.
    pub(crate) not_begun: u64,
    pub(crate) changes: Vec<Change>,
    /// The runs before this one.
    pub(crate) repeats: Vec<Repeat>,
}

impl Report {
    pub(crate) fn new(
        args: &RunArgs,
        connections: Sharing,
        recorder: &Recorder,
        measured: &Measured,
    ) -> Report {
        let (ops, errors) = (recorder.ops(), recorder.errors());
        let Measured { time, cpu, stragglers, not_begun, .. } = *measured;
        let since_begin =
            |at: Instant| rounded(at.saturating_duration_since(measured.begin).as_secs_f64(), 3);
        let open_loop = args.rate.map(Rate::mean).map(|rate| {
            let kept_up = per_second(ops, time) >= 0.99 * rate as f64 && not_begun <= ops / 100;
            OpenLoop { rate, not_begun, kept_up }
        });
        let percentiles = |latencies: &crate::latencies::Latencies| {
            (latencies.count() > 0).then(|| latencies.percentiles())
        };
        let event = |change: &Change| Event {
            at: since_begin(change.at),
            node: change.node.clone(),
            state: change.state.clone(),
        };
        Report {
            target: args.target.kind.name(),
            version: env!("CARGO_PKG_VERSION"),
            state: measured.state,
            workload: args.workload.name.clone(),
            clients: args.clients.get(),
            value_size: args.value_size().map_or(0, |sizes| sizes.longest),
            records: args.target.records,
            ops,
            errors,
            error_share: rounded(share(errors, ops + errors), 6),
            error_us: percentiles(&recorder.failures),
            refusals: recorder.refusals.count(),
            refusal_us: percentiles(&recorder.refusals),
            misses: recorder.misses,
            other_length: recorder.oddities.other_length,
            unchecked: recorder.oddities.unchecked,
            seconds: rounded(time.as_secs_f64(), 6),
            throughput: rounded(per_second(ops - stragglers, time), 1),
            stragglers,
            longest_without_success: Silent {
                from: since_begin(measured.silence.from),
                seconds: rounded(measured.silence.length.as_secs_f64(), 3),
            },
            latency_us: recorder
                .kinds()
                .map(|(kind, latencies)| (kind.name(), latencies.percentiles()))
                .collect(),
            overall_latency_us: recorder.all().percentiles(),
            client_cpu_us_per_op: rounded(
                cpu.as_secs_f64() * 1e6 / (ops + errors).max(1) as f64,
                2,
            ),
            generator: Generator::new(cpu, time, &recorder.lateness, &recorder.durations()),
            open_loop,
            events: measured.changes.iter().map(event).collect(),
            repeats: measured.repeats.clone(),
            config: Config::new(args, connections),
        }
    }
}

pub(crate) fn rounded(value: f64, digits: i32) -> f64 {
    let scale = 10f64.powi(digits);
    (value * scale).round() / scale
}

#[cfg(test)]
#[path = "report/tests.rs"]
mod tests;
