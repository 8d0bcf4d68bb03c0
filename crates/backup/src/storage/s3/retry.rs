//! When to repeat a failed request. Pure: the caller measures and sleeps.

use std::time::Duration;

/// Outlasts a restart of the server, or a burst of throttling.
const BUDGET: Duration = Duration::from_secs(60);
/// Short, because a location that has never worked is probably mistyped.
const FIRST_BUDGET: Duration = Duration::from_secs(3);
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const MAX_PAUSE: Duration = Duration::from_secs(8);
/// An upload on a slow link can outlast the budget. It counts only this much, so it is retried too.
const MAX_COST: Duration = Duration::from_secs(20);

/// The failed attempts of one request.
pub(super) struct Retries {
    max_attempts: u32,
    failed: u32,
    spent: Duration,
}

impl Retries {
    pub(super) fn new(max_attempts: u32) -> Self {
        Self { max_attempts, failed: 0, spent: Duration::ZERO }
    }

    /// The pause after an attempt that failed after `took`, or `None` to give up.
    pub(super) fn pause(
        &mut self,
        has_worked: bool,
        took: Duration,
        random: u32,
    ) -> Option<Duration> {
        let longest = (FIRST_PAUSE * (1 << self.failed.min(16))).min(MAX_PAUSE);
        self.failed += 1;
        self.spent += took.min(MAX_COST);
        let left = if has_worked { BUDGET } else { FIRST_BUDGET }.saturating_sub(self.spent);
        if self.failed >= self.max_attempts || left.is_zero() {
            return None;
        }
        let pause = longest.mul_f64(0.5 + f64::from(random % 1000) / 2000.0).min(left);
        self.spent += pause;
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pauses(max_attempts: u32, has_worked: bool, took: Duration) -> Vec<Duration> {
        let mut retries = Retries::new(max_attempts);
        std::iter::from_fn(|| retries.pause(has_worked, took, 0)).take(1000).collect()
    }

    #[test]
    fn retries_last_a_minute_only_once_the_location_has_worked() {
        let total =
            |has_worked| pauses(u32::MAX, has_worked, Duration::ZERO).iter().sum::<Duration>();
        assert_eq!([total(false), total(true)], [3, 60].map(Duration::from_secs));
        assert_eq!(pauses(3, true, Duration::ZERO), [50, 100].map(Duration::from_millis));
    }

    #[test]
    fn a_long_upload_that_breaks_is_retried() {
        assert_eq!(pauses(u32::MAX, true, Duration::from_secs(600)).len(), 2);
    }
}
