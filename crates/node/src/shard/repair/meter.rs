//! Counts transferred bytes so that a rate-limited transfer is distinguishable from a stalled one.
//!
//! At a low rate, one page is followed by a pause of minutes. The bytes of a step are therefore
//! counted evenly over that pause, and the total stands still only if the transfer does.

use core::time::Duration;

#[derive(Debug, Default)]
pub(super) struct Meter {
    /// The bytes of all steps, including the last.
    total: u64,
    last_step: u64,
    pause: Duration,
    pause_ends: Duration,
}

impl Meter {
    /// Records a step that is followed by `pause`.
    pub(super) fn record(&mut self, now: Duration, bytes: u64, pause: Duration) {
        let total = self.total.saturating_add(bytes);
        *self = Self { total, last_step: bytes, pause, pause_ends: now.saturating_add(pause) };
    }

    pub(super) fn bytes(&self, now: Duration) -> u64 {
        let remaining = self.pause_ends.saturating_sub(now).min(self.pause).as_micros();
        let pending = (u128::from(self.last_step) * remaining).checked_div(self.pause.as_micros());
        self.total - pending.unwrap_or(0) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_step_is_counted_over_its_pause() {
        let (mut meter, seconds) = (Meter::default(), Duration::from_secs);
        meter.record(seconds(0), 50, Duration::ZERO);
        assert_eq!(meter.bytes(seconds(0)), 50);
        meter.record(seconds(10), 1000, seconds(100));
        assert_eq!([10, 11, 110, 500].map(|at| meter.bytes(seconds(at))), [50, 60, 1050, 1050]);
    }
}
