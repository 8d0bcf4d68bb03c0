//! Latency histograms and their percentiles.
//!
//! Percentiles cover all operations, and a failure ranks as slower than any success. A shorter
//! timeout therefore cannot make an outage look better.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use super::rounded;

/// Latencies are recorded to three significant digits, from 0.1 µs to an hour.
const DIGITS: u8 = 3;
const SHORTEST_NS: u64 = 100;
const LONGEST_NS: u64 = 3_600_000_000_000;

/// The latency of an operation that failed, in microseconds: an hour.
pub(crate) const FAILED_US: f64 = LONGEST_NS as f64 / 1e3;

/// The latencies of one kind of operation.
#[derive(Debug, Clone)]
pub(crate) struct Latencies {
    succeeded: Histogram<u64>,
    failed: u64,
}

/// Summary statistics, in microseconds. If operations failed, `max` and any percentile that falls
/// among the failures are [`FAILED_US`]. `mean` covers only successes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Percentiles {
    pub(crate) p50: f64,
    pub(crate) p95: f64,
    pub(crate) p99: f64,
    pub(crate) p999: f64,
    pub(crate) max: f64,
    pub(crate) mean: f64,
}

impl Latencies {
    pub(crate) fn new() -> Latencies {
        let histogram = Histogram::new_with_bounds(SHORTEST_NS, LONGEST_NS, DIGITS);
        Latencies { succeeded: histogram.expect("the bounds are in order"), failed: 0 }
    }

    /// The histogram, with failures recorded at the maximum value.
    pub(crate) fn to_histogram(&self) -> Histogram<u64> {
        let mut histogram = self.succeeded.clone();
        if self.failed > 0 {
            histogram.saturating_record_n(LONGEST_NS, self.failed);
        }
        histogram
    }

    /// Adds `count` operations from [`Latencies::to_histogram`] or from another program's log.
    pub(crate) fn record_logged(&mut self, nanos: u64, count: u64) {
        if nanos >= LONGEST_NS {
            self.failed += count;
        } else {
            self.succeeded.saturating_record_n(nanos, count);
        }
    }

    pub(crate) fn record(&mut self, latency: Duration) {
        self.succeeded.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    pub(crate) fn fail(&mut self) {
        self.fail_many(1);
    }

    pub(crate) fn fail_many(&mut self, count: u64) {
        self.failed += count;
    }

    pub(crate) fn add(&mut self, other: &Latencies) {
        self.succeeded.add(&other.succeeded).expect("all histograms have the same bounds");
        self.failed += other.failed;
    }

    /// Moves the contents of `other` into `self`.
    pub(crate) fn absorb(&mut self, other: &mut Latencies) {
        if other.count() + other.failed > 0 {
            self.add(other);
            other.succeeded.reset();
            other.failed = 0;
        }
    }

    /// The number of successful operations.
    pub(crate) fn count(&self) -> u64 {
        self.succeeded.len()
    }

    pub(crate) fn failed(&self) -> u64 {
        self.failed
    }

    pub(crate) fn without_failures(&self) -> Latencies {
        Latencies { succeeded: self.succeeded.clone(), failed: 0 }
    }

    /// The latency at `quantile`, in microseconds with one decimal place.
    pub(crate) fn quantile(&self, quantile: f64) -> f64 {
        let (succeeded, all) = (self.count(), self.count() + self.failed);
        let rank = ((quantile * all as f64).ceil() as u64).clamp(1, all.max(1));
        if rank > succeeded && all > 0 {
            return FAILED_US;
        }
        // Subtract half a rank, so that rounding does not reach the next one.
        let among_successes = (rank as f64 - 0.5) / succeeded.max(1) as f64;
        micros(self.succeeded.value_at_quantile(among_successes) as f64)
    }

    /// Pairs of a percentile and its latency, four for each factor of ten in the share of slower
    /// operations. They end at 99.9999%, or where no operation is slower.
    pub(crate) fn curve(&self) -> Vec<[f64; 2]> {
        let all = (self.count() + self.failed) as f64;
        let slower_shares = (0..=24).map(|step| 10f64.powf(-f64::from(step) / 4.0));
        let point = |slower: f64| [rounded(100.0 * (1.0 - slower), 6), self.quantile(1.0 - slower)];
        slower_shares.take_while(|slower| slower * all > 0.999).map(point).collect()
    }

    pub(crate) fn percentiles(&self) -> Percentiles {
        Percentiles {
            p50: self.quantile(0.5),
            p95: self.quantile(0.95),
            p99: self.quantile(0.99),
            p999: self.quantile(0.999),
            max: self.quantile(1.0),
            mean: micros(self.succeeded.mean()),
        }
    }
}

fn micros(nanos: f64) -> f64 {
    (nanos / 100.0).round() / 10.0
}

#[cfg(test)]
mod tests {
    use super::*;

    fn latencies(micros: impl Iterator<Item = u64>) -> Latencies {
        let mut latencies = Latencies::new();
        micros.for_each(|micros| latencies.record(Duration::from_micros(micros)));
        latencies
    }

    fn near(measured: f64, expected: f64) -> bool {
        (measured / expected - 1.0).abs() < 0.002
    }

    #[test]
    fn percentiles_are_exact_to_three_digits() {
        let percentiles = latencies(1..=100_000).percentiles();
        let Percentiles { p50, p95, p99, p999, max, mean } = percentiles;
        for (measured, expected) in [
            (p50, 50_000.0),
            (p95, 95_000.0),
            (p99, 99_000.0),
            (p999, 99_900.0),
            (max, 100_000.0),
            (mean, 50_000.5),
        ] {
            assert!(near(measured, expected), "{percentiles:?}");
        }
    }

    #[test]
    fn the_curve_ends_where_the_operations_do() {
        let curve = latencies(1..=1000).curve();
        assert_eq!((curve.len(), curve[0][0], curve[4][0], curve[12][0]), (13, 0.0, 90.0, 99.9));
        assert!(near(curve[4][1], 900.0) && near(curve[8][1], 990.0), "{curve:?}");
        assert!(Latencies::new().curve().is_empty());
    }

    #[test]
    fn failures_rank_as_slower_than_all_successes() {
        let mut latencies = latencies(1..=980);
        (0..20).for_each(|_| latencies.fail());
        let percentiles = latencies.percentiles();
        assert!(near(percentiles.p50, 500.0) && near(percentiles.p95, 950.0), "{percentiles:?}");
        assert_eq!([percentiles.p99, percentiles.p999, percentiles.max], [FAILED_US; 3]);
        assert!(near(percentiles.mean, 490.5), "{percentiles:?}");
        // A quantile exactly at the boundary gives the slowest success.
        assert!(near(latencies.quantile(0.98), 980.0));
        assert_eq!(latencies.quantile(0.981), FAILED_US);
    }

    #[test]
    fn percentiles_are_zero_when_empty_and_failed_without_successes() {
        assert_eq!(Latencies::new().percentiles(), Percentiles::default());
        let mut failed = Latencies::new();
        failed.fail();
        assert_eq!(failed.percentiles().p50, FAILED_US);
    }

    #[test]
    fn latencies_out_of_bounds_are_kept_at_the_bound() {
        let max = latencies([0, 10_000_000_000].into_iter()).percentiles().max;
        assert!(max >= FAILED_US && near(max, FAILED_US), "{max}");
    }
}
