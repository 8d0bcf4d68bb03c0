//! A latency histogram with eight buckets per power of two, and the bounds of those buckets.

use core::time::Duration;

use crate::Distribution;

const BUCKETS: usize = 200;
/// The highest bound, about 134 seconds.
const MAX_US: u64 = 1 << 27;

/// Counts durations. Those above 134 seconds count towards the last bucket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram {
    counts: [u64; BUCKETS],
    sum_us: u64,
}

impl Default for Histogram {
    fn default() -> Self {
        Self::new()
    }
}

impl Histogram {
    /// An empty histogram.
    #[must_use]
    pub const fn new() -> Self {
        Self { counts: [0; BUCKETS], sum_us: 0 }
    }

    /// Counts one duration, rounded down to microseconds.
    #[inline]
    pub fn record(&mut self, duration: Duration) {
        let us = micros(duration);
        self.counts[usize::from(bucket(us))] += 1;
        self.sum_us = self.sum_us.saturating_add(us);
    }

    /// Adds the durations of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.counts.iter_mut().zip(other.counts).for_each(|(count, more)| *count += more);
        self.sum_us = self.sum_us.saturating_add(other.sum_us);
    }

    /// The durations that were recorded after `earlier` was copied from this histogram.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            counts: core::array::from_fn(|at| self.counts[at].saturating_sub(earlier.counts[at])),
            sum_us: self.sum_us.saturating_sub(earlier.sum_us),
        }
    }

    /// The number of durations.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The sum of the durations.
    #[must_use]
    pub fn sum(&self) -> Duration {
        Duration::from_micros(self.sum_us)
    }

    /// The number of durations in the buckets that end at or below `limit`. It is exact if `limit`
    /// is the bound of a bucket, as every power of two microseconds is.
    #[must_use]
    pub fn count_up_to(&self, limit: Duration) -> u64 {
        self.buckets().take_while(|(bound, _)| *bound <= limit).map(|(_, count)| count).sum()
    }

    /// See [`Distribution::quantile`].
    #[must_use]
    pub fn quantile(&self, quantile: f64) -> Option<Duration> {
        self.buckets().collect::<Distribution>().quantile(quantile)
    }

    /// The highest duration and the count of each bucket that is not empty, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        let counts = (0..=u8::MAX).zip(&self.counts).filter(|(_, count)| **count > 0);
        counts.map(|(bucket, count)| (Duration::from_micros(bound_us(bucket)), *count))
    }
}

#[inline]
pub(crate) fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// The first bucket whose bound is at least `us`.
#[inline]
pub(crate) fn bucket(us: u64) -> u8 {
    let below = us.clamp(1, MAX_US) - 1;
    let shift = (below | 8).ilog2() - 3;
    (u64::from(shift) * 8 + (below >> shift)) as u8
}

/// The highest duration of a bucket.
pub(crate) fn bound_us(bucket: u8) -> u64 {
    match u64::from(bucket) {
        low @ ..8 => low + 1,
        high => (high % 8 + 9) << (high / 8 - 1),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use std::vec::Vec;

    use super::*;

    fn of(values: &[u64]) -> Histogram {
        let mut histogram = Histogram::new();
        values.iter().for_each(|us| histogram.record(Duration::from_micros(*us)));
        histogram
    }

    fn values() -> impl Strategy<Value = Vec<u64>> {
        prop::collection::vec((0..MAX_US, 0..27_u32).prop_map(|(us, shift)| us >> shift), 1..200)
    }

    #[test]
    fn buckets_cover_all_durations_without_gaps() {
        for index in 0..BUCKETS as u8 - 1 {
            assert_eq!((bucket(bound_us(index)), bucket(bound_us(index) + 1)), (index, index + 1));
        }
        assert_eq!((bucket(0), usize::from(bucket(u64::MAX))), (0, BUCKETS - 1));
        assert_eq!(bound_us(bucket(u64::MAX)), MAX_US);
    }

    #[test]
    fn an_empty_histogram_has_no_quantile() {
        assert_eq!(Histogram::new().quantile(0.5), None);
    }

    proptest! {
        #[test]
        fn merging_equals_recording_both_and_since_undoes_it(a in values(), b in values()) {
            let mut merged = of(&a);
            merged.merge(&of(&b));
            prop_assert_eq!(&merged, &of(&[&a[..], &b].concat()));
            prop_assert_eq!(merged.since(&of(&a)), of(&b));
            let mut sparse: Distribution = of(&a).buckets().collect();
            sparse.merge(&of(&b).buckets().collect());
            prop_assert!(sparse.buckets().eq(merged.buckets()));
        }

        #[test]
        fn a_quantile_is_within_an_eighth(mut values in values(), percent in 1..=100_usize) {
            let estimate = micros(of(&values).quantile(percent as f64 / 100.0).unwrap());
            values.sort_unstable();
            let exact = values[(values.len() * percent).div_ceil(100) - 1];
            prop_assert!(estimate.abs_diff(exact) <= (exact / 8).max(1), "{estimate} {exact}");
        }

        #[test]
        fn counts_are_exact_at_powers_of_two(values in values(), power in 0..=27_u32) {
            let exact = values.iter().filter(|us| **us <= 1 << power).count() as u64;
            prop_assert_eq!(of(&values).count_up_to(Duration::from_micros(1 << power)), exact);
        }
    }
}
