//! How long the parts of requests take: for operators who want to know where the time goes. Each
//! shard counts for itself, and the shell adds what only it sees.

use core::time::Duration;

/// A part of a request's way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestPhase {
    /// A request waits to be begun.
    Begin,
    /// A read, from its begin to the answer.
    Read,
    /// A write, from its begin to the answer.
    Write,
    /// What is appended waits for the shard's batch before it.
    LogBatch,
    /// Its own batch waits until the log thread takes it.
    LogQueue,
    /// It is written to the log.
    LogWrite,
    /// The disk has it.
    LogSync,
    /// The shard hears of that.
    LogReport,
    /// This node's own replica of a write it coordinates, from sending it to being durable.
    OwnWrite,
    /// Another replica's answer to a write, with both ways.
    PeerWrite,
    /// Another replica's answer to a read, with both ways.
    PeerRead,
}

impl RequestPhase {
    /// All of them, in the order in which a write meets them.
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

    /// As operators see it.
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

/// How many times are told apart: each bucket reaches twice as far as the one before.
const BUCKETS: usize = 24;
/// How far the first one reaches.
const FIRST: Duration = Duration::from_micros(4);

/// How long something took, each time.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Spread {
    /// How often it took so long; the last bucket takes all that is longer.
    counts: [u64; BUCKETS],
    total: Duration,
}

impl Spread {
    /// Notes one time.
    pub fn add(&mut self, took: Duration) {
        let reached = took.as_nanos().div_ceil(FIRST.as_nanos()).max(1);
        let bucket = reached.next_power_of_two().trailing_zeros() as usize;
        self.counts[bucket.min(BUCKETS - 1)] += 1;
        self.total = self.total.saturating_add(took);
    }

    /// Adds what another has noted.
    pub fn merge(&mut self, other: &Self) {
        for (count, more) in self.counts.iter_mut().zip(&other.counts) {
            *count += more;
        }
        self.total = self.total.saturating_add(other.total);
    }

    /// All times together.
    #[must_use]
    pub fn total(&self) -> Duration {
        self.total
    }

    /// How many were noted.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// For each bucket how far it reaches, and how many times lie in it. The last one has no end.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> + '_ {
        let reach = |bucket: usize| {
            if bucket + 1 == BUCKETS { Duration::MAX } else { FIRST * (1 << bucket) }
        };
        self.counts.iter().enumerate().map(move |(bucket, count)| (reach(bucket), *count))
    }

    /// The end of the bucket in which this part of the times lies, from 0 to 1; zero if there are
    /// none.
    #[must_use]
    pub fn quantile(&self, part: f64) -> Duration {
        let wanted = (self.count() as f64 * part).ceil().max(1.0) as u64;
        let mut seen = 0;
        let found = self.buckets().find(|(_, count)| {
            seen += count;
            seen >= wanted
        });
        found.map_or(Duration::ZERO, |(reach, _)| reach.min(FIRST * (1 << (BUCKETS - 1))))
    }
}

/// The times of all phases.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Phases([Spread; RequestPhase::ALL.len()]);

impl Phases {
    /// Notes how long one took.
    pub fn add(&mut self, phase: RequestPhase, took: Duration) {
        self.0[phase as usize].add(took);
    }

    /// Adds what another has noted.
    pub fn merge(&mut self, other: &Self) {
        for (spread, more) in self.0.iter_mut().zip(&other.0) {
            spread.merge(more);
        }
    }

    /// How long one took.
    #[must_use]
    pub fn of(&self, phase: RequestPhase) -> &Spread {
        &self.0[phase as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_lie_in_the_bucket_that_just_reaches_them() {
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
    fn every_phase_has_a_place_and_a_name_of_its_own() {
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
