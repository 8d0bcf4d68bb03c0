//! [`Bucket`]: the token bucket that limits the replay rate over all targets.

use core::time::Duration;

/// The burst size, as the time that the bucket takes to fill.
pub(crate) const BURST: Duration = Duration::from_millis(100);

/// A token bucket, stored as the time at which it is full again (the "theoretical arrival time" of
/// the generic cell rate algorithm), so it needs no periodic refill.
///
/// It allows a send whenever it is not empty, and may go into debt. A hint larger than the bucket
/// therefore passes too, and delays the following ones.
#[derive(Clone, Debug)]
pub(crate) struct Bucket {
    bytes_per_second: u64,
    full_at: Duration,
}

impl Bucket {
    pub(crate) fn full(bytes_per_second: u64) -> Self {
        Self { bytes_per_second, full_at: Duration::ZERO }
    }

    pub(crate) fn allows(&self, now: Duration) -> bool {
        self.allows_at() <= now
    }

    /// The earliest time at which the next send is allowed.
    pub(crate) fn allows_at(&self) -> Duration {
        self.full_at.saturating_sub(BURST)
    }

    pub(crate) fn take(&mut self, now: Duration, bytes: u32) {
        // A u32 times 10^9 fits a u64.
        let cost = (u64::from(bytes) * 1_000_000_000).div_ceil(self.bytes_per_second);
        self.full_at = self.full_at.max(now).saturating_add(Duration::from_nanos(cost));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    #[test]
    fn a_burst_passes_and_then_the_rate_holds() {
        let mut bucket = Bucket::full(1000);
        let mut taken = 0;
        for now in 0..10_000 {
            while bucket.allows(MS(now)) {
                bucket.take(MS(now), 7);
                taken += 7;
            }
            let allowed = 1000 * (now + 100) / 1000;
            assert!(taken > allowed && taken <= allowed + 7, "{taken} bytes after {now} ms");
        }
    }

    #[test]
    fn an_oversized_hint_passes_and_delays_the_next() {
        let mut bucket = Bucket::full(1000);
        bucket.take(MS(0), 5000);
        assert_eq!(bucket.allows_at(), MS(4900));
        assert!(!bucket.allows(MS(4899)) && bucket.allows(MS(4900)));
    }

    #[test]
    fn the_largest_numbers_do_not_overflow() {
        let mut bucket = Bucket::full(1);
        bucket.take(Duration::MAX, u32::MAX);
        bucket.take(Duration::MAX, u32::MAX);
        assert_eq!(bucket.allows_at(), Duration::MAX - BURST);
        let mut bucket = Bucket::full(u64::MAX);
        bucket.take(MS(0), u32::MAX);
        assert!(bucket.allows(MS(0)));
    }
}
