//! Tracks the records as inserts add to them, and chooses the record for each operation.
//!
//! Each run numbers its inserts from a random point above the loaded records. So generators that
//! know nothing of each other, and later runs, insert new keys instead of overwriting old ones.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::distribution::Sampler;
use super::keys::MAX_RECORDS;
use super::random::Random;
use super::{Operation, Workload};

/// Clients use the random streams from 0 upwards.
const STREAM: u64 = u64::MAX - 1;

/// The records of a run.
#[derive(Debug)]
pub(crate) struct Records {
    distribution: Sampler,
    loaded: u64,
    /// The distance from the end of the loaded records to the first insert.
    gap: u64,
    inserts: Mutex<Inserts>,
    /// The number of inserts that have ended, together with all earlier ones. As in YCSB, only
    /// these records are read.
    readable_inserts: AtomicU64,
}

#[derive(Debug, Default)]
struct Inserts {
    started: u64,
    /// By their index in the run. Each client has at most one.
    in_flight: BTreeSet<u64>,
}

/// The record of one operation.
#[derive(Debug)]
pub(crate) struct Choice {
    pub(crate) record: u64,
    /// The index of an insert in the run.
    insert: Option<u64>,
}

impl Records {
    pub(crate) fn new(workload: &Workload, loaded: u64, seed: u64) -> Records {
        let mut random = Random::new(seed, STREAM);
        Records {
            distribution: Sampler::new(workload.distribution, workload.skew, loaded, &mut random),
            loaded,
            gap: random.below(MAX_RECORDS - loaded),
            inserts: Mutex::default(),
            readable_inserts: AtomicU64::new(0),
        }
    }

    /// Chooses a new record for an insert, and an existing one for any other operation.
    pub(crate) fn choose(&self, operation: Operation, random: &mut Random) -> Choice {
        if operation == Operation::Insert {
            let mut inserts = self.inserts();
            let index = inserts.started;
            inserts.started += 1;
            inserts.in_flight.insert(index);
            return Choice { record: self.inserted(index), insert: Some(index) };
        }
        let existing = self.loaded + self.readable_inserts.load(Ordering::Relaxed);
        let position = self.distribution.draw(existing, random);
        let record = match position.checked_sub(self.loaded) {
            Some(index) => self.inserted(index),
            None => position,
        };
        Choice { record, insert: None }
    }

    /// Notes the end of an operation. A failed insert counts too, as in YCSB, because it would
    /// otherwise hide all later ones.
    pub(crate) fn end(&self, choice: Choice) {
        let Some(index) = choice.insert else { return };
        let mut inserts = self.inserts();
        inserts.in_flight.remove(&index);
        let readable = inserts.in_flight.first().copied().unwrap_or(inserts.started);
        self.readable_inserts.store(readable, Ordering::Relaxed);
    }

    /// The record of an insert. The numbers wrap around within those that were not loaded.
    fn inserted(&self, index: u64) -> u64 {
        match MAX_RECORDS - self.loaded {
            0 => index % MAX_RECORDS,
            free => self.loaded + (self.gap + index) % free,
        }
    }

    fn inserts(&self) -> MutexGuard<'_, Inserts> {
        self.inserts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::random::seed_of_run;

    fn records(loaded: u64, seed: u64) -> Records {
        Records::new(&"d".parse().unwrap(), loaded, seed)
    }

    fn insert(records: &Records) -> Choice {
        records.choose(Operation::Insert, &mut Random::new(1, 0))
    }

    #[test]
    fn a_new_record_is_read_once_its_insert_and_all_earlier_ones_have_ended() {
        let records = records(10, 1);
        let mut random = Random::new(1, 0);
        let mut newest = || {
            let reads = (0..1000).map(|_| records.choose(Operation::Read, &mut random).record);
            reads.max().unwrap()
        };
        let [first, second, third] = [(); 3].map(|()| insert(&records));
        let start = first.record;
        assert_eq!([second.record, third.record], [start + 1, start + 2]);
        records.end(second);
        assert_eq!(newest(), 9, "the first insert is still in flight");
        records.end(first);
        assert_eq!(newest(), start + 1);
        records.end(third);
        assert_eq!(newest(), start + 2);
    }

    #[test]
    fn each_seed_and_each_run_inserts_elsewhere() {
        let start = |seed, run| insert(&records(1000, seed_of_run(seed, run))).record;
        let mut starts = vec![999];
        for seed in 1..=10 {
            starts.extend((0..10).map(|run| start(seed, run)));
        }
        starts.sort_unstable();
        assert!(starts.is_sorted_by(|one, next| next - one > 1_000_000), "{starts:?}");
        assert_eq!(start(3, 2), start(3, 2));
    }

    #[test]
    fn inserts_stay_within_twelve_digits() {
        for loaded in [MAX_RECORDS - 2, MAX_RECORDS] {
            let records = records(loaded, 1);
            assert!((0..5).all(|_| insert(&records).record < MAX_RECORDS));
        }
    }
}
