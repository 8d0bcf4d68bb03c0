//! Counts the deleted and outdated entries that ranges step over, so that the database can remove
//! them once that is cheaper. A queue that pops its first key would otherwise get slower with each
//! item.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Some entries that were stepped over.
#[derive(Clone, Debug, Default)]
pub(crate) struct Skipped {
    pub(crate) entries: u64,
    /// Their smallest and largest user key.
    pub(crate) first: Vec<u8>,
    pub(crate) last: Vec<u8>,
}

impl Skipped {
    pub(super) fn add(&mut self, entries: u64, first: &[u8], last: &[u8]) {
        if self.entries == 0 || *first < *self.first {
            first.clone_into(&mut self.first);
        }
        if self.entries == 0 || *last > *self.last {
            last.clone_into(&mut self.last);
        }
        self.entries += entries;
    }
}

/// The sum for all ranges of a database.
#[derive(Default)]
pub(crate) struct Skips {
    sum: Mutex<Skipped>,
    /// Called whenever the sum has grown by another [`Self::STEP`].
    on_step: Option<Box<dyn Fn() + Send + Sync>>,
}

impl Skips {
    /// Stepping over this many entries takes about as long as a small flush.
    pub(crate) const STEP: u64 = 1 << 16;

    pub(crate) fn new(on_step: impl Fn() + Send + Sync + 'static) -> Self {
        Self { sum: Mutex::default(), on_step: Some(Box::new(on_step)) }
    }

    pub(crate) fn sum(&self) -> MutexGuard<'_, Skipped> {
        self.sum.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn report(&self, skipped: &Skipped) {
        let mut sum = self.sum();
        let steps = sum.entries / Self::STEP;
        sum.add(skipped.entries, &skipped.first, &skipped.last);
        let has_stepped = sum.entries / Self::STEP > steps;
        drop(sum);
        if has_stepped && let Some(on_step) = &self.on_step {
            on_step();
        }
    }
}
