//! The metrics of a run: their names, values and formatting.

use crate::report::format::{grouped, latency, percent};
use crate::report::saved::SavedReport;

/// A metric of a run. Latencies are in microseconds, and errors are a fraction from 0 to 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Metric {
    Throughput,
    Errors,
    Outage,
    Mean,
    P50,
    P95,
    P99,
    P999,
    Max,
}

impl Metric {
    pub(crate) const ALL: [Metric; 9] = [
        Metric::Throughput,
        Metric::Errors,
        Metric::Outage,
        Metric::Mean,
        Metric::P50,
        Metric::P95,
        Metric::P99,
        Metric::P999,
        Metric::Max,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Metric::Throughput => "throughput",
            Metric::Errors => "errors",
            Metric::Outage => "outage",
            Metric::Mean => "mean",
            Metric::P50 => "p50",
            Metric::P95 => "p95",
            Metric::P99 => "p99",
            Metric::P999 => "p99.9",
            Metric::Max => "max",
        }
    }

    pub(crate) fn of(self, run: &SavedReport) -> f64 {
        let latency = run.latency();
        match self {
            Metric::Throughput => run.throughput,
            Metric::Errors => crate::stats::share(run.errors, run.ops.saturating_add(run.errors)),
            Metric::Outage => run.longest_without_success.seconds * 1e6,
            Metric::Mean => latency.mean,
            Metric::P50 => latency.p50,
            Metric::P95 => latency.p95,
            Metric::P99 => latency.p99,
            Metric::P999 => latency.p999,
            Metric::Max => latency.max,
        }
    }

    pub(crate) fn show(self, value: f64) -> String {
        match self {
            Metric::Throughput => format!("{} ops/s", grouped(value.round() as u64)),
            Metric::Errors => percent(value),
            _ => latency(value),
        }
    }
}
