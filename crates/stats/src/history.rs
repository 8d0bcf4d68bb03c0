//! A ring of samples, one per tick. It does not know what a sample holds or how samples add up.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

/// The samples of the latest ticks. A tick may have none, for example if the process was paused.
#[derive(Clone, Debug)]
pub struct History<T> {
    ticks: u64,
    /// The oldest first.
    samples: VecDeque<(u64, T)>,
}

impl<T> History<T> {
    /// A history that reaches back this many ticks, including the newest.
    #[must_use]
    pub fn new(ticks: u64) -> Self {
        Self { ticks, samples: VecDeque::new() }
    }

    /// Adds the sample of a tick, and drops those that are now too old.
    ///
    /// # Panics
    /// If `tick` is not later than that of the previous sample.
    pub fn push(&mut self, tick: u64, sample: T) {
        assert!(self.samples.back().is_none_or(|(last, _)| *last < tick), "ticks increase");
        while self.samples.front().is_some_and(|(first, _)| tick - first >= self.ticks) {
            self.samples.pop_front();
        }
        self.samples.push_back((tick, sample));
    }

    /// The samples with their age in ticks, the newest first. The newest has age 0.
    pub fn by_age(&self) -> impl Iterator<Item = (u64, &T)> {
        let newest = self.samples.back().map_or(0, |(tick, _)| *tick);
        self.samples.iter().rev().map(move |(tick, sample)| (newest - tick, sample))
    }

    /// Sums the samples into at most `steps` steps of `step` ticks, the newest first. A step
    /// without samples is `None`. Steps go by age, so those of machines whose clocks differ line
    /// up.
    ///
    /// # Panics
    /// If `step` is 0.
    pub fn downsample<S: Default>(
        &self,
        step: u64,
        steps: usize,
        mut add: impl FnMut(&mut S, &T),
    ) -> Vec<Option<S>> {
        let mut sums: Vec<Option<S>> = Vec::new();
        for (age, sample) in self.by_age() {
            let Some(index) = usize::try_from(age / step).ok().filter(|it| *it < steps) else {
                break;
            };
            sums.resize_with(index + 1, || None);
            add(sums[index].get_or_insert_default(), sample);
        }
        sums
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sums(ticks: impl IntoIterator<Item = u64>, step: u64, steps: usize) -> Vec<Option<u64>> {
        let mut history = History::new(10);
        ticks.into_iter().for_each(|tick| history.push(tick, tick));
        history.downsample(step, steps, |sum, sample| *sum += sample)
    }

    #[test]
    fn steps_count_back_from_the_newest_sample() {
        assert_eq!(sums(1..=5, 2, 9), [Some(5 + 4), Some(3 + 2), Some(1)]);
        assert_eq!(sums(1..=5, 2, 1), [Some(5 + 4)]);
        assert_eq!(sums([], 2, 9), []);
    }

    #[test]
    fn a_pause_leaves_a_gap() {
        assert_eq!(sums([1, 2, 7], 2, 9), [Some(7), None, Some(2), Some(1)]);
    }

    #[test]
    fn old_samples_are_dropped() {
        assert_eq!(sums(1..=100, 1, 99).len(), 10);
        assert_eq!(sums([1, 11], 1, 99), [Some(11)]);
    }
}
