//! Removes the deleted entries that ranges keep stepping over, once those steps have cost about as
//! much as the removal does.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::db::engine::Engine;
use crate::db::read::views::View;
use crate::error::Result;
use crate::iter::{Skipped, Skips};
use crate::jobs::Job;
use crate::version::{File, Version};

/// Rewriting an entry costs as much as this many steps, and one more for each `BYTES_PER_STEP`.
const STEPS_PER_ENTRY: u64 = 4;
const BYTES_PER_STEP: u64 = 64;

impl Engine {
    pub(crate) fn next_sweep(&self, view: &View) -> Option<Job> {
        // A rewrite would keep the tombstones for these readers.
        let has_readers = self.snapshots.len() > 0 || !self.snapshots.baselines().is_empty();
        let mut skipped = self.reclaimer.skips.sum();
        if skipped.entries < Skips::STEP || has_readers {
            return None;
        }
        let mut entries = view.memtable.len() as u64;
        let mut bytes = view.memtable.bytes() as u64;
        for file in overlapping(&view.version, &skipped) {
            entries += file.meta.entries;
            bytes += file.meta.size;
        }
        if skipped.entries < entries * STEPS_PER_ENTRY + bytes / BYTES_PER_STEP {
            return None;
        }
        Some(Job::Sweep(std::mem::take(&mut *skipped)))
    }

    /// Flushes the memtable, and rewrites the tables that have the skipped entries.
    pub(crate) fn sweep(&self, skipped: &Skipped) -> Result<()> {
        if self.can_flush() {
            // A stalled writer holds this lock while it waits for a worker. If a writer seals the
            // memtable instead, the next sweep gets its entries.
            match self.log.try_lock() {
                Ok(mut log) if self.check().is_ok() && self.views.load().sealed.is_empty() => {
                    self.seal(&mut log)?;
                }
                _ => self.reclaimer.wants_seal.store(true, Ordering::Relaxed),
            }
            self.flush_upto(self.snapshots.visible())?;
        }
        let version = self.views.load().version.clone();
        let numbers: Vec<u64> =
            overlapping(&version, skipped).map(|file| file.meta.number).collect();
        drop(version);
        // Lower levels go first, so that the tombstones above them have nothing left to shadow.
        numbers.into_iter().rev().try_for_each(|number| self.shrink(number).map(drop))
    }
}

fn overlapping<'a>(version: &'a Version, skipped: &Skipped) -> impl Iterator<Item = &'a Arc<File>> {
    let files = version.files().map(|(_, file)| file);
    files.filter(|file| file.meta.overlaps(&skipped.first, &skipped.last))
}
