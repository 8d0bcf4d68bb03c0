//! Which version a journal had at a past time of its leader's monotonic clock.
//!
//! A version does not tell when it was issued: it can be ahead of every wall clock, and clocks
//! differ. So the leader notes the times itself, in memory, for as long as its journal is open.

use core::time::Duration;

use bytes::Bytes;

use super::Transaction;

/// The samples are thinned out once there are this many.
const MAX_SAMPLES: usize = 1024;
/// Thinning leaves gaps of up to a sample's age divided by this.
const PRECISION: u32 = 16;

/// What a leader knows about the writes before a past time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PastVersion {
    /// All writes up to this version had been evaluated by then. So had a few later ones, perhaps,
    /// if the time is long ago.
    Known(u64),
    /// This leader did not serve the key yet. The writes above this version are later, and those up
    /// to it may be earlier or later.
    Before(u64),
}

#[derive(Debug, Default)]
pub(crate) struct Timeline {
    now: Duration,
    /// The oldest first.
    samples: Vec<Sample>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    time: Duration,
    version: u64,
}

impl Timeline {
    /// Notes the journal's highest version.
    pub(crate) fn note(&mut self, now: Duration, version: u64) {
        self.now = now;
        if self.samples.last().is_some_and(|last| last.version == version) {
            return;
        }
        if self.samples.len() >= MAX_SAMPLES {
            self.thin_out();
        }
        self.samples.push(Sample { time: now, version });
    }

    fn version_at(&self, time: Duration) -> PastVersion {
        let later = self.samples.partition_point(|sample| sample.time <= time);
        match self.samples[..later].last() {
            Some(sample) => PastVersion::Known(sample.version),
            None => PastVersion::Before(self.samples.first().map_or(0, |first| first.version)),
        }
    }

    /// Keeps the last sample before each gap, and the first of all. A lookup that would have found
    /// a removed sample finds an earlier one, so it never counts a later write as earlier.
    fn thin_out(&mut self) {
        let mut kept: Vec<Sample> = Vec::new();
        for (index, sample) in self.samples.iter().enumerate() {
            let is_needed = match (kept.last(), self.samples.get(index + 1)) {
                (Some(previous), Some(next)) => {
                    let age = self.now.saturating_sub(sample.time);
                    next.time.saturating_sub(previous.time) > age / PRECISION
                }
                _ => true,
            };
            if is_needed {
                kept.push(*sample);
            }
        }
        self.samples = kept;
    }
}

impl Transaction<'_> {
    /// The leader's monotonic time, from [`Conditions::now`](crate::Conditions::now).
    #[must_use]
    pub fn now(&self) -> Duration {
        self.timeline.now
    }

    /// Divides the versions of the rows in the range of `key` into those from before and after a
    /// time of the leader's [clock](Self::now). This journal must own the key.
    #[must_use]
    pub fn version_at(&self, key: &[u8], time: Duration) -> PastVersion {
        let moved = self.earlier.access.map_or(0, |access| access.site.ranges.version_of(key));
        match self.timeline.version_at(time) {
            PastVersion::Known(version) if version >= moved => PastVersion::Known(version),
            // The range has arrived since. Its rows have the versions of another journal, which may
            // have been behind this one.
            PastVersion::Known(_) => PastVersion::Before(moved),
            PastVersion::Before(first) => PastVersion::Before(first.max(moved)),
        }
    }

    /// The first key after the range of `key`; `None` if it is the last range, or the only one.
    #[must_use]
    pub fn end_of_range(&self, key: &[u8]) -> Option<Bytes> {
        self.earlier.access?.site.ranges.range_of(key).end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_timeline_stays_small_and_never_counts_a_later_write_as_earlier() {
        const WRITES: u64 = 100_000;
        let mut timeline = Timeline::default();
        for version in 10..=WRITES {
            timeline.note(Duration::from_millis(version), version);
            assert!(timeline.samples.len() <= MAX_SAMPLES);
        }
        assert_eq!(timeline.version_at(Duration::from_millis(9)), PastVersion::Before(10));
        for millis in (10..=WRITES).rev().step_by(7) {
            let PastVersion::Known(version) = timeline.version_at(Duration::from_millis(millis))
            else {
                panic!("{millis} ms is within the timeline");
            };
            assert!(version <= millis);
            assert!(millis - version <= (WRITES - version) / u64::from(PRECISION), "{millis}");
        }
    }
}
