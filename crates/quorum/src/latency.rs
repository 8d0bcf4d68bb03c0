//! [`Latency`]: a streaming estimate of one peer's p95 response time.
//!
//! The caller measures the samples and uses the estimate, mainly to time early hedges.

use core::time::Duration;

#[cfg(test)]
mod tests;

/// An estimate of one peer's p95 response time, for [`Hedge::early`](crate::Hedge::early). Dean and
/// Barroso ("The Tail at Scale", 2013) recommend deferring a hedged request until the first has
/// been outstanding for longer than p95.
///
/// Each sample moves the estimate by a small fraction: 19 steps up if the sample is above it, and
/// one step down otherwise. This is in equilibrium when one sample in 20 is above (after Ma,
/// Muthukrishnan and Sandler, "Frugal Streaming for Estimating Quantiles", 2013). An improbably
/// long run of samples on one side indicates a level shift, and the estimate jumps to the new
/// level. The estimator takes 40 bytes, and a few integer operations per sample.
///
/// ```
/// use core::time::Duration;
/// use kvorum_quorum::Latency;
///
/// let ms = Duration::from_millis;
/// let mut latency = Latency::new(ms(50));
/// for _ in 0..200 {
///     latency.sample(ms(2));
/// }
/// assert!(latency.p95() >= ms(1) && latency.p95() <= ms(4));
/// latency.waited(ms(300)); // Sent 300 ms ago, and no response yet.
/// assert_eq!(latency.p95(), ms(300));
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Latency {
    /// The estimate in nanoseconds, never 0.
    p95: u64,
    /// The sample nearest to the estimate in the current run above it, or in the current half-run
    /// at or below it.
    nearest: u64,
    /// The highest sample of the previous half-run, if there was one.
    half: Option<u64>,
    /// Length of the current run at or below the estimate (`below`), or above it (`above`).
    below: u8,
    above: u8,
}

/// A step is 1/256 of the estimate. Smaller steps adapt more slowly but are more stable.
const STEP: u64 = 256;

/// Steps up per step down: 0.95 / 0.05.
const UP: u64 = 19;

/// Runs at or below the estimate are examined in half-runs of this length. Two consecutive
/// half-runs occur by chance once in 0.95^-128 = 700 times, and then their highest sample is
/// usually near p95. A shift may occur within a half-run, so two complete ones follow it within 192
/// samples.
const HALF: u8 = 64;

/// A run of this length above p95 occurs by chance once in 20^8 = 2.6e10 times. A shorter run would
/// suffice for independent samples, but one pause of a peer delays many responses together.
const SHIFTED_UP: u8 = 8;

impl Latency {
    /// Creates an estimator that starts at `initial`.
    pub fn new(initial: Duration) -> Latency {
        Latency { p95: nanos(initial), nearest: 0, half: None, below: 0, above: 0 }
    }

    /// Records a response time. Do not record responses to hedges
    /// ([`Read::hedged`](crate::Read::hedged)).
    pub fn sample(&mut self, took: Duration) {
        let took = nanos(took);
        let step = (self.p95 / STEP).max(1);
        if took > self.p95 {
            self.nearest = if self.above == 0 { took } else { self.nearest.min(took) };
            self.above += 1;
            (self.below, self.half) = (0, None);
            self.p95 = self.p95.saturating_add(UP * step);
            if self.above == SHIFTED_UP {
                self.shift(self.nearest.max(self.p95));
            }
        } else {
            self.nearest = if self.below == 0 { took } else { self.nearest.max(took) };
            self.below += 1;
            self.above = 0;
            self.p95 = (self.p95 - step).max(1);
            if self.below == HALF {
                self.p95 = self.half.map_or(self.p95, |half| self.p95.min(half.max(self.nearest)));
                (self.below, self.half) = (0, Some(self.nearest));
            }
        }
    }

    /// Records that a request has been outstanding for `so_far`. Raises the estimate to that value
    /// if it is higher, and never lowers it.
    ///
    /// This detects an unresponsive peer, which produces no samples.
    pub fn waited(&mut self, so_far: Duration) {
        let so_far = nanos(so_far);
        if so_far > self.p95 {
            self.shift(so_far);
        }
    }

    /// The estimate. Constant time.
    pub fn p95(&self) -> Duration {
        Duration::from_nanos(self.p95)
    }

    fn shift(&mut self, level: u64) {
        *self = Latency { p95: level, nearest: 0, half: None, below: 0, above: 0 };
    }
}

/// Converts to nanoseconds, clamped to between 1 ns and 584 years.
fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX).max(1)
}
