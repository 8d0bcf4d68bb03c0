//! Sums histograms that arrive roughly in time order. Only the most recent seconds keep their
//! histograms; older ones are reduced to the report's metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use serde_json::{Value, json};

use super::coverage::Coverage;
use crate::report::schema::Outage;
use crate::stats::latencies::Latencies;
use crate::stats::rounded;
use crate::stats::share;

/// How many seconds keep their histogram, which is how far a log may be out of order.
const OPEN_SECONDS: usize = 64;
/// Seconds without data are filled in only up to this total length. Logs that span more did not run
/// concurrently.
const FILLED_SECONDS: u64 = 100_000;
const MAX_SECONDS: usize = 1_000_000;
const MAX_KINDS: usize = 64;
const MAX_OPERATIONS: u64 = 1 << 60;

pub(super) struct Sum {
    begin: Duration,
    kinds: BTreeMap<String, Latencies>,
    operations: u64,
    open: BTreeMap<u64, Latencies>,
    closed: Vec<Second>,
}

/// An interval of the report.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub(super) struct Second {
    /// The end of the interval, in seconds.
    at: u64,
    throughput: u64,
    errors: u64,
    p50: f64,
    p99: f64,
    max: f64,
}

impl Sum {
    pub(super) fn new(begin: Duration) -> Sum {
        let (kinds, open) = (BTreeMap::new(), BTreeMap::new());
        Sum { begin, kinds, operations: 0, open, closed: Vec::new() }
    }

    /// Adds latencies with their counts, and returns how many of the operations succeeded.
    pub(super) fn add(
        &mut self,
        kind: &str,
        at: Duration,
        values: &[(u64, u64)],
    ) -> Result<u64, String> {
        let at = at.checked_sub(self.begin).map(|at| at.as_secs() + 1);
        let at = at.filter(|at| self.closed.last().is_none_or(|last| last.at < *at));
        let at = at.ok_or("the intervals are not in time order")?;
        self.operations += values.iter().map(|(_, count)| count).sum::<u64>();
        if self.operations > MAX_OPERATIONS {
            return Err(format!("the logs have more than {MAX_OPERATIONS} operations"));
        }
        let second = self.open.entry(at).or_insert_with(Latencies::new);
        let before = second.count();
        if !values.is_empty() {
            if self.kinds.len() == MAX_KINDS && !self.kinds.contains_key(kind) {
                return Err(format!("the logs have more than {MAX_KINDS} different tags"));
            }
            let kind = self.kinds.entry(kind.to_owned()).or_insert_with(Latencies::new);
            for (nanos, count) in values {
                kind.record_logged(*nanos, *count);
                second.record_logged(*nanos, *count);
            }
        }
        let succeeded = second.count() - before;
        if self.closed.len() + self.open.len() > MAX_SECONDS {
            return Err(format!("the logs cover more than {MAX_SECONDS} seconds"));
        }
        self.close(OPEN_SECONDS);
        Ok(succeeded)
    }

    fn close(&mut self, keep: usize) {
        while self.open.len() > keep
            && let Some((at, latencies)) = self.open.pop_first()
        {
            let [p50, p99, max] = [0.5, 0.99, 1.0].map(|quantile| latencies.quantile(quantile));
            let (throughput, errors) = (latencies.count(), latencies.failed());
            self.closed.push(Second { at, throughput, errors, p50, p99, max });
        }
    }

    /// Returns the report's intervals and its remaining fields.
    pub(super) fn finish(
        mut self,
        logs: usize,
        throughput: f64,
        coverage: &Coverage,
    ) -> (Vec<Second>, Value) {
        self.close(0);
        let last = self.closed.last().map_or(0, |second| second.at);
        let outage = self.longest_outage(last, coverage);
        let mut all = Latencies::new();
        self.kinds.values().for_each(|latencies| all.add(latencies));
        let by_kind: BTreeMap<_, _> =
            self.kinds.iter().map(|(kind, latencies)| (kind, latencies.percentiles())).collect();
        let rest = json!({
            "target": "kvorum",
            "version": kvorum_client::RELEASE,
            "workload": "merged",
            "merged": logs,
            "ops": all.count(),
            "errors": all.failed(),
            "error_share": rounded(share(all.failed(), all.count() + all.failed()), 6),
            "seconds": rounded(coverage.total().as_secs_f64(), 3),
            "throughput": rounded(throughput, 1),
            // With a resolution of one second.
            "longest_without_success": outage,
            "latency_us": by_kind,
            "overall_latency_us": all.percentiles(),
            "percentile_curve": all.curve(),
        });
        if last > FILLED_SECONDS {
            return (self.closed, rest);
        }
        let mut filled: Vec<_> = (1..=last).map(|at| Second { at, ..Second::default() }).collect();
        self.closed.iter().for_each(|second| filled[second.at as usize - 1] = *second);
        (filled, rest)
    }

    /// The longest time without a success, up to the second `last`. A time in which no generator
    /// ran is no outage.
    fn longest_outage(&self, last: u64, coverage: &Coverage) -> Outage {
        let since_begin = |at: Duration| at.saturating_sub(self.begin).as_secs_f64();
        let mut longest = Outage::default();
        let mut previous = 0;
        let successes = self.closed.iter().filter(|second| second.throughput > 0);
        for at in successes.map(|second| second.at).chain([last + 1]) {
            if at > previous + 1 {
                for period in &coverage.periods {
                    let from = since_begin(period.start).max(previous as f64).round();
                    let to = since_begin(period.end).min((at - 1) as f64).round();
                    if to - from > longest.seconds {
                        longest = Outage { from, seconds: to - from };
                    }
                }
            }
            previous = at;
        }
        longest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sums 100 reads for each `(second, latency in milliseconds)`.
    fn sum(seconds: &[(u64, u64)]) -> Result<Sum, String> {
        let mut sum = Sum::new(Duration::from_secs(1000));
        for (second, millis) in seconds {
            let at = Duration::from_secs(1000 + second);
            assert_eq!(sum.add("read", at, &[(millis * 1_000_000, 100)])?, 100);
        }
        Ok(sum)
    }

    fn report(seconds: &[(u64, u64)]) -> (Vec<u64>, Value) {
        let period = Duration::from_secs(1000)..Duration::from_secs(2000);
        let coverage = Coverage::new(vec![period; 2]);
        let (intervals, rest) = sum(seconds).unwrap().finish(2, 0.0, &coverage);
        (intervals.iter().map(|second| second.throughput).collect(), rest)
    }

    #[test]
    fn concurrent_runs_are_summed_with_combined_percentiles() {
        let (intervals, rest) = report(&[(0, 10), (0, 30), (1, 10), (1, 30)]);
        assert_eq!((&intervals[..], &rest["ops"]), (&[200, 200][..], &400.into()));
        let near = |value: &serde_json::Value, millis: f64| {
            (value.as_f64().unwrap() / 1e3 / millis - 1.0).abs() < 0.01
        };
        assert!(near(&rest["overall_latency_us"]["p50"], 10.0), "{rest:#}");
        assert!(near(&rest["latency_us"]["read"]["p95"], 30.0), "{rest:#}");
    }

    #[test]
    fn seconds_without_completions_are_an_outage() {
        let (intervals, rest) = report(&[(0, 10), (1, 10), (6, 10), (7, 10)]);
        assert_eq!(intervals, [100, 100, 0, 0, 0, 0, 100, 100]);
        assert_eq!(rest["longest_without_success"], json!({ "from": 2.0, "seconds": 4.0 }));
    }

    #[test]
    fn only_the_latest_seconds_keep_a_histogram() {
        let mut seconds: Vec<_> = (0..200).map(|second| (second, 1)).chain([(190, 1)]).collect();
        assert_eq!(sum(&seconds).unwrap().open.len(), OPEN_SECONDS);
        seconds.push((3, 1));
        assert!(sum(&seconds).is_err_and(|error| error.contains("time order")));
    }
}
