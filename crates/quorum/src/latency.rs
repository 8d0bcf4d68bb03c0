//! [`Latency`]: the usual response time of a kind of request, and how long to wait for one.

use core::time::Duration;

/// A response is overdue after this many medians, but not before the minimum.
const MEDIANS: u32 = 4;
const MIN_PATIENCE: Duration = Duration::from_millis(5);
/// The patience before the first sample.
const FIRST_PATIENCE: Duration = Duration::from_millis(200);

/// A streaming estimate of the median response time of one kind of request.
///
/// Keep one for all nodes together, so that a sick node is measured against the others and not
/// against its own past. If all nodes slow down, the median rises with them, and none is late.
///
/// Each sample moves the estimate an eighth towards itself (after Ma, Muthukrishnan and Sandler,
/// "Frugal Streaming for Estimating Quantiles", 2013).
///
/// ```
/// use core::time::Duration;
/// use kvorum_quorum::Latency;
///
/// let ms = Duration::from_millis;
/// let mut latency = Latency::default();
/// for took in [3, 3, 900, 3] {
///     latency.sample(ms(took));
/// }
/// assert_eq!(latency.median(), Some(ms(3)));
/// assert_eq!(latency.patience(Duration::ZERO), ms(12));
/// ```
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Latency {
    median: Option<Duration>,
}

impl Latency {
    /// An estimate that starts at `median`. The default starts at its first sample.
    pub fn new(median: Duration) -> Latency {
        Latency { median: Some(median) }
    }

    /// Records a response time, without the round trip that is passed to [`Latency::patience`].
    pub fn sample(&mut self, took: Duration) {
        const LEAST_STEP: Duration = Duration::from_micros(10);
        let median = self.median.unwrap_or(took);
        // A step down undoes a step up, so the estimate rests where both are equally frequent.
        let lowest = median - median / 9;
        let highest = median.saturating_add((median / 8).max(LEAST_STEP));
        self.median = Some(took.clamp(lowest, highest));
    }

    /// The estimate, once there is one.
    pub fn median(&self) -> Option<Duration> {
        self.median
    }

    /// The time after which a response is overdue: four medians and at least 5 ms, plus one and a
    /// half round trips to its node. Without an estimate, the first part is 200 ms.
    pub fn patience(&self, round_trip: Duration) -> Duration {
        let usual = |median: Duration| median.saturating_mul(MEDIANS).max(MIN_PATIENCE);
        let travel = round_trip.saturating_add(round_trip / 2);
        self.median.map_or(FIRST_PATIENCE, usual).saturating_add(travel)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_estimate_finds_the_median_although_a_third_of_the_responses_are_slow() {
        let mut latency = Latency::new(500 * MS);
        for turn in 0..3000_u32 {
            let healthy = MS + MS * (turn * 7919 % 100) / 100;
            latency.sample(if turn % 3 == 0 { 300 * MS } else { healthy });
            if turn > 300 {
                assert!((MS..3 * MS).contains(&latency.median().unwrap()), "{latency:?}");
            }
        }
    }

    #[test]
    fn the_estimate_follows_when_all_responses_slow_down() {
        let mut latency = Latency::new(Duration::ZERO);
        for _ in 0..80 {
            latency.sample(50 * MS);
        }
        assert_eq!(latency.patience(Duration::ZERO), 200 * MS);
    }

    #[test]
    fn patience_has_a_minimum_and_allows_for_the_round_trip() {
        assert_eq!(Latency::new(MS / 10).patience(Duration::ZERO), 5 * MS);
        assert_eq!(Latency::new(MS / 10).patience(80 * MS), 125 * MS);
        assert_eq!(Latency::default().patience(Duration::ZERO), 200 * MS);
        assert_eq!(Latency::new(Duration::MAX).patience(Duration::MAX), Duration::MAX);
    }
}
