//! Summaries that forget: only the current and the previous time window count.

use core::time::Duration;

use crate::Summary;

/// A [`Summary`] of the recent past, which covers between one and two windows. Windows start at
/// multiples of their length on the caller's clock, which must not go back.
#[derive(Clone, Debug)]
pub struct Windows<K, L> {
    capacity: usize,
    length: Duration,
    /// The start of the window of `current`.
    start: Duration,
    current: Summary<K, L>,
    previous: Summary<K, L>,
}

impl<K: Ord + Clone, L: Clone> Windows<K, L> {
    /// Windows of this length, each with a summary of `capacity` entries.
    ///
    /// # Panics
    /// If `capacity` or `length` is 0.
    #[must_use]
    pub fn new(capacity: usize, length: Duration) -> Self {
        assert!(!length.is_zero(), "a window has a length");
        let (current, previous) = (Summary::new(capacity), Summary::new(capacity));
        Self { capacity, length, start: Duration::ZERO, current, previous }
    }

    /// The summary in which to record an item that occurs `now`.
    pub fn at(&mut self, now: Duration) -> &mut Summary<K, L> {
        let age = now.saturating_sub(self.start);
        if age >= self.length {
            let ended = core::mem::replace(&mut self.current, Summary::new(self.capacity));
            self.previous = if age < self.length * 2 { ended } else { Summary::new(self.capacity) };
            self.start = now - Duration::from_nanos_u128(now.as_nanos() % self.length.as_nanos());
        }
        &mut self.current
    }

    /// Both windows merged, and the time that they cover.
    pub fn recent(&mut self, now: Duration) -> (Summary<K, L>, Duration) {
        let mut merged = self.at(now).clone();
        merged.merge(&self.previous);
        (merged, now.saturating_sub(self.start.saturating_sub(self.length)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recent(windows: &mut Windows<u8, ()>, seconds: u64) -> (u64, u64) {
        let (summary, covered) = windows.recent(Duration::from_secs(seconds));
        (summary.total(), covered.as_secs())
    }

    #[test]
    fn an_item_counts_until_the_end_of_the_next_window() {
        let mut windows = Windows::new(4, Duration::from_secs(10));
        windows.at(Duration::from_secs(3)).record(1, 0, || ());
        assert_eq!(recent(&mut windows, 4), (1, 4));
        windows.at(Duration::from_secs(12)).record(1, 0, || ());
        assert_eq!(recent(&mut windows, 19), (2, 19));
        assert_eq!(recent(&mut windows, 20), (1, 10));
        assert_eq!(recent(&mut windows, 31), (0, 11));
    }

    #[test]
    fn a_long_silence_empties_both_windows() {
        let mut windows = Windows::new(4, Duration::from_secs(10));
        windows.at(Duration::from_secs(3)).record(1, 0, || ());
        assert_eq!(recent(&mut windows, 25), (0, 15));
    }
}
