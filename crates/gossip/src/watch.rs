//! The suspicion timeout for one watched member: a phi accrual failure detector (Hayashibara et al.
//! 2004) with Cassandra's exponential distribution, using integer times. `gossip/watching.rs`
//! selects the members to watch.

use crate::config::Config;

/// Heartbeats that differ by at most this much may have been observed at the same time through
/// different paths. Only a heartbeat that is further ahead refutes a suspicion.
pub(crate) const SLACK: u64 = 4;
/// Number of heartbeat intervals in the sliding window.
const WINDOW: usize = 32;
/// Weight of the mean over all watched members in a watch's own mean, in samples.
const PRIOR: u64 = 4;
/// Maximum number of times that the timeout is doubled.
const MAX_BACKOFF: u32 = 6;
/// One doubling is undone after this many direct heartbeats.
const HEARTBEATS_PER_DECAY: u32 = 64;

/// The failure detector state for one member. Times are in microseconds since the caller's epoch.
#[derive(Clone, Debug)]
pub(crate) struct Watch {
    /// The watch is assigned by the rings, and lasts until they change.
    pub(crate) ring: bool,
    /// When the watch ends, unless it is assigned by the rings.
    pub(crate) until: u64,
    /// The time of the last sign of life. `counter` is the heartbeat at that time.
    alive_at: u64,
    counter: u64,
    /// When the last direct heartbeat arrived. The next one completes an interval.
    rose_at: Option<u64>,
    /// The first failure seen on the data path since then.
    failed_at: Option<u64>,
    /// When this node started to verify another node's suspicion.
    probed_at: Option<u64>,
    intervals: [u32; WINDOW],
    /// Total number of intervals observed.
    seen: usize,
    sum: u64,
    backoff: u32,
    heartbeats_since_backoff: u32,
}

/// The timeout parameters shared by all of a node's watches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    /// Mean heartbeat interval over all watched members, in microseconds.
    pub(crate) mean_interval: u64,
    factor: f64,
    min: u64,
    max: u64,
    health: u64,
}

impl Timeouts {
    pub(crate) fn new(config: &Config, mean_interval: u64, health: u64) -> Self {
        let micros =
            |span: core::time::Duration| u64::try_from(span.as_micros()).unwrap_or(u64::MAX);
        Self {
            mean_interval,
            factor: config.phi * core::f64::consts::LN_10,
            min: micros(config.suspect_after_min),
            max: micros(config.suspect_after_max),
            health,
        }
    }

    /// Returns the suspicion timeout for a mean heartbeat interval.
    pub(crate) fn timeout(&self, mean: u64) -> u64 {
        let timeout = (mean as f64 * self.factor) as u64;
        timeout.clamp(self.min, self.max).saturating_mul(self.health)
    }
}

impl Watch {
    /// Starts a watch at `now`, from the member's last known heartbeat.
    pub(crate) fn new(counter: u64, now: u64) -> Self {
        Self {
            ring: false,
            until: 0,
            alive_at: now,
            counter,
            rose_at: None,
            failed_at: None,
            probed_at: None,
            intervals: [0; WINDOW],
            seen: 0,
            sum: 0,
            backoff: 0,
            heartbeats_since_backoff: 0,
        }
    }

    pub(crate) fn counter(&self) -> u64 {
        self.counter
    }

    /// Records a direct heartbeat. Returns the interval since the previous one, if the heartbeat is
    /// new and there was one.
    pub(crate) fn on_direct_heartbeat(
        &mut self,
        counter: u64,
        timeouts: &Timeouts,
        now: u64,
    ) -> Option<u64> {
        if counter <= self.counter {
            return None;
        }
        let interval = self.rose_at.map(|at| now.saturating_sub(at).min(timeouts.max));
        if let Some(interval) = interval {
            let index = self.seen % WINDOW;
            self.sum =
                self.sum - u64::from(self.intervals[index]) + interval.min(u64::from(u32::MAX));
            self.intervals[index] = interval.min(u64::from(u32::MAX)) as u32;
            self.seen += 1;
        }
        self.rose_at = Some(now);
        self.live(counter, now);
        self.heartbeats_since_backoff += 1;
        if self.heartbeats_since_backoff >= HEARTBEATS_PER_DECAY {
            self.heartbeats_since_backoff = 0;
            self.backoff = self.backoff.saturating_sub(1);
        }
        interval
    }

    /// Records a heartbeat relayed by another member. Returns whether it counts as a sign of life.
    pub(crate) fn on_relayed_heartbeat(&mut self, counter: u64, suspected: bool, now: u64) -> bool {
        if counter <= self.counter.saturating_add(SLACK) {
            return false;
        }
        self.live(counter, now);
        if suspected {
            // Only this node cannot hear the member, so back off.
            self.backoff = (self.backoff + 1).min(MAX_BACKOFF);
            self.heartbeats_since_backoff = 0;
        }
        true
    }

    /// Restarts the timeout for a new incarnation of the member.
    pub(crate) fn on_new_incarnation(&mut self, counter: u64, now: u64) {
        self.rose_at = None;
        self.live(counter, now);
    }

    fn live(&mut self, counter: u64, now: u64) {
        self.alive_at = now;
        self.counter = counter;
        (self.failed_at, self.probed_at) = (None, None);
    }

    /// Records a failed request. Returns whether it is the first since the last sign of life.
    pub(crate) fn failed(&mut self, now: u64) -> bool {
        let is_first = self.failed_at.is_none();
        self.failed_at.get_or_insert(now);
        is_first
    }

    pub(crate) fn answered(&mut self) {
        self.failed_at = None;
    }

    /// Records that another node suspects the member at this heartbeat.
    pub(crate) fn start_probe(&mut self, counter: u64, now: u64) {
        self.probed_at.get_or_insert(now);
        self.counter = self.counter.max(counter);
    }

    pub(crate) fn timeout(&self, timeouts: &Timeouts) -> u64 {
        let seen = self.seen.min(WINDOW) as u64;
        let mean = (self.sum + PRIOR * timeouts.mean_interval) / (seen + PRIOR);
        timeouts.timeout(mean.max(timeouts.mean_interval)).saturating_mul(1 << self.backoff)
    }

    /// Returns when the member becomes suspected. The timeout is halved if another node suspects
    /// it, and quartered if this node's own requests to it fail.
    pub(crate) fn due(&self, timeouts: &Timeouts) -> u64 {
        let timeout = self.timeout(timeouts);
        let probed = self.probed_at.map(|at| at.saturating_add(timeout / 2));
        let failed = self.failed_at.map(|at| at.saturating_add(timeout / 4));
        let due = [probed, failed].into_iter().flatten().min().unwrap_or(u64::MAX);
        due.min(self.alive_at.saturating_add(timeout))
    }

    /// Extends the timeout by `span`, during which this node could not receive messages.
    pub(crate) fn extend_timeout(&mut self, span: u64, now: u64) {
        let moments =
            [&mut self.rose_at, &mut self.failed_at, &mut self.probed_at].into_iter().flatten();
        moments.chain([&mut self.alive_at]).for_each(|at| *at = now.min(at.saturating_add(span)));
    }
}

#[cfg(test)]
mod tests;
