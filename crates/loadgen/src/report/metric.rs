//! The metrics of a run: their names, values and formatting.

use crate::report::format::{grouped, latency, percent};
use crate::report::saved::SavedReport;
use crate::stats::latencies::Percentiles;
use crate::stats::share;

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

    pub(crate) fn named(name: &str) -> Option<Metric> {
        Metric::ALL.into_iter().find(|metric| metric.name() == name)
    }

    pub(crate) fn of(self, run: &SavedReport) -> f64 {
        match self {
            Metric::Throughput => run.throughput,
            Metric::Errors => share(run.errors, run.ops.saturating_add(run.errors)),
            Metric::Outage => run.longest_without_success.seconds * 1e6,
            _ => self.of_latencies(&run.latency()).expect("the other metrics are latencies"),
        }
    }

    /// The value for one kind of operation; `None` if the run did not measure it.
    pub(crate) fn of_kind(self, run: &SavedReport, kind: &str) -> Option<f64> {
        let counts = run.counts.get(kind);
        match self {
            Metric::Throughput => counts.map(|counts| run.throughput * share(counts.ops, run.ops)),
            Metric::Errors => {
                counts.map(|counts| share(counts.errors, counts.ops.saturating_add(counts.errors)))
            }
            _ => self.of_latencies(run.latency_us.get(kind)?),
        }
    }

    pub(crate) fn is_latency(self) -> bool {
        !matches!(self, Metric::Throughput | Metric::Errors | Metric::Outage)
    }

    fn of_latencies(self, latencies: &Percentiles) -> Option<f64> {
        match self {
            Metric::Throughput | Metric::Errors | Metric::Outage => None,
            Metric::Mean => Some(latencies.mean),
            Metric::P50 => Some(latencies.p50),
            Metric::P95 => Some(latencies.p95),
            Metric::P99 => Some(latencies.p99),
            Metric::P999 => Some(latencies.p999),
            Metric::Max => Some(latencies.max),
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
