//! Table verification and metrics collection.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::engine::Engine;
use crate::error::{Error, Result};
use crate::metrics::Metrics;
use crate::version::File;

/// Totals for the tables that passed verification.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verified {
    /// Number of tables.
    pub tables: u64,
    /// Total size in bytes.
    pub bytes: u64,
    /// Total number of entries.
    pub entries: u64,
}

/// The result of [`Db::check_tables`](crate::Db::check_tables), up to the point where it finished
/// or was stopped.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Checked {
    /// Totals for the intact tables.
    pub sound: Verified,
    /// The first corruption found in each corrupt table.
    pub damage: Vec<Error>,
}

impl Engine {
    /// Verifies every table.
    pub(crate) fn verify(&self) -> Result<Verified> {
        let Checked { sound, damage } = self.check_tables(|_| true)?;
        damage.into_iter().next().map_or(Ok(sound), Err)
    }

    /// Verifies every table, continuing past corrupt ones.
    pub(crate) fn check_tables(&self, mut pace: impl FnMut(u64) -> bool) -> Result<Checked> {
        let is_cancelled = Cell::new(false);
        let mut pace = |bytes| {
            is_cancelled.set(!pace(bytes));
            if is_cancelled.get() { Err(Error::Invalid("the check was cancelled")) } else { Ok(()) }
        };
        let version = self.views.load().version.clone();
        let numbers: Vec<u64> = version.all_files().map(|(_, file)| file.meta.number).collect();
        drop(version);
        let mut checked = Checked::default();
        for number in numbers {
            // Reference one file at a time: holding the version would keep all its files on disk.
            let find = |(_, file): &(usize, &Arc<File>)| file.meta.number == number;
            let file =
                self.views.load().version.all_files().find(find).map(|(_, file)| file.clone());
            let Some(file) = file else { continue };
            match file.table().and_then(|table| table.verify_at(&mut pace)) {
                Ok(()) => {
                    checked.sound.tables += 1;
                    checked.sound.bytes += file.meta.size;
                    checked.sound.entries += file.meta.entries;
                }
                Err(_) if is_cancelled.get() => break,
                Err(error) if error.damaged_table().is_some() => checked.damage.push(error),
                Err(error) => return Err(error),
            }
        }
        Ok(checked)
    }

    /// Collects the counters and the current gauges.
    pub(crate) fn metrics(&self) -> Metrics {
        let view = self.views.load();
        let mut metrics = self.counters.metrics();
        for (level, file) in view.version.all_files() {
            let level = metrics.levels.get_mut(level).unwrap_or(&mut metrics.value_tables);
            level.tables += 1;
            level.bytes += file.meta.size;
            level.entries += file.meta.entries;
        }
        let sealed: usize = view.sealed.iter().map(|sealed| sealed.memtable.bytes()).sum();
        metrics.memtable_bytes = (view.memtable.bytes() + sealed) as u64;
        metrics.sealed_memtables = view.sealed.len() as u64;
        let reads = self.env.cache.reads().totals();
        (metrics.filter_hits, metrics.filter_misses) = (reads.filtered, reads.false_positives);
        (metrics.table_hits, metrics.block_reads) = (reads.found, reads.blocks);
        metrics.cache_bytes = self.env.cache.weight();
        metrics.snapshots = self.snapshots.len() as u64;
        metrics.dropped_ranges = view.version.dropped.len() as u64;
        metrics.reclaimable_bytes = self.reclaimer.reclaimable_bytes.load(Ordering::Relaxed);
        metrics.dead_value_bytes = self.reclaimer.dead_value_bytes.load(Ordering::Relaxed);
        metrics.debt = self.pressures.debt();
        metrics
    }
}
