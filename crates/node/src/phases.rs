//! Latency histograms for the phases of a request. Each shard keeps its own, and the I/O layer adds
//! the phases that only it can see.

use core::time::Duration;

/// A phase in the handling of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestPhase {
    /// Queueing before the request starts.
    Begin,
    /// A read, from its start to the response.
    Read,
    /// A write, from its start to the response.
    Write,
    /// An append waits for the shard's previous batch.
    LogBatch,
    /// The append's batch waits for the log thread.
    LogQueue,
    /// The batch is written to the write-ahead log.
    LogWrite,
    /// The write-ahead log is synced to disk.
    LogSync,
    /// The completion travels back to the shard.
    LogReport,
    /// The coordinator's write to its own replica, from submission until it is durable.
    OwnWrite,
    /// The round trip of a write to another replica.
    PeerWrite,
    /// The round trip of a read from another replica.
    PeerRead,
}

impl RequestPhase {
    /// All phases, in the order in which a write passes through them, followed by those of reads.
    pub const ALL: [Self; 11] = [
        Self::Begin,
        Self::LogBatch,
        Self::LogQueue,
        Self::LogWrite,
        Self::LogSync,
        Self::LogReport,
        Self::OwnWrite,
        Self::PeerWrite,
        Self::Write,
        Self::PeerRead,
        Self::Read,
    ];

    /// The phase's name in metrics and reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Begin => "begin",
            Self::Read => "read",
            Self::Write => "write",
            Self::LogBatch => "log_batch",
            Self::LogQueue => "log_queue",
            Self::LogWrite => "log_write",
            Self::LogSync => "log_sync",
            Self::LogReport => "log_report",
            Self::OwnWrite => "own_write",
            Self::PeerWrite => "peer_write",
            Self::PeerRead => "peer_read",
        }
    }
}

/// Number of histogram buckets. Each upper bound is twice the previous one.
const BUCKETS: usize = 24;
/// Upper bound of the first bucket.
const FIRST_BOUND: Duration = Duration::from_micros(4);

/// A latency histogram with exponential buckets.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Spread {
    /// Samples per bucket. The last bucket is unbounded.
    counts: [u64; BUCKETS],
    total: Duration,
}

impl Spread {
    /// Records one sample.
    pub fn add(&mut self, took: Duration) {
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let reached = nanos.div_ceil(FIRST_BOUND.as_nanos() as u64).max(1);
        let bucket = reached.next_power_of_two().trailing_zeros() as usize;
        self.counts[bucket.min(BUCKETS - 1)] += 1;
        self.total = self.total.saturating_add(took);
    }

    /// Adds the samples of another histogram.
    pub fn merge(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(&other.counts) {
            *count += more;
        }
        self.total = self.total.saturating_add(other.total);
    }

    /// The sum of all samples.
    #[must_use]
    pub fn total(&self) -> Duration {
        self.total
    }

    /// The number of samples.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The upper bound and sample count of each bucket. The last bound is [`Duration::MAX`].
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> + '_ {
        let upper_bound = |bucket: usize| {
            if bucket + 1 == BUCKETS { Duration::MAX } else { FIRST_BOUND * (1 << bucket) }
        };
        self.counts.iter().enumerate().map(move |(bucket, count)| (upper_bound(bucket), *count))
    }

    /// The upper bound of the bucket that contains the quantile `part`, from 0 to 1; zero if there
    /// are no samples.
    #[must_use]
    pub fn quantile(&self, part: f64) -> Duration {
        let wanted = (self.count() as f64 * part).ceil().max(1.0) as u64;
        let mut seen = 0;
        let found = self.buckets().find(|(_, count)| {
            seen += count;
            seen >= wanted
        });
        found.map_or(Duration::ZERO, |(upper_bound, _)| {
            upper_bound.min(FIRST_BOUND * (1 << (BUCKETS - 1)))
        })
    }
}

/// One latency histogram per phase.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Phases([Spread; RequestPhase::ALL.len()]);

impl Phases {
    /// Records the duration of a phase.
    pub fn add(&mut self, phase: RequestPhase, took: Duration) {
        self.0[phase as usize].add(took);
    }

    /// Adds the samples of another set of histograms.
    pub fn merge(&mut self, other: &Self) {
        for (spread, more) in self.0.iter_mut().zip(&other.0) {
            spread.merge(more);
        }
    }

    /// The histogram of a phase.
    #[must_use]
    pub fn of(&self, phase: RequestPhase) -> &Spread {
        &self.0[phase as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_falls_into_the_smallest_bucket_that_fits() {
        let us = Duration::from_micros;
        let mut spread = Spread::default();
        for took in [us(0), us(4), us(5), us(8), us(9), Duration::from_secs(3600)] {
            spread.add(took);
        }
        let buckets: Vec<_> = spread.buckets().filter(|(_, count)| *count > 0).collect();
        assert_eq!(buckets, [(us(4), 2), (us(8), 2), (us(16), 1), (Duration::MAX, 1)]);
        assert_eq!((spread.count(), spread.total()), (6, us(26) + Duration::from_secs(3600)));
        assert_eq!((spread.quantile(0.0), spread.quantile(0.5)), (us(4), us(8)));
        assert!(spread.quantile(1.0) > Duration::from_secs(30));
        assert_eq!(Spread::default().quantile(0.5), Duration::ZERO);
    }

    #[test]
    fn every_phase_has_its_own_histogram_and_name() {
        let mut phases = Phases::default();
        for (times, phase) in (1..).zip(RequestPhase::ALL) {
            (0..times).for_each(|_| phases.add(phase, Duration::from_millis(1)));
        }
        let names: std::collections::BTreeSet<_> = RequestPhase::ALL.map(RequestPhase::name).into();
        assert_eq!(names.len(), RequestPhase::ALL.len());
        for (times, phase) in (1..).zip(RequestPhase::ALL) {
            assert_eq!(phases.of(phase).count(), times);
        }
        let same = phases;
        phases.merge(&same);
        assert_eq!(phases.of(RequestPhase::Begin).count(), 2);
    }
}
