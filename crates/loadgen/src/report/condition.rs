//! Conditions on a run's metrics, such as `p99<10ms`.

use std::str::FromStr;

use crate::Error;
use crate::report::format::percent;
use crate::report::metric::Metric;
use crate::report::saved::SavedReport;
use crate::stats::share;
use crate::workload::Operation;

const SHAPE: &str = "expected a condition such as p99<10ms, errors<0.1% or throughput>5000";
/// The row of a report that times the arrival at a watcher or a consumer.
const DELIVERY: &str = "delivery";

/// Bounds on the metrics of a run, all of which must hold. Parse it from text such as `p99<1.5ms`,
/// `misses<=0%` or `read.p99<10ms,errors<0.1%,throughput>5000`.
#[derive(Debug, Clone, PartialEq)]
pub struct Condition {
    /// The original text.
    text: String,
    bounds: Vec<Bound>,
}

#[derive(Debug, Clone, PartialEq)]
struct Bound {
    subject: Subject,
    is_upper: bool,
    is_inclusive: bool,
    limit: f64,
}

/// What a bound applies to.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Subject {
    Overall(Metric),
    /// A metric of the operations with this name.
    Kind(&'static str, Metric),
    /// The share of successful reads that found nothing.
    Misses,
}

impl Condition {
    pub(crate) fn holds(&self, run: &SavedReport) -> bool {
        self.bounds.iter().all(|bound| bound.holds(run))
    }

    /// Describes the measured values, such as `p99 was 12.3ms`.
    pub(crate) fn measured(&self, run: &SavedReport) -> String {
        let values: Vec<_> = self.bounds.iter().map(|bound| bound.subject.describe(run)).collect();
        values.join(", ")
    }
}

impl FromStr for Condition {
    type Err = Error;

    fn from_str(text: &str) -> Result<Condition, Error> {
        let bounds: Result<Vec<Bound>, String> = text.split(',').map(Bound::parse).collect();
        Ok(Condition { text: text.trim().to_owned(), bounds: bounds.map_err(Error::Invalid)? })
    }
}

impl Bound {
    fn parse(text: &str) -> Result<Bound, String> {
        let (name, rest) = text.split_once(['<', '>']).ok_or(SHAPE)?;
        let subject = Subject::parse(name.trim())?;
        let limit = rest.strip_prefix('=').unwrap_or(rest).trim();
        let limit = match subject {
            Subject::Overall(metric) | Subject::Kind(_, metric) => match metric {
                Metric::Throughput => limit.parse().ok(),
                Metric::Errors => fraction(limit),
                _ => micros(limit),
            },
            Subject::Misses => fraction(limit),
        };
        Ok(Bound {
            subject,
            is_upper: text[name.len()..].starts_with('<'),
            is_inclusive: rest.starts_with('='),
            limit: limit.filter(|limit: &f64| limit.is_finite()).ok_or(SHAPE)?,
        })
    }

    /// A bound on operations that never ran does not hold, so that a gate cannot pass by mistake.
    fn holds(&self, run: &SavedReport) -> bool {
        let Some(value) = self.subject.of(run) else { return false };
        if value == self.limit {
            return self.is_inclusive;
        }
        self.is_upper == (value < self.limit)
    }
}

impl Subject {
    fn parse(name: &str) -> Result<Subject, String> {
        if name == "misses" {
            return Ok(Subject::Misses);
        }
        if let Some(metric) = Metric::named(name) {
            return Ok(Subject::Overall(metric));
        }
        let kinds = Operation::ALL.map(Operation::name);
        if let Some((kind, metric)) = name.split_once('.')
            && let Some(kind) = kinds.into_iter().chain([DELIVERY]).find(|known| *known == kind)
            && let Some(metric) = Metric::named(metric)
            && (metric.is_latency() || kind != DELIVERY && metric != Metric::Outage)
        {
            return Ok(Subject::Kind(kind, metric));
        }
        let names = Metric::ALL.map(Metric::name).join(" ");
        Err(format!(
            "unknown metric `{name}`; expected one of {names} misses, or one for a kind of \
             operation, such as read.p99"
        ))
    }

    fn of(self, run: &SavedReport) -> Option<f64> {
        match self {
            Subject::Overall(metric) => Some(metric.of(run)),
            Subject::Kind(kind, metric) => metric.of_kind(run, kind),
            Subject::Misses => {
                let kinds = Operation::ALL.into_iter().filter(|kind| kind.can_miss());
                let reads = kinds.filter_map(|kind| run.counts.get(kind.name()));
                Some(share(run.misses, reads.map(|counts| counts.ops).sum()))
            }
        }
    }

    fn describe(self, run: &SavedReport) -> String {
        let value = self.of(run);
        let shown =
            |metric: Metric| value.map_or("not measured".into(), |value| metric.show(value));
        match self {
            Subject::Overall(metric) => format!("{} was {}", metric.name(), shown(metric)),
            Subject::Kind(kind, metric) => {
                format!("{kind}.{} was {}", metric.name(), shown(metric))
            }
            Subject::Misses => format!("misses was {}", percent(value.unwrap_or_default())),
        }
    }
}

/// Parses `0.1%` as 0.001.
pub(super) fn fraction(text: &str) -> Option<f64> {
    Some(text.trim().strip_suffix('%')?.trim().parse::<f64>().ok()? / 100.0)
}

/// Parses a latency into microseconds. Unlike other durations, a latency need not be whole
/// milliseconds. Like them, it cannot have the unit `M`, which humantime reads as months.
fn micros(text: &str) -> Option<f64> {
    let duration = humantime::parse_duration(text).ok().filter(|_| !text.contains('M'))?;
    Some(duration.as_nanos() as f64 / 1e3)
}

impl std::fmt::Display for Condition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run() -> SavedReport {
        serde_json::from_value(serde_json::json!({
            "workload": "a", "clients": 1, "value_size": 1, "records": 1,
            "ops": 999, "errors": 1, "seconds": 1.0, "throughput": 999.0, "misses": 90,
            "counts": {"read": {"ops": 900, "errors": 0}, "update": {"ops": 99, "errors": 1}},
            "latency_us": {
                "read": {"p50": 1, "p95": 2, "p99": 500, "p999": 4, "max": 5, "mean": 1},
                "update": {"p50": 9, "p95": 9, "p99": 10_000, "p999": 9, "max": 9, "mean": 9},
            },
        }))
        .unwrap()
    }

    #[test]
    fn conditions_are_evaluated_and_report_the_measured_value() {
        for (condition, holds, measured) in [
            ("p99<20ms", true, "p99 was 10.0ms"),
            ("p99 < 10ms", false, "p99 was 10.0ms"),
            ("p99>700us", true, "p99 was 10.0ms"),
            ("errors<0.2%", true, "errors was 0.1%"),
            ("errors<0.1%", false, "errors was 0.1%"),
            ("throughput>998", true, "throughput was 999 ops/s"),
            ("throughput>1000", false, "throughput was 999 ops/s"),
            ("outage<1s", true, "outage was 0.0us"),
            ("p99<1.5ms", false, "p99 was 10.0ms"),
            ("p99<=10ms", true, "p99 was 10.0ms"),
            ("read.p99<0.6ms", true, "read.p99 was 500us"),
            ("read.p99.9>4.5us", false, "read.p99.9 was 4.0us"),
            ("read.errors<=0%", true, "read.errors was 0%"),
            ("update.errors<0.5%", false, "update.errors was 1.0%"),
            ("update.throughput>98", true, "update.throughput was 99 ops/s"),
            ("scan.p99<1h", false, "scan.p99 was not measured"),
            ("misses<9.5%", false, "misses was 10%"),
            ("p99<1s,misses<11%", true, "p99 was 10.0ms, misses was 10%"),
            ("p99<1s,misses<1%", false, "p99 was 10.0ms, misses was 10%"),
        ] {
            let parsed: Condition = condition.parse().unwrap();
            assert_eq!(parsed.holds(&run()), holds, "{condition}");
            assert_eq!(parsed.measured(&run()), measured);
            assert_eq!(parsed.to_string(), condition);
        }
    }

    #[test]
    fn invalid_conditions_are_rejected() {
        for text in ["", "p99", "p98<1ms", "p99<fast", "errors<5", "throughput>NaN", "p99=1ms"] {
            assert!(text.parse::<Condition>().is_err(), "{text}");
        }
        for text in ["p99<1ms,", "p99<5M", "raed.p99<1s", "read.outage<1s", "delivery.errors<1%"] {
            assert!(text.parse::<Condition>().is_err(), "{text}");
        }
    }
}
