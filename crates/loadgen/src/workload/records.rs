//! Owns which records there are while some are added, and which of them an operation is about.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::workload::Operation;
use crate::workload::distribution::{Distribution, Sampler};
use crate::workload::keys::MAX_RECORDS;
use crate::workload::random::Random;

/// The records of a run.
#[derive(Debug)]
pub(crate) struct Records {
    distribution: Sampler,
    /// How many there were at first, and the number of the next new one.
    loaded: u64,
    next: AtomicU64,
    /// So many of the newest may still be under way.
    under_way: u64,
}

impl Records {
    /// Each client adds one at a time.
    pub(crate) fn new(kind: Distribution, loaded: u64, clients: usize) -> Records {
        let (distribution, next) = (Sampler::new(kind, loaded), AtomicU64::new(loaded));
        Records { distribution, loaded, next, under_way: clients as u64 }
    }

    /// The record for an operation: a new one for an insert, else one that is there.
    pub(crate) fn choose(&self, operation: Operation, random: &mut Random) -> u64 {
        if operation == Operation::Insert {
            return self.next.fetch_add(1, Ordering::Relaxed) % MAX_RECORDS;
        }
        let next = self.next.load(Ordering::Relaxed);
        let newest = next.saturating_sub(self.under_way).max(self.loaded).min(MAX_RECORDS);
        self.distribution.draw(newest, random)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_records_are_read_once_they_are_there() {
        let (records, mut random) = (Records::new(Distribution::Latest, 10, 2), Random::new(1, 0));
        let newest =
            |random: &mut Random| (0..1000).map(|_| records.choose(Operation::Read, random)).max();
        assert_eq!(newest(&mut random), Some(9));
        let added: Vec<u64> =
            (0..5).map(|_| records.choose(Operation::Insert, &mut random)).collect();
        assert_eq!(added, [10, 11, 12, 13, 14]);
        assert_eq!(newest(&mut random), Some(12), "the last two may be under way");
    }
}
