//! Owns the figures by which runs are judged: their names, and where a report has them.

use crate::figures::{grouped, latency, percent};
use crate::saved::Saved;

/// One of them. Latencies are in microseconds, errors are a share from 0 to 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Figure {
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

impl Figure {
    pub(crate) const ALL: [Figure; 9] = [
        Figure::Throughput,
        Figure::Errors,
        Figure::Outage,
        Figure::Mean,
        Figure::P50,
        Figure::P95,
        Figure::P99,
        Figure::P999,
        Figure::Max,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Figure::Throughput => "throughput",
            Figure::Errors => "errors",
            Figure::Outage => "outage",
            Figure::Mean => "mean",
            Figure::P50 => "p50",
            Figure::P95 => "p95",
            Figure::P99 => "p99",
            Figure::P999 => "p99.9",
            Figure::Max => "max",
        }
    }

    pub(crate) fn of(self, run: &Saved) -> f64 {
        let latency = run.latency();
        match self {
            Figure::Throughput => run.throughput,
            Figure::Errors => crate::figures::share(run.errors, run.ops.saturating_add(run.errors)),
            Figure::Outage => run.longest_without_success.seconds * 1e6,
            Figure::Mean => latency.mean,
            Figure::P50 => latency.p50,
            Figure::P95 => latency.p95,
            Figure::P99 => latency.p99,
            Figure::P999 => latency.p999,
            Figure::Max => latency.max,
        }
    }

    pub(crate) fn show(self, value: f64) -> String {
        match self {
            Figure::Throughput => format!("{} ops/s", grouped(value.round() as u64)),
            Figure::Errors => percent(value),
            _ => latency(value),
        }
    }
}
