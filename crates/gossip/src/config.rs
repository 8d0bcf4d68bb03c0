//! Settings of a [`Gossip`](crate::Gossip) and their validation. Loading them is left to the
//! caller.

use core::time::Duration;

use crate::error::Error;

/// Maximum number of watcher rings.
const MAX_WATCHERS: usize = 16;
/// Large enough for the largest entry with the largest possible headers.
const MIN_MESSAGE_BYTES: usize = 1200;

/// Gossip frequency, fan-out and failure detection timeouts.
///
/// All members of a cluster should use the same values. Mixed values are safe, but members with
/// shorter timeouts report failures earlier than the others.
///
/// ```
/// use kvorum_gossip::Config;
///
/// let config = Config { fan_out: 4, ..Config::default() };
/// assert!(config.validate().is_ok());
/// ```
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Config {
    /// Mean time between rounds. Each interval is jittered by up to 10%, so that nodes started
    /// together do not stay synchronised. At least 1 ms.
    ///
    /// Default 200 ms.
    pub round_interval: Duration,
    /// Number of random live members contacted in each round. At least 1.
    ///
    /// Default 3: even with 20% message loss, an update reaches all members in O(log members)
    /// rounds. Traffic grows linearly with the fan-out while the number of rounds falls only
    /// logarithmically, so a larger value gains little.
    pub fan_out: usize,
    /// Number of members that watch each member. A watcher contacts the member in every round, and
    /// so detects its failure directly. At most 16. With 0, failures are detected only through
    /// [`Evidence`](crate::Evidence).
    ///
    /// Default 4: two witnesses are required, and two more watchers may be dead, partitioned or
    /// slow.
    pub watchers: usize,
    /// Threshold of the phi accrual failure detector (Hayashibara et al. 2004, with Cassandra's
    /// exponential distribution). A watcher suspects a member after `phi * ln(10)` times the
    /// observed mean heartbeat interval without a heartbeat.
    ///
    /// Default 4: about nine rounds without message loss, and about fourteen with 20% loss.
    pub phi: f64,
    /// Lower bound on the suspicion timeout, however regular the member's heartbeats were. At least
    /// two round intervals.
    ///
    /// Default 1.6 s, which is eight rounds.
    pub suspect_after_min: Duration,
    /// Upper bound on the suspicion timeout, however irregular the member's heartbeats were. A node
    /// that is slow itself multiplies the timeout by up to nine, and a node that has falsely
    /// suspected the member backs off further.
    ///
    /// Default 10 s.
    pub suspect_after_max: Duration,
    /// Number of direct witnesses required to mark a member [`Down`](crate::State::Down): 1 or 2.
    ///
    /// Default 2: with 1, a single broken link marks a member down in the whole cluster.
    pub witnesses: u32,
    /// Enables local health awareness (Lifeguard, Dadgar et al. 2018). The node lengthens its
    /// timeouts while its own rounds are late, its messages get no response, or it is suspected. It
    /// also discounts the time for which it was paused, and assumes that it is isolated if it hears
    /// from no member.
    ///
    /// Default true. Disable it only to measure its effect.
    pub lifeguard: bool,
    /// Members that have been down or left for this long are forgotten, unless they are
    /// [kept](crate::Gossip::keep). Stale gossip about them is then ignored for the same period
    /// again. At least `suspect_after_max`.
    ///
    /// Default 24 h: longer than a typical outage, so that a returning node is still known, and far
    /// longer than any difference in detection time between members.
    pub forget_after: Duration,
    /// While other members are live, one in this many rounds also contacts a member that is not
    /// live, so that the two sides of a network partition reconnect. At least 1.
    ///
    /// Default 5: each node tries once a second.
    pub retry_every: u32,
    /// While other members are live, one in this many rounds also contacts a seed, so that two
    /// groups bootstrapped from overlapping seeds merge into one cluster. At least 1.
    ///
    /// Default 25: every five seconds. Seeds carry this traffic from all nodes.
    pub seed_every: u32,
    /// Retransmit multiplier: each node that learns of an update sends it `retell * log2(members +
    /// 1)` times. At least 1.
    ///
    /// Default 1: with about fourteen messages per round, this reaches nearly all members, and
    /// anti-entropy reaches the rest shortly afterwards. Traffic under frequent updates is
    /// proportional to this value.
    pub retell: u32,
    /// Maximum message size in bytes, including the [`Envelope`](crate::Envelope). At least 1,200.
    ///
    /// Default 1,400, which fits in one datagram on common networks.
    pub message_bytes: usize,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            round_interval: Duration::from_millis(200),
            fan_out: 3,
            watchers: 4,
            phi: 4.0,
            suspect_after_min: Duration::from_millis(1600),
            suspect_after_max: Duration::from_secs(10),
            witnesses: 2,
            lifeguard: true,
            forget_after: Duration::from_secs(24 * 60 * 60),
            retry_every: 5,
            seed_every: 25,
            retell: 1,
            message_bytes: 1400,
        }
    }
}

impl Config {
    /// Checks the limits documented on each field.
    ///
    /// # Errors
    ///
    /// Returns the first violated limit.
    pub fn validate(&self) -> Result<(), Error> {
        let (min, max) = (self.suspect_after_min, self.suspect_after_max);
        if self.round_interval < Duration::from_millis(1) {
            return Err(Error::RoundIntervalTooShort(self.round_interval));
        }
        if self.fan_out == 0 {
            return Err(Error::FanOutZero);
        }
        if self.watchers > MAX_WATCHERS {
            return Err(Error::TooManyWatchers { watchers: self.watchers, limit: MAX_WATCHERS });
        }
        if !(0.5..=100.0).contains(&self.phi) {
            return Err(Error::PhiOutOfRange(self.phi));
        }
        if min < self.round_interval.saturating_mul(2) || max < min {
            return Err(Error::SuspectAfterOutOfRange {
                min,
                max,
                round_interval: self.round_interval,
            });
        }
        if !(1..=2).contains(&self.witnesses) {
            return Err(Error::WitnessesOutOfRange(self.witnesses));
        }
        if self.forget_after < max {
            return Err(Error::ForgetAfterTooShort { forget_after: self.forget_after, max });
        }
        if self.retry_every == 0 || self.seed_every == 0 || self.retell == 0 {
            return Err(Error::Zero);
        }
        if self.message_bytes < MIN_MESSAGE_BYTES {
            return Err(Error::MessageBytesTooFew {
                message_bytes: self.message_bytes,
                limit: MIN_MESSAGE_BYTES,
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_match_their_documentation() {
        let config = Config::default();
        assert_eq!(config.validate(), Ok(()));
        assert_eq!(config.round_interval, Duration::from_millis(200));
        assert_eq!(
            (config.fan_out, config.watchers, config.witnesses, config.retell),
            (3, 4, 2, 1)
        );
        assert_eq!(config.suspect_after_min, config.round_interval * 8);
        assert_eq!(config.suspect_after_max, Duration::from_secs(10));
        assert_eq!(config.forget_after, Duration::from_secs(86_400));
        assert_eq!(config.round_interval * config.retry_every, Duration::from_secs(1));
        assert_eq!(config.round_interval * config.seed_every, Duration::from_secs(5));
        assert_eq!(config.message_bytes, 1400);
        assert!(config.lifeguard && config.phi == 4.0);
    }

    #[test]
    fn each_limit_is_checked() {
        let good = Config::default;
        let rejected = |config: Config| config.validate().unwrap_err();
        let nothing = Duration::ZERO;
        let too_short = Error::RoundIntervalTooShort(nothing);
        assert_eq!(rejected(Config { round_interval: nothing, ..good() }), too_short);
        assert_eq!(rejected(Config { fan_out: 0, ..good() }), Error::FanOutZero);
        let many = Error::TooManyWatchers { watchers: 17, limit: 16 };
        assert_eq!(rejected(Config { watchers: 17, ..good() }), many);
        for phi in [0.0, -1.0, f64::NAN, f64::INFINITY] {
            assert!(matches!(rejected(Config { phi, ..good() }), Error::PhiOutOfRange(_)));
        }
        for (min, max) in [(399, 10_000), (3000, 2999)] {
            let (suspect_after_min, suspect_after_max) =
                (Duration::from_millis(min), Duration::from_millis(max));
            let error = rejected(Config { suspect_after_min, suspect_after_max, ..good() });
            assert!(matches!(error, Error::SuspectAfterOutOfRange { .. }), "{error}");
        }
        for witnesses in [0, 3] {
            assert_eq!(
                rejected(Config { witnesses, ..good() }),
                Error::WitnessesOutOfRange(witnesses)
            );
        }
        let forget_after = Duration::from_millis(9999);
        assert!(matches!(
            rejected(Config { forget_after, ..good() }),
            Error::ForgetAfterTooShort { .. }
        ));
        assert_eq!(rejected(Config { retry_every: 0, ..good() }), Error::Zero);
        assert_eq!(rejected(Config { seed_every: 0, ..good() }), Error::Zero);
        assert_eq!(rejected(Config { retell: 0, ..good() }), Error::Zero);
        assert!(matches!(
            rejected(Config { message_bytes: 1199, ..good() }),
            Error::MessageBytesTooFew { .. }
        ));
    }
}
