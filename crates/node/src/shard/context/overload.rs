//! Keeps the queue shorter than the timeouts of its requests.
//!
//! The limit on operations allows about a tenth of a second's work. Clients with shorter timeouts
//! could fill it with requests that all run, and all end too late. Once requests miss their
//! deadlines behind a queue, a lower limit therefore applies to those with short timeouts.

use core::time::Duration;

/// With fewer operations in flight, a missed deadline has another cause than a queue.
const MIN_LIMIT: usize = 64;
/// Requests with longer timeouts are subject only to the usual limit.
const SHORT_TIMEOUT: Duration = Duration::from_secs(1);
/// The lower limit ends this long after the last missed deadlines. Otherwise it would permanently
/// throttle requests that are slow for another reason, such as a distant replica.
const LASTS: Duration = Duration::from_secs(10);

/// A request that has been timed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) started_at: Duration,
    pub(super) timeout: Duration,
    /// The operations that were in flight when it started.
    pub(super) operations: usize,
}

#[derive(Debug, Default)]
pub(super) struct Overload {
    has_missed_last: bool,
    limit: usize,
    until: Duration,
}

impl Overload {
    /// Whether a request is likely to end in time behind this many operations.
    pub(super) fn admits(&self, now: Duration, timeout: Duration, operations: usize) -> bool {
        now >= self.until || timeout > SHORT_TIMEOUT || operations < self.limit
    }

    /// Adapts the limit to a request that has just ended.
    pub(super) fn record(&mut self, now: Duration, sample: Sample) {
        let Sample { started_at, timeout, operations } = sample;
        let took = now.saturating_sub(started_at);
        let has_missed = took >= timeout - timeout / 8 && operations >= MIN_LIMIT;
        // One miss may be a request for a partition that has no quorum.
        let limit = if core::mem::replace(&mut self.has_missed_last, has_missed) && has_missed {
            self.until = now.saturating_add(LASTS);
            operations / 2
        } else if took > timeout / 2 {
            self.limit - self.limit / 8
        } else if operations >= self.limit / 2 {
            self.limit + self.limit / 16
        } else {
            self.limit
        };
        self.limit = limit.max(MIN_LIMIT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const TIMEOUT: Duration = Duration::from_millis(50);

    /// Times requests for a minute, behind as many of `offered` operations as are admitted. Returns
    /// the share that has ended in time, in percent, and the fewest operations in flight.
    fn run(offered: usize, response_time: fn(u32) -> Duration) -> (u32, usize) {
        let (mut overload, mut now) = (Overload::default(), Duration::ZERO);
        let (mut all, mut in_time, mut fewest) = (0, 0, offered);
        while now < 60_000 * MS {
            let operations = (0..offered).filter(|n| overload.admits(now, TIMEOUT, *n)).count();
            let sample = Sample { started_at: now, timeout: TIMEOUT, operations };
            let took = response_time(operations as u32);
            now += took.min(TIMEOUT);
            overload.record(now, sample);
            assert!(overload.admits(now, 5000 * MS, offered), "a patient request can wait");
            all += 1;
            in_time += u32::from(took < TIMEOUT);
            fewest = fewest.min(operations);
        }
        (100 * in_time / all, fewest)
    }

    #[test]
    fn a_queue_that_outlasts_the_timeouts_is_shortened_but_not_emptied() {
        let (in_time, fewest) = run(2048, |operations| MS * operations / 20);
        assert!(in_time >= 98 && fewest > 400, "{in_time}% in time, with {fewest} in flight");
    }

    #[test]
    fn requests_that_are_slow_but_in_time_are_not_limited() {
        assert_eq!(run(2048, |_| 40 * MS), (100, 2048));
    }
}
