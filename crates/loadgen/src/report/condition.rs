//! Conditions on a run's metrics, such as `p99<10ms`.

use std::str::FromStr;

use kvorum_cli::duration;

use crate::Error;

use crate::report::metric::Metric;
use crate::report::saved::SavedReport;

/// A bound on a metric of a run. Parse it from text such as `p99<10ms`, `errors<0.1%` or
/// `throughput>5000`.
#[derive(Debug, Clone, PartialEq)]
pub struct Condition {
    /// The original text.
    text: String,
    metric: Metric,
    is_upper: bool,
    bound: f64,
}

impl Condition {
    pub(crate) fn holds(&self, run: &SavedReport) -> bool {
        let value = self.metric.of(run);
        if self.is_upper { value < self.bound } else { value > self.bound }
    }

    /// Describes the measured value, such as `p99 was 12.3ms`.
    pub(crate) fn measured(&self, run: &SavedReport) -> String {
        format!("{} was {}", self.metric.name(), self.metric.show(self.metric.of(run)))
    }
}

impl FromStr for Condition {
    type Err = Error;

    fn from_str(text: &str) -> Result<Condition, Error> {
        Condition::parse(text).map_err(Error::Invalid)
    }
}

impl Condition {
    fn parse(text: &str) -> Result<Condition, String> {
        const SHAPE: &str = "expected a condition such as p99<10ms, errors<0.1% or throughput>5000";
        let at = text.find(['<', '>']).ok_or(SHAPE)?;
        let (name, bound) = (text[..at].trim(), text[at + 1..].trim());
        let metric = Metric::ALL.into_iter().find(|metric| metric.name() == name);
        let metric = metric.ok_or_else(|| {
            let names = Metric::ALL.map(Metric::name).join(" ");
            format!("unknown metric `{name}`; expected one of {names}")
        })?;
        let bound = match metric {
            Metric::Throughput => bound.parse().ok(),
            Metric::Errors => bound
                .strip_suffix('%')
                .and_then(|percent| percent.trim().parse::<f64>().ok())
                .map(|percent| percent / 100.0),
            _ => micros(bound),
        };
        let bound = bound.filter(|bound: &f64| bound.is_finite()).ok_or(SHAPE)?;
        let (is_upper, text) = (text[at..].starts_with('<'), text.trim().to_owned());
        Ok(Condition { text, metric, is_upper, bound })
    }
}

/// Parses a latency into microseconds. Unlike other durations, latencies may be below a
/// millisecond.
fn micros(text: &str) -> Option<f64> {
    match text.strip_suffix("us") {
        Some(micros) => micros.trim().parse().ok(),
        None => duration::parse(text).ok().map(|duration| duration.as_secs_f64() * 1e6),
    }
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
            "ops": 999, "errors": 1, "seconds": 1.0, "throughput": 999.0,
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
    }
}
