//! The I/O layer's clock, and the source of time for the state machines.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use kvorum_cluster::{Fitness, Now};

/// For tests only: an offset to add to the wall clock, in milliseconds.
const TEST_OFFSET: &str = "KVORUM_TEST_CLOCK_OFFSET_MS";

/// Measures time from the start of the node's state machines.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    epoch: Instant,
    offset_ms: i64,
}

impl Clock {
    pub(crate) fn start() -> Self {
        let offset_ms =
            std::env::var(TEST_OFFSET).ok().and_then(|offset| offset.parse().ok()).unwrap_or(0);
        if offset_ms != 0 {
            tracing::warn!(
                "{TEST_OFFSET} is set: the wall clock is read with an offset of {offset_ms} ms"
            );
        }
        Self { epoch: Instant::now(), offset_ms }
    }

    pub(crate) fn now(self) -> Now {
        let unix = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let unix_ms = u64::try_from(unix.as_millis())
            .unwrap_or(u64::MAX)
            .saturating_add_signed(self.offset_ms);
        Now { elapsed: self.epoch.elapsed(), unix_ms }
    }

    /// Returns only [`Now::elapsed`].
    pub(crate) fn elapsed(self) -> Duration {
        self.epoch.elapsed()
    }

    /// The value of [`Now::elapsed`] at an earlier instant.
    pub(crate) fn elapsed_at(self, moment: Instant) -> Duration {
        moment.saturating_duration_since(self.epoch)
    }

    /// Sleeps until the elapsed time `at`, or forever if it is `None`.
    pub(crate) async fn sleep_until(self, at: Option<Duration>) {
        match at {
            Some(at) => tokio::time::sleep_until((self.epoch + at).into()).await,
            None => std::future::pending().await,
        }
    }
}

/// The wall clock, as last validated against the peers. Compaction uses it to drop expired values,
/// so that a temporarily wrong clock cannot destroy values that are still live.
#[derive(Debug)]
pub(crate) struct VerifiedClock {
    clock: Clock,
    /// The wall-clock time at elapsed time zero, or [`UNVERIFIED`] until it is validated.
    at_zero_ms: AtomicI64,
}

const UNVERIFIED: i64 = i64::MIN;

impl VerifiedClock {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, at_zero_ms: AtomicI64::new(UNVERIFIED) }
    }

    pub(crate) fn update(&self, fitness: Fitness) {
        // Otherwise keep extrapolating from the last valid reading.
        let is_right = fitness.clock.is_none() && fitness.is_clock_judged;
        if let Some(at_zero_ms) = fitness.wall_at_zero_ms.filter(|_| is_right) {
            self.at_zero_ms.store(at_zero_ms, Ordering::Relaxed);
        }
    }

    /// Milliseconds since the Unix epoch. Returns 0 until the clock is validated, so that nothing
    /// expires.
    pub(crate) fn unix_ms(&self) -> u64 {
        let elapsed_ms = i64::try_from(self.clock.elapsed().as_millis()).unwrap_or(i64::MAX);
        let at_zero_ms = self.at_zero_ms.load(Ordering::Relaxed);
        u64::try_from(at_zero_ms.saturating_add(elapsed_ms)).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_cluster::ClockFault;

    use super::*;

    #[test]
    fn nothing_has_expired_while_the_clock_may_be_wrong() {
        let clock = VerifiedClock::new(Clock { epoch: Instant::now(), offset_ms: 0 });
        let alone = Fitness { wall_at_zero_ms: Some(90_000_000), ..Fitness::default() };
        clock.update(alone);
        assert_eq!(clock.unix_ms(), 0, "the clock is not validated yet");
        clock.update(Fitness { wall_at_zero_ms: Some(1_000_000), is_clock_judged: true, ..alone });
        let off = Some(ClockFault::Off { by_ms: 89_000_000 });
        for wrong in [alone, Fitness { clock: off, is_clock_judged: true, ..alone }] {
            clock.update(wrong);
            assert!((1_000_000..1_060_000).contains(&clock.unix_ms()));
        }
    }
}
