//! The current time, as supplied by the I/O layer.

use core::time::Duration;

/// The time of one input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time since an arbitrary origin, for deadlines and intervals.
    pub elapsed: Duration,
    /// The wall clock, in milliseconds since the Unix epoch: for dots and expiry. It may jump.
    pub unix_ms: u64,
}

impl Now {
    /// The wall clock minus the monotonic clock, in milliseconds. It changes only when the wall
    /// clock is set or drifts.
    pub fn wall_at_zero_ms(self) -> i64 {
        let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
        signed(self.unix_ms)
            .saturating_sub(signed(u64::try_from(self.elapsed.as_millis()).unwrap_or(u64::MAX)))
    }
}
