//! Binary search for the highest rate at which a condition holds. The caller does the measuring.

/// The search ends when the lowest failing rate is within this factor of the highest passing one.
const TOLERANCE: f64 = 1.05;
/// The search starts no lower. A stall can make the estimate so low that no operation is due in a
/// trial, which would count as failing.
const MIN_FIRST_RATE: u64 = 100;

/// The bounds found so far, in operations per second.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RateSearch {
    first: u64,
    good: Option<u64>,
    bad: Option<u64>,
    /// Whether the last trial was the first failure at its rate.
    is_repeating: bool,
}

/// What a trial has shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    Holds,
    /// The trial has failed, and its rate is tried again. A single stall would otherwise cap the
    /// whole search.
    Repeat,
    TooFast,
}

impl RateSearch {
    pub(crate) fn new(first: u64) -> RateSearch {
        RateSearch { first: first.max(MIN_FIRST_RATE), good: None, bad: None, is_repeating: false }
    }

    /// The next rate to try, or `None` when the search is over.
    pub(crate) fn next(&self) -> Option<u64> {
        match (self.good, self.bad) {
            (None, None) => Some(self.first),
            (Some(good), None) => good.checked_mul(2),
            (None, Some(bad)) => Some(bad / 2).filter(|rate| *rate > 0),
            (Some(good), Some(bad)) => {
                let between = (good as f64 * bad as f64).sqrt().round() as u64;
                let is_over =
                    bad as f64 / good as f64 <= TOLERANCE || between <= good || between >= bad;
                (!is_over).then_some(between)
            }
        }
    }

    pub(crate) fn tried(&mut self, rate: u64, holds: bool) -> Verdict {
        let was_repeating = std::mem::take(&mut self.is_repeating);
        if holds {
            self.good = Some(rate);
            Verdict::Holds
        } else if was_repeating {
            self.bad = Some(rate);
            Verdict::TooFast
        } else {
            self.is_repeating = true;
            Verdict::Repeat
        }
    }

    /// The highest rate at which the condition held.
    pub(crate) fn best(&self) -> Option<u64> {
        self.good
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a search in which all rates up to `limit` pass. Returns the result and the number of
    /// rates that were tried.
    fn search(first: u64, limit: u64) -> (Option<u64>, usize) {
        let mut search = RateSearch::new(first);
        let mut tries = 0;
        while let Some(rate) = search.next() {
            if search.tried(rate, rate <= limit) != Verdict::Repeat {
                tries += 1;
            }
        }
        (search.best(), tries)
    }

    #[test]
    fn finds_the_highest_passing_rate_in_few_trials() {
        for limit in [1, 7, 900, 1000, 1001, 34_567, 1_000_000] {
            for first in [500, 5000, 60_000] {
                let (best, tries) = search(first, limit);
                let best = best.unwrap();
                let is_near = best as f64 >= limit as f64 / TOLERANCE - 1.0;
                assert!(best <= limit && is_near, "{first} {limit}: {best}");
                assert!(tries <= 22, "{first} {limit}: {tries} tries");
            }
        }
        assert!(search(10_000, 12_000).1 <= 6);
    }

    #[test]
    fn a_low_estimate_does_not_end_the_search() {
        let mut search = RateSearch::new(0);
        while let Some(rate) = search.next() {
            // Below 4 per second, no operation is due in a trial of 300 ms.
            search.tried(rate, (4..=800).contains(&rate));
        }
        assert_eq!(search.best(), Some(800));
    }

    #[test]
    fn one_noisy_trial_does_not_change_the_result() {
        for noisy in 0..3 {
            let mut disturbed = RateSearch::new(1000);
            let mut trial = 0;
            while let Some(rate) = disturbed.next() {
                disturbed.tried(rate, rate <= 5000 && trial != noisy);
                trial += 1;
            }
            assert_eq!(disturbed.best(), search(1000, 5000).0, "trial {noisy}");
        }
    }

    #[test]
    fn finds_no_rate_if_all_fail() {
        assert_eq!(search(1000, 0).0, None);
    }
}
