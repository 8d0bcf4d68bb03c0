//! Settings of [`Hints`](crate::Hints). Loading them is left to the caller.

use core::time::Duration;

use crate::Seq;

/// Limits on the size and age of hints, and on their replay.
///
/// ```
/// use kvorum_hints::Config;
///
/// let config = Config { bytes: 64 << 20, ..Config::default() };
/// assert_eq!(config.in_flight, 64);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    /// Maximum total size of all hints. Hints are never evicted: beyond this limit a new hint is
    /// rejected, and so is a write that needs this node as a fallback.
    ///
    /// Default 1 GiB: half an hour at 500 KiB/s, which outlasts a restart or an upgrade.
    pub bytes: u64,
    /// A best-effort hint older than this is dropped undelivered. Counted hints never expire.
    ///
    /// Default 3 h: after a longer outage most keys have been overwritten, and anti-entropy repair
    /// is cheaper than replaying every write.
    pub max_age: Duration,
    /// Maximum number of unacknowledged hints per target. 0 is treated as 1.
    ///
    /// Default 64: enough to hide the round trip, while limiting the load that each sender puts on
    /// a returning node.
    pub in_flight: usize,
    /// Replay rate limit over all targets. 0 is treated as 1. Bursts of up to 100 ms at this rate
    /// are allowed.
    ///
    /// Default 32 MiB/s: a full hint store is replayed in half a minute, and most of the bandwidth
    /// is left for clients.
    pub bytes_per_second: u64,
    /// Initial backoff for a target after a failed delivery or a failed read of its hints. It
    /// doubles with each consecutive failure, up to 30 s or this value, whichever is longer. Less
    /// than 1 ms is treated as 1 ms.
    ///
    /// Default 500 ms: a target that is up but fails is overloaded, or its failure has not been
    /// detected yet.
    pub retry_after: Duration,
    /// Number of index entries per read. 0 is treated as 1. This many entries are held in memory
    /// per target, in addition to `in_flight`.
    ///
    /// Default 256: one read fills the in-flight window four times.
    pub page: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            bytes: 1 << 30,
            max_age: Duration::from_secs(3 * 60 * 60),
            in_flight: 64,
            bytes_per_second: 32 << 20,
            retry_after: Duration::from_millis(500),
            page: 256,
        }
    }
}

impl Config {
    /// Returns this configuration with each value raised to its minimum.
    pub(crate) fn clamped(self) -> Self {
        Self {
            in_flight: self.in_flight.max(1),
            bytes_per_second: self.bytes_per_second.max(1),
            retry_after: self.retry_after.max(Duration::from_millis(1)),
            page: self.page.max(1),
            ..self
        }
    }

    /// Returns the sequence number below which best-effort hints have expired at `unix_ms`.
    pub(crate) fn expired_before(&self, unix_ms: u64) -> Seq {
        let max_age_ms = u64::try_from(self.max_age.as_millis()).unwrap_or(u64::MAX);
        Seq::first_of(unix_ms.saturating_sub(max_age_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_match_their_documentation() {
        let config = Config::default();
        assert_eq!(config.bytes, 1_073_741_824);
        assert_eq!(config.max_age, Duration::from_secs(10_800));
        assert_eq!((config.in_flight, config.page), (64, 256));
        assert_eq!(config.bytes_per_second, 33_554_432);
        assert_eq!(config.retry_after, Duration::from_millis(500));
        assert_eq!(config.clamped(), config);
    }

    #[test]
    fn zeroes_are_raised_to_the_minimum() {
        let zero = Config {
            bytes: 0,
            max_age: Duration::ZERO,
            in_flight: 0,
            bytes_per_second: 0,
            retry_after: Duration::ZERO,
            page: 0,
        };
        let smallest = Config {
            in_flight: 1,
            bytes_per_second: 1,
            retry_after: Duration::from_millis(1),
            page: 1,
            ..zero
        };
        assert_eq!(zero.clamped(), smallest);
    }
}
