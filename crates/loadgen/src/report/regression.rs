//! Limits on how much worse a run may be than its baseline, as a gate for CI.

use std::str::FromStr;

use super::condition::fraction;
use super::metric::Metric;
use super::saved::SavedReport;
use crate::Error;
use crate::stats::latencies::FAILED_US;
use crate::stats::median;

/// The metrics that a bare percentage limits.
const DEFAULT_METRICS: [Metric; 2] = [Metric::Throughput, Metric::P99];

/// How much worse than the baseline each metric may be. Parse it from `10%`, which limits the
/// throughput and p99, or from a list such as `throughput=5%,p50=10%`.
#[derive(Debug, Clone, PartialEq)]
pub struct RegressionLimit(Vec<(Metric, f64)>);

impl RegressionLimit {
    /// Compares the medians of both reports' runs. It does not ask for statistical significance,
    /// because a gate would then pass whenever the runs are few or noisy.
    ///
    /// # Errors
    /// [`Error::Failed`] names each metric that is worse than its limit allows.
    pub fn check(&self, baseline: &SavedReport, candidate: &SavedReport) -> Result<(), Error> {
        let mut regressions = Vec::new();
        for &(metric, limit) in &self.0 {
            let [before, now] = [baseline, candidate]
                .map(|report| median(report.runs().iter().map(|run| metric.of(run)).collect()));
            let is_regression = match metric {
                Metric::Throughput => now < before * (1.0 - limit),
                _ if metric.is_latency() && now >= FAILED_US => before < FAILED_US,
                _ => now > before * (1.0 + limit),
            };
            if is_regression {
                let (before, now) = (metric.show(before), metric.show(now));
                regressions.push(format!("{} went from {before} to {now}", metric.name()));
            }
        }
        if regressions.is_empty() {
            return Ok(());
        }
        Err(Error::Failed(format!("beyond --max-regression: {}", regressions.join("; "))))
    }
}

impl FromStr for RegressionLimit {
    type Err = Error;

    fn from_str(text: &str) -> Result<RegressionLimit, Error> {
        let malformed = || {
            let names = Metric::ALL.map(Metric::name).join(" ");
            Error::Invalid(format!(
                "expected a limit such as 10%, or throughput=5%,p99=20%; the metrics are {names}"
            ))
        };
        let limit = |text| {
            fraction(text).filter(|limit| limit.is_finite() && *limit >= 0.0).ok_or_else(malformed)
        };
        if !text.contains('=') {
            let limit = limit(text)?;
            return Ok(RegressionLimit(DEFAULT_METRICS.map(|metric| (metric, limit)).into()));
        }
        let mut limits = Vec::new();
        for entry in text.split(',') {
            let (name, share) = entry.split_once('=').ok_or_else(malformed)?;
            limits.push((Metric::named(name.trim()).ok_or_else(malformed)?, limit(share)?));
        }
        Ok(RegressionLimit(limits))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn run(throughput: f64, p99: f64) -> SavedReport {
        let latency = json!({"p50": 1, "p95": 1, "p99": p99, "p999": 1, "max": 1, "mean": 1});
        let report =
            json!({"ops": 1, "errors": 0, "throughput": throughput, "overall_latency_us": latency});
        serde_json::from_value(report).unwrap()
    }

    #[test]
    fn only_a_change_for_the_worse_beyond_its_limit_fails() {
        for (limit, throughput, p99, passes) in [
            ("10%", 910.0, 1090.0, true),
            ("10%", 5000.0, 10.0, true),
            ("10%", 890.0, 1000.0, false),
            ("10%", 1000.0, 1110.0, false),
            ("throughput=20%", 890.0, 9000.0, true),
            ("throughput=20%, p99=50%", 890.0, 1600.0, false),
            ("p99=1000000000%", 1000.0, FAILED_US, false),
        ] {
            let parsed: RegressionLimit = limit.parse().unwrap();
            let result = parsed.check(&run(1000.0, 1000.0), &run(throughput, p99));
            assert_eq!(result.is_ok(), passes, "{limit}, {throughput}, {p99}: {result:?}");
        }
    }

    #[test]
    fn invalid_limits_are_rejected() {
        for text in ["", "10", "-5%", "NaN%", "p98=5%", "p99=5%,10%"] {
            assert!(text.parse::<RegressionLimit>().is_err(), "{text}");
        }
    }
}
