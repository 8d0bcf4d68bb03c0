//! Tracks the number of records as inserts add to it, and chooses the record for each operation.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::workload::Operation;
use crate::workload::distribution::{Distribution, Sampler};
use crate::workload::keys::MAX_RECORDS;
use crate::workload::random::Random;

/// The records of a run.
#[derive(Debug)]
pub(crate) struct Records {
    distribution: Sampler,
    /// The initial number of records. `next` is the number of the next insert.
    loaded: u64,
    next: AtomicU64,
    /// How many of the newest inserts may still be in flight.
    in_flight: u64,
}

impl Records {
    /// Each client has at most one insert in flight.
    pub(crate) fn new(kind: Distribution, loaded: u64, clients: usize) -> Records {
        let (distribution, next) = (Sampler::new(kind, loaded), AtomicU64::new(loaded));
        Records { distribution, loaded, next, in_flight: clients as u64 }
    }

    /// Chooses a new record for an insert, and an existing one for any other operation.
    pub(crate) fn choose(&self, operation: Operation, random: &mut Random) -> u64 {
        if operation == Operation::Insert {
            return self.next.fetch_add(1, Ordering::Relaxed) % MAX_RECORDS;
        }
        let next = self.next.load(Ordering::Relaxed);
        let newest = next.saturating_sub(self.in_flight).max(self.loaded).min(MAX_RECORDS);
        self.distribution.draw(newest, random)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_records_are_read_only_after_their_insert_completes() {
        let (records, mut random) = (Records::new(Distribution::Latest, 10, 2), Random::new(1, 0));
        let newest =
            |random: &mut Random| (0..1000).map(|_| records.choose(Operation::Read, random)).max();
        assert_eq!(newest(&mut random), Some(9));
        let added: Vec<u64> =
            (0..5).map(|_| records.choose(Operation::Insert, &mut random)).collect();
        assert_eq!(added, [10, 11, 12, 13, 14]);
        assert_eq!(newest(&mut random), Some(12), "the last two may be in flight");
    }
}
