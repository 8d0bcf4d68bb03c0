//! The compact form of a histogram, which is kept in a history and sent to other machines.

use alloc::vec::Vec;
use core::time::Duration;

use crate::histogram::{bound_us, bucket, micros};

/// The buckets of a [`Histogram`](crate::Histogram) that are not empty. Collect it from pairs of a
/// duration and a count, in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Distribution {
    /// Ascending. Apart from `counts`, since pairs would be almost half padding.
    buckets: Vec<u8>,
    counts: Vec<u64>,
}

impl Distribution {
    /// Adds the durations of `other`.
    pub fn merge(&mut self, other: &Self) {
        other.entries().for_each(|(bucket, count)| self.add(bucket, count));
    }

    /// The duration that this fraction of all durations does not exceed, interpolated within its
    /// bucket; `None` if there are none.
    #[must_use]
    pub fn quantile(&self, quantile: f64) -> Option<Duration> {
        let total: f64 = self.counts.iter().map(|count| *count as f64).sum();
        // Rounding in the product must not move a whole rank into the next bucket.
        let mut rank = total * quantile.clamp(0.0, 1.0) * (1.0 - 1e-12);
        for (bucket, count) in self.entries() {
            if rank <= count as f64 {
                let (low, high) = (bucket.checked_sub(1).map_or(0, bound_us), bound_us(bucket));
                let within = ((high - low) as f64 * rank / count as f64) as u64;
                return Some(Duration::from_micros((low + within + 1).min(high)));
            }
            rank -= count as f64;
        }
        None
    }

    /// The highest duration and the count of each bucket, in ascending order.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        self.entries().map(|(bucket, count)| (Duration::from_micros(bound_us(bucket)), count))
    }

    fn entries(&self) -> impl Iterator<Item = (u8, u64)> {
        self.buckets.iter().copied().zip(self.counts.iter().copied())
    }

    fn add(&mut self, bucket: u8, count: u64) {
        match self.buckets.binary_search(&bucket) {
            Ok(at) => self.counts[at] = self.counts[at].saturating_add(count),
            Err(_) if count == 0 => {}
            Err(at) => {
                self.buckets.insert(at, bucket);
                self.counts.insert(at, count);
            }
        }
    }
}

impl FromIterator<(Duration, u64)> for Distribution {
    fn from_iter<I: IntoIterator<Item = (Duration, u64)>>(pairs: I) -> Self {
        let mut this = Self::default();
        pairs.into_iter().for_each(|(duration, count)| this.add(bucket(micros(duration)), count));
        this.buckets.shrink_to_fit();
        this.counts.shrink_to_fit();
        this
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_pairs_make_a_valid_distribution() {
        let pairs = [(Duration::MAX, u64::MAX), (Duration::from_secs(1), 0), (Duration::ZERO, 1)];
        let distribution: Distribution = pairs.into_iter().chain(pairs).collect();
        let expected = [(Duration::from_micros(1), 2), (Duration::from_micros(1 << 27), u64::MAX)];
        assert!(distribution.buckets().eq(expected));
        assert!(distribution.quantile(1.0) > Some(Duration::from_secs(100)));
    }
}
