//! Computes the scheduled start times of an open loop's operations. Reads no clock.

use std::str::FromStr;
use std::time::{Duration, Instant};

use crate::Error;

const SECOND: u128 = 1_000_000_000;
const MAX_RATE: u64 = 100_000_000;

/// Operations per second, constant or a linear ramp. Parse it from `5000` or `1000..5000`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rate {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

impl Rate {
    pub(crate) fn constant(rate: u64) -> Rate {
        Rate { from: rate, to: rate }
    }

    /// Whether the rate changes during the run.
    pub fn is_ramp(self) -> bool {
        self.from != self.to
    }

    /// The mean rate over the whole run.
    pub(crate) fn mean(self) -> u64 {
        (self.from + self.to) / 2
    }
}

impl FromStr for Rate {
    type Err = Error;

    fn from_str(text: &str) -> Result<Rate, Error> {
        Rate::parse(text).map_err(Error::Invalid)
    }
}

impl Rate {
    fn parse(text: &str) -> Result<Rate, String> {
        let (from, to) = text.split_once("..").unwrap_or((text, text));
        let rate =
            |text: &str| text.trim().parse().ok().filter(|rate| (1..=MAX_RATE).contains(rate));
        match (rate(from), rate(to)) {
            (Some(from), Some(to)) => Ok(Rate { from, to }),
            _ => Err("expected a rate such as 5000, or a linear ramp such as 1000..5000".into()),
        }
    }
}

/// The scheduled start time of each operation. Times are computed from the first one, so they do
/// not drift.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Schedule {
    first: Instant,
    /// The initial rate, in operations per second.
    rate: u64,
    /// `None` for a constant rate.
    ramp: Option<Ramp>,
}

/// A linear change of the rate. Times are in seconds since the first operation.
#[derive(Debug, Clone, Copy)]
struct Ramp {
    begin: f64,
    length: f64,
    /// The total change of the rate, in operations per second.
    rise: f64,
}

impl Schedule {
    pub(crate) fn new(first: Instant, rate: u64) -> Schedule {
        assert!(rate > 0, "the rate must be positive");
        Schedule { first, rate, ramp: None }
    }

    /// Holds the initial rate for `warm_up`, then changes it linearly over `length`.
    pub(crate) fn ramp(
        first: Instant,
        rate: Rate,
        warm_up: Duration,
        length: Duration,
    ) -> Schedule {
        let rise = rate.to as f64 - rate.from as f64;
        let (begin, length) = (warm_up.as_secs_f64(), length.as_secs_f64());
        let ramp = (rise != 0.0).then_some(Ramp { begin, length, rise });
        Schedule { ramp, ..Schedule::new(first, rate.from) }
    }

    /// The scheduled start of operation `number`, counting from 0.
    pub(crate) fn intended(&self, number: u64) -> Instant {
        if let Some(ramp) = self.ramp {
            let after = ramp.time(self.rate as f64, number as f64);
            return self.first + Duration::from_secs_f64(after);
        }
        let nanos = u128::from(number) * SECOND / u128::from(self.rate);
        self.first + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX / 2))
    }

    /// The number of operations scheduled at or before `now`.
    pub(crate) fn due(&self, now: Instant) -> u64 {
        let Some(elapsed) = now.checked_duration_since(self.first) else { return 0 };
        if let Some(ramp) = self.ramp {
            let mut due = ramp.count(self.rate as f64, elapsed.as_secs_f64()) as u64;
            // Correct for floating-point rounding.
            while self.intended(due) <= now {
                due += 1;
            }
            while due > 0 && self.intended(due - 1) > now {
                due -= 1;
            }
            return due;
        }
        let due = ((elapsed.as_nanos() + 1) * u128::from(self.rate)).div_ceil(SECOND);
        u64::try_from(due).unwrap_or(u64::MAX)
    }
}

impl Ramp {
    /// The number of operations up to `time`, given the initial `rate`.
    fn count(self, rate: f64, time: f64) -> f64 {
        let on_ramp = (time - self.begin).clamp(0.0, self.length);
        let after = (time - self.begin - self.length).max(0.0);
        rate * time + self.rise * (on_ramp * on_ramp / (2.0 * self.length) + after)
    }

    /// The inverse of `count`: the time at which that many operations have started.
    fn time(self, rate: f64, count: f64) -> f64 {
        let (before, end) = (rate * self.begin, self.begin + self.length);
        let all = self.count(rate, end);
        if count <= before {
            count / rate
        } else if count >= all {
            end + (count - all) / (rate + self.rise)
        } else {
            // Solve rate * t + rise * t^2 / (2 * length) = count - before, in the form that avoids
            // catastrophic cancellation.
            let left = count - before;
            let root = (rate * rate + 2.0 * self.rise * left / self.length).max(0.0).sqrt();
            self.begin + 2.0 * left / (rate + root)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_start_at_the_rate_without_drift() {
        let first = Instant::now();
        for rate in [1, 3, 7, 1000, 99_999, 100_000_000] {
            let schedule = Schedule::new(first, rate);
            assert_eq!(schedule.intended(0), first);
            assert_eq!(schedule.intended(rate), first + Duration::from_secs(1), "{rate}");
            assert_eq!(schedule.intended(rate * 3600), first + Duration::from_secs(3600), "{rate}");
        }
    }

    #[test]
    fn an_operation_is_due_exactly_at_its_scheduled_time() {
        let first = Instant::now() + Duration::from_secs(1);
        let nano = Duration::from_nanos(1);
        for rate in [1, 3, 7, 1000, 99_999, 100_000_000] {
            let schedule = Schedule::new(first, rate);
            assert_eq!(schedule.due(first - nano), 0);
            for number in [0, 1, 2, 3, 1000, 12_345_678] {
                let intended = schedule.intended(number);
                assert_eq!(schedule.due(intended), number + 1, "{rate} {number}");
                assert_eq!(schedule.due(intended - nano), number, "{rate} {number}");
            }
        }
    }

    #[test]
    fn a_ramp_has_the_right_initial_mean_and_final_rate() {
        let (first, second) = (Instant::now(), Duration::from_secs(1));
        for (from, to) in [(100, 900), (900, 100), (1, 5)] {
            let schedule = Schedule::ramp(first, Rate { from, to }, second, 10 * second);
            let due = |seconds: f64| schedule.due(first + Duration::from_secs_f64(seconds));
            assert!(due(1.0).abs_diff(from) <= 1, "{from} to {to}: {}", due(1.0));
            let all = due(11.0) - due(1.0);
            assert!(all.abs_diff(5 * (from + to)) <= 1, "{from} to {to}: {all}");
            assert!((due(12.0) - due(11.0)).abs_diff(to) <= 1, "{from} to {to}");
            for number in 0..due(12.0) {
                let intended = schedule.intended(number);
                assert!(intended < schedule.intended(number + 1), "{from} to {to}: {number}");
                assert_eq!(schedule.due(intended), number + 1, "{from} to {to}: {number}");
            }
        }
    }

    #[test]
    fn a_rate_is_one_or_two_numbers() {
        assert_eq!("5000".parse().ok(), Some(Rate::constant(5000)));
        assert_eq!("1000..5000".parse().ok(), Some(Rate { from: 1000, to: 5000 }));
        for text in ["", "0", "fast", "5..", "1..0", "100000001"] {
            assert!(text.parse::<Rate>().is_err(), "{text}");
        }
    }
}
