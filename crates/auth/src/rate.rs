//! Rate limits, by the generic cell rate algorithm (ITU-T I.371).
//!
//! A budget is one atomic number, which all threads draw on. It is therefore divided by demand: a
//! single thread can use all of it, and an idle thread holds none of it back. Times are durations
//! since any fixed origin.

#[cfg(test)]
mod tests;

use std::num::NonZeroU64;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::RateLimits;

/// How much unused budget a user can save up.
const BURST: Duration = Duration::from_secs(1);
const NANOS_PER_SECOND: u128 = 1_000_000_000;

/// A user's limits on one node.
///
/// ```
/// use std::time::Duration;
///
/// use kvorum_auth::RateLimits;
/// use kvorum_auth::rate::Limiter;
///
/// let limiter = Limiter::new(RateLimits::new(Some(1), None));
/// assert!(limiter.admit(0, Duration::ZERO).is_ok());
/// let exceeded = limiter.admit(0, Duration::from_millis(400)).unwrap_err();
/// assert_eq!(exceeded.wait, Duration::from_millis(600));
/// ```
#[derive(Debug)]
pub struct Limiter {
    requests: Option<Bucket>,
    bytes: Option<Bucket>,
}

/// A limit that is used up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Exceeded {
    /// What is limited: `requests` or `bytes`.
    pub unit: &'static str,
    /// The limit.
    pub per_second: u64,
    /// The time until a request is admitted again, unless another one comes first.
    pub wait: Duration,
}

impl Limiter {
    /// Starts with one second's budget.
    pub fn new(limits: RateLimits) -> Self {
        let bucket = |rate: Option<u64>| Some(Bucket::new(NonZeroU64::new(rate?)?, BURST));
        Self {
            requests: bucket(limits.requests_per_second()),
            bytes: bucket(limits.bytes_per_second()),
        }
    }

    /// Admits and charges a request of `bytes`. Admission does not depend on the size, so a large
    /// request is never starved by small ones: it leaves a debt that later requests wait for.
    ///
    /// # Errors
    /// A limit is used up; if both are, the one with the longer wait. Nothing is charged.
    pub fn admit(&self, bytes: u64, now: Duration) -> Result<(), Exceeded> {
        let exceeded = |(unit, bucket): (&'static str, &Option<Bucket>)| {
            let bucket = bucket.as_ref()?;
            Some(Exceeded { unit, per_second: bucket.per_second.get(), wait: bucket.wait(now)? })
        };
        let buckets = [("requests", &self.requests), ("bytes", &self.bytes)];
        if let Some(exceeded) = buckets.into_iter().filter_map(exceeded).max_by_key(|it| it.wait) {
            return Err(exceeded);
        }
        // Two threads may both have seen the last unit. The excess is a debt like any other.
        self.charge_requests(1, now);
        self.charge_bytes(bytes, now);
        Ok(())
    }

    /// Charges further requests that were admitted together with one.
    pub fn charge_requests(&self, requests: u64, now: Duration) {
        if let Some(bucket) = &self.requests {
            bucket.charge(requests, now);
        }
    }

    /// Charges bytes that were not known at admission, such as those of a response.
    pub fn charge_bytes(&self, bytes: u64, now: Duration) {
        if let Some(bucket) = &self.bytes {
            bucket.charge(bytes, now);
        }
    }
}

/// A budget that refills at a constant rate.
#[derive(Debug)]
pub struct Bucket {
    per_second: NonZeroU64,
    burst_ns: u64,
    /// The time at which the bucket is full again.
    full_at_ns: AtomicU64,
}

impl Bucket {
    /// A full bucket that holds the budget of `burst`, which should be enough for one unit.
    pub fn new(per_second: NonZeroU64, burst: Duration) -> Self {
        Self { per_second, burst_ns: nanos(burst), full_at_ns: AtomicU64::new(0) }
    }

    /// Takes one unit, and returns whether there was one.
    pub fn try_take(&self, now: Duration) -> bool {
        let is_available = self.wait(now).is_none();
        if is_available {
            self.charge(1, now);
        }
        is_available
    }

    /// The time until one unit is available, or `None` if it is now.
    fn wait(&self, now: Duration) -> Option<Duration> {
        let full_at_ns = self.full_at_ns.load(Ordering::Relaxed);
        let missing_ns = full_at_ns.saturating_sub(nanos(now)).saturating_add(self.cost_ns(1));
        let wait_ns = missing_ns.saturating_sub(self.burst_ns);
        (wait_ns > 0).then(|| Duration::from_nanos(wait_ns))
    }

    fn charge(&self, units: u64, now: Duration) {
        let (cost_ns, now_ns) = (self.cost_ns(units), nanos(now));
        let later = |full_at_ns: u64| Some(full_at_ns.max(now_ns).saturating_add(cost_ns));
        let _ = self.full_at_ns.try_update(Ordering::Relaxed, Ordering::Relaxed, later);
    }

    /// The time in which the bucket regains `units`.
    fn cost_ns(&self, units: u64) -> u64 {
        let cost = u128::from(units) * NANOS_PER_SECOND / u128::from(self.per_second.get());
        u64::try_from(cost).unwrap_or(u64::MAX)
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
