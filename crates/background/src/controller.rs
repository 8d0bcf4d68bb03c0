//! [`Controller`]: sets the number of slots from the response times of requests.

use core::time::Duration;

use crate::{MAX_SLOTS, MIN_SLOTS};

/// The time between two decisions.
pub(crate) const INTERVAL: Duration = Duration::from_millis(100);
/// Requests are late beyond one and a half times their usual time, plus this.
const LATE_MARGIN: Duration = Duration::from_micros(500);
/// The load may have fallen, so the usual time is measured again after this many intervals.
const MAX_AGE: u32 = 300;

#[derive(Clone, Debug)]
pub(crate) struct Controller {
    slots: u32,
    /// The response time without background work, once that has been seen.
    usual: Option<Duration>,
    /// The intervals since `usual` was last measured.
    age: u32,
    was_late: bool,
    interval_end: Duration,
    seen: Observations,
}

/// What has happened in the current interval.
#[derive(Clone, Debug, Default)]
struct Observations {
    /// The sums of the response times in microseconds, and of their squares.
    micros: u128,
    squares: u128,
    is_overloaded: bool,
    /// The most slots that one kind of work has had in flight.
    used: u32,
    has_finished_step: bool,
}

impl Observations {
    /// The mean response time, with each request weighted by its duration. A stall that holds up
    /// one timed request has also held up all that arrived meanwhile.
    fn response_time(&self) -> Option<Duration> {
        let micros = self.squares.checked_div(self.micros)?;
        Some(Duration::from_micros(micros.try_into().unwrap_or(u64::MAX)))
    }
}

impl Controller {
    pub(crate) fn new() -> Self {
        Self {
            slots: MAX_SLOTS,
            usual: None,
            age: 0,
            was_late: false,
            interval_end: Duration::ZERO,
            seen: Observations::default(),
        }
    }

    pub(crate) fn slots(&self) -> u32 {
        self.slots
    }

    pub(crate) fn was_late(&self) -> bool {
        self.was_late
    }

    pub(crate) fn record_request(&mut self, took: Duration) {
        let micros = took.as_micros().min(u32::MAX.into());
        self.seen.micros += micros;
        self.seen.squares += micros * micros;
    }

    pub(crate) fn record_overload(&mut self) {
        self.seen.is_overloaded = true;
    }

    pub(crate) fn record_use(&mut self, slots: u32) {
        self.seen.used = self.seen.used.max(slots);
    }

    pub(crate) fn record_finished_step(&mut self) {
        self.seen.has_finished_step = true;
    }

    pub(crate) fn is_due(&self, now: Duration) -> bool {
        now >= self.interval_end
    }

    /// Ends the interval. `in_flight` is the most slots that one kind of work holds now.
    pub(crate) fn decide(&mut self, now: Duration, in_flight: u32) {
        let seen = core::mem::take(&mut self.seen);
        self.adjust(&seen);
        // After a second without any request or step, the server is idle.
        if in_flight == 0 && now >= self.interval_end.saturating_add(10 * INTERVAL) {
            self.adjust(&Observations::default());
        }
        self.seen.used = in_flight;
        self.interval_end = now.saturating_add(INTERVAL);
    }

    fn adjust(&mut self, seen: &Observations) {
        let response_time = seen.response_time();
        let limit = self.usual.map(|usual| usual + usual / 2 + LATE_MARGIN);
        let is_slow = response_time.zip(limit).is_some_and(|(took, limit)| took > limit);
        self.was_late = is_slow || seen.is_overloaded;
        let grown = self.slots + if seen.has_finished_step { self.slots / 4 } else { 0 };
        let slots = match response_time {
            Some(took) if !self.learn(took, seen.used) => MIN_SLOTS,
            _ if self.was_late => self.slots.min(seen.used) / 2,
            // Slots that were not in use have not been shown to be harmless.
            Some(_) => grown.min(seen.used.saturating_mul(2)),
            None if seen.used > 0 => grown,
            None => MAX_SLOTS,
        };
        self.slots = slots.clamp(MIN_SLOTS, MAX_SLOTS);
    }

    /// Updates the usual time. Returns false if background work has to stay at its minimum, so that
    /// the usual time can be measured.
    fn learn(&mut self, took: Duration, used: u32) -> bool {
        // Learn only while background work is at its minimum. Otherwise the delay that the work
        // causes would become usual, and allow yet more work.
        if self.slots > MIN_SLOTS && used > MIN_SLOTS {
            self.age += 1;
            return self.usual.is_some() && self.age < MAX_AGE;
        }
        // The steps from before the drop to the minimum were still in flight.
        if core::mem::take(&mut self.age) > 0 && used > MIN_SLOTS {
            return false;
        }
        // A step down undoes a step up, so the estimate rests at the median.
        let step = |usual: Duration| took.clamp(usual - usual / 5, usual + usual / 4);
        let moved = self.usual.map(step);
        self.usual = moved.or(Some(took));
        moved == Some(took)
    }
}
