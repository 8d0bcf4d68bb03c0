//! Tracks live snapshots and baselines. Compaction keeps the versions that they can see.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::key::Sequence;

/// The sequence numbers that readers use.
#[derive(Default)]
pub(crate) struct Snapshots {
    /// The last sequence number that readers may see.
    visible: AtomicU64,
    /// Reference count of each snapshot.
    held: Mutex<BTreeMap<Sequence, usize>>,
    /// Locked after `held`.
    baselines: Mutex<BTreeSet<Sequence>>,
}

impl Snapshots {
    pub(crate) fn new(visible: Sequence, mut baselines: BTreeSet<Sequence>) -> Self {
        baselines.retain(|baseline| *baseline <= visible);
        Self {
            visible: AtomicU64::new(visible),
            held: Mutex::default(),
            baselines: baselines.into(),
        }
    }

    /// Returns the last sequence number that readers may see.
    #[inline]
    pub(crate) fn visible(&self) -> Sequence {
        self.visible.load(Ordering::Acquire)
    }

    /// Makes all writes up to `sequence` visible. They must already be in the memtable.
    pub(crate) fn publish(&self, sequence: Sequence) {
        self.visible.store(sequence, Ordering::Release);
    }

    /// Registers a snapshot at the current sequence number.
    pub(crate) fn hold(&self) -> Sequence {
        let mut held = self.held();
        // Read this under the lock: a compaction then either sees this snapshot, or uses a visible
        // sequence number that is no higher.
        let sequence = self.visible();
        *held.entry(sequence).or_default() += 1;
        sequence
    }

    pub(crate) fn release(&self, sequence: Sequence) {
        let mut held = self.held();
        let count = held.get_mut(&sequence).expect("a snapshot is released once");
        *count -= 1;
        if *count == 0 {
            held.remove(&sequence);
        }
    }

    /// Returns the sequence numbers that compaction must preserve, ascending and ending with the
    /// visible one, and the newest live snapshot.
    pub(crate) fn list(&self) -> (Vec<Sequence>, Option<Sequence>) {
        let held = self.held();
        let baselines = self.baselines();
        let mut list: BTreeSet<_> = held.keys().chain(baselines.iter()).copied().collect();
        list.insert(self.visible());
        (list.into_iter().collect(), held.keys().next_back().copied())
    }

    pub(crate) fn baselines(&self) -> MutexGuard<'_, BTreeSet<Sequence>> {
        self.baselines.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of live snapshots.
    pub(crate) fn len(&self) -> usize {
        self.held().values().sum()
    }

    fn held(&self) -> MutexGuard<'_, BTreeMap<Sequence, usize>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
