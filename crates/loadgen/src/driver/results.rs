//! Builds the report of a run from its options and measurements.

use std::num::NonZeroU64;
use std::time::{Duration, Instant, SystemTime};

use kvorum_client::Consistency;

use super::members::Change;
use super::{Rate, RunOptions};
use crate::report::schema::{Config, Counts, Event, OpenLoop, Outage, Repeat, Report, State};
use crate::report::summary;
use crate::stats::generator::Generator;
use crate::stats::outage::Period;
use crate::stats::recorder::Recorder;
use crate::stats::{per_second, rounded, share};
use crate::target::Backend;
use crate::workload::Operation;

impl Config {
    fn new(options: &RunOptions) -> Config {
        let target = &options.target;
        Config {
            endpoints: target.addresses(),
            keyspace: target.keyspace.clone(),
            distribution: options.workload.distribution,
            skew: options.workload.distribution.has_skew().then_some(options.workload.skew.0),
            key_prefix: options.dataset.key_prefix.as_str().to_owned(),
            compressible_percent: options.dataset.compressibility.percent,
            value_sizes: options.dataset.value_size.to_string(),
            connections: options.connections,
            watchers: options.workload.has(Operation::Watch).then_some(options.watchers.get()),
            consumers: options.workload.has(Operation::Queue).then_some(options.consumers.get()),
            read_level: options.target.read_level.map(|level| level.to_string()),
            write_level: target.write_level.map(|level| level.to_string()),
            rate: options.rate.map(Rate::mean),
            ramp: options.rate.filter(|rate| rate.is_ramp()).map(|rate| [rate.from, rate.to]),
            duration_s: options.duration.map(|duration| duration.as_secs_f64()),
            ops: options.ops.map(NonZeroU64::get),
            warm_up_s: options.warm_up.as_secs_f64(),
            timeout_s: target.timeout.as_secs_f64(),
            seed: options.dataset.seed,
            strict: target.consistency == Some(Consistency::Strict),
            sloppy: target.consistency == Some(Consistency::Sloppy),
            retries: matches!(target.backend, Backend::Kvorum | Backend::Cassandra)
                && options.retries,
            retry_indeterminate: target.retry_indeterminate,
            speculate_s: target.speculate.map(|delay| delay.as_secs_f64()),
        }
    }
}

/// Run-level measurements, apart from the latencies of operations.
#[derive(Debug, Clone)]
pub(crate) struct Measured {
    pub(crate) state: State,
    pub(crate) begin: Instant,
    /// `begin` by the wall clock.
    pub(crate) date: SystemTime,
    /// The length of the run.
    pub(crate) time: Duration,
    /// CPU time of this process during the run.
    pub(crate) cpu: Duration,
    pub(crate) stragglers: u64,
    pub(crate) outage: Period,
    /// Open loop only: the operations that were due and had not started at the end, and those of
    /// them that never did.
    pub(crate) backlog: u64,
    pub(crate) not_begun: u64,
    pub(crate) changes: Vec<Change>,
    /// The runs before this one.
    pub(crate) repeats: Vec<Repeat>,
}

impl Report {
    pub(crate) fn new(options: &RunOptions, recorder: &Recorder, measured: &Measured) -> Report {
        let (ops, errors) = (recorder.ops(), recorder.errors());
        let Measured { time, cpu, stragglers, backlog, not_begun, .. } = *measured;
        let since_start =
            |at: Instant| rounded(at.saturating_duration_since(measured.begin).as_secs_f64(), 3);
        let open_loop = options.rate.map(Rate::mean).map(|rate| {
            // Round down: in a short or slow run, a fraction of an operation exceeds the 1%.
            let required = (0.99 * rate as f64 * time.as_secs_f64()) as u64;
            let kept_up = ops >= required.max(1) && backlog <= ops / 100;
            OpenLoop { rate, not_begun, kept_up }
        });
        let percentiles = |latencies: &crate::stats::latencies::Latencies| {
            (latencies.count() > 0).then(|| latencies.percentiles())
        };
        let event = |change: &Change| Event {
            at: since_start(change.at),
            node: change.node.clone(),
            state: change.state.clone(),
        };
        let all = recorder.all();
        let mut report = Report {
            target: options.target.backend.name(),
            version: kvorum_client::RELEASE,
            state: measured.state,
            date: humantime::format_rfc3339_seconds(measured.date).to_string(),
            workload: options.workload.name.clone(),
            clients: options.clients.get(),
            value_size: options.dataset.value_size.longest,
            records: options.dataset.records,
            ops,
            errors,
            error_share: rounded(share(errors, ops + errors), 6),
            error_messages: recorder.shown.clone(),
            counts: recorder
                .kinds()
                .map(|(kind, latencies)| {
                    (kind.name(), Counts { ops: latencies.count(), errors: latencies.failed() })
                })
                .collect(),
            error_us: percentiles(&recorder.failures),
            refusals: recorder.refusals.count(),
            refusal_us: percentiles(&recorder.refusals),
            misses: recorder.misses,
            conflicts: recorder.conflicts,
            other_length: recorder.anomalies.other_length,
            unchecked: recorder.anomalies.unchecked,
            seconds: rounded(time.as_secs_f64(), 6),
            throughput: rounded(per_second(ops - stragglers, time), 1),
            stragglers,
            longest_without_success: Outage {
                from: since_start(measured.outage.from),
                seconds: rounded(measured.outage.length.as_secs_f64(), 3),
            },
            latency_us: recorder
                .kinds()
                .map(|(kind, latencies)| (kind.name(), latencies.percentiles()))
                .chain(percentiles(&recorder.deliveries).map(|times| ("delivery", times)))
                .collect(),
            overall_latency_us: all.percentiles(),
            percentile_curve: all.curve(),
            client_cpu_us_per_op: rounded(
                cpu.as_secs_f64() * 1e6 / (ops + errors).max(1) as f64,
                2,
            ),
            generator: Generator::new(cpu, time, &recorder.lateness, &recorder.durations()),
            open_loop,
            events: measured.changes.iter().map(event).collect(),
            repeats: measured.repeats.clone(),
            notes: Vec::new(),
            config: Config::new(options),
        };
        report.notes = summary::notes(&report);
        report
    }
}

#[cfg(test)]
mod tests;
