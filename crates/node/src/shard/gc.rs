//! Garbage collection: purges tombstones and expired values once every replica is proven to have
//! them. `kvorum-checkpoint` supplies the proof, and `docs/internals/garbage-collection.md`
//! explains the rules.
//!
//! | module | job |
//! |---|---|
//! | `partitions` | each partition's marks, and how they are loaded and stored |
//! | `rules` | which versions a write, a pull or a purge may add or remove |
//! | `index` | where a partition's garbage is, and when it is due |
//! | `checkpoints` | starts checkpoints and carries their messages |
//! | `purge` | erases the garbage below the floor |
//!
//! This file schedules that work. The pulls of a checkpoint are repair sessions
//! (`repair/checkpoint_pulls.rs`).

mod checkpoints;
mod format;
pub(super) mod index;
mod partitions;
mod purge;
pub(super) mod rules;

use core::time::Duration;

use super::in_flight::Pending;
use super::{Common, Shard};
use crate::{GcMutant, GcReport, GcTimes};

pub(super) use format::{StoredMarks, is_marks_key, marks_key, parse_marks};
pub(super) use partitions::{MarksLoad, Partitions};
pub(super) use purge::{Purge, Purged};

/// Interval between looks at the partitions when nothing has changed.
const TICK: Duration = Duration::from_secs(1);
/// Delay after a change, so that one look covers the changes of many partitions.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// Delay before retrying a failed read.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// A scan is free if it finds one piece of garbage in this many entries. Under request load,
/// further entries cost `SCAN_PAUSE_PER_ENTRY` each, which limits such scans to about 1% of a CPU.
const ENTRIES_PER_PURGE: u64 = 32;
const SCAN_PAUSE_PER_ENTRY: Duration = Duration::from_micros(100);

/// Schedules a shard's garbage collection.
#[derive(Debug, Default)]
pub(super) struct Collector {
    /// When to look at the partitions next; `None` while collection is off.
    next: Option<Duration>,
    /// Whether a purge step is running.
    is_purging: bool,
    /// No scan starts before this time.
    scan_at: Duration,
    /// The request count when the last scan step ended.
    served: u64,
    /// See [`GcReport::cleared_ms`].
    cleared_ms: u64,
    reported: GcReport,
    has_news: bool,
}

impl Collector {
    pub(super) fn next_timeout(&self) -> Option<Duration> {
        self.next
    }

    /// Schedules a look at the partitions soon.
    pub(super) fn wake(&mut self, common: &Common) {
        let soon = common.now.elapsed.saturating_add(BATCH_DELAY);
        self.next = common.view.gc().map(|_| self.next.map_or(soon, |next| next.min(soon)));
    }

    /// Starts the work that is due. `owes_hints` is whether the shard may hold a counted hint.
    pub(super) fn advance(&mut self, common: &mut Common, owes_hints: bool) {
        self.next = None;
        let Some(times) = common.view.gc().filter(|_| common.log.failure().is_none()) else {
            return;
        };
        self.next = Some(common.now.elapsed.saturating_add(TICK));
        if !owes_hints || common.gc.omits(GcMutant::OwedHintsIgnored) {
            self.cleared_ms = times.fence_ms;
        }
        if common.view.fitness().bar.is_none() {
            common.load_all_marks();
            common.run_checkpoints(times);
            self.purge(common);
        }
        self.report(common, times);
    }

    /// Starts the next purge step, if there is one.
    fn purge(&mut self, common: &mut Common) {
        if self.is_purging {
            return;
        }
        let may_scan = self.scan_at <= common.now.elapsed;
        if let Some(purge) = Purge::next(common, may_scan) {
            self.is_purging = true;
            common.spawn(Pending::Purge(Box::new(purge)));
        } else if !may_scan {
            self.next = self.next.map(|next| next.min(self.scan_at));
        }
    }

    /// Handles the result of a purge step, and starts the next.
    pub(super) fn on_purged(&mut self, common: &mut Common, purged: Purged) {
        self.is_purging = false;
        let Purged { scanned, found, has_failed } = purged;
        let now = common.now.elapsed;
        if has_failed {
            self.scan_at = now.saturating_add(RETRY_DELAY);
        } else if scanned > 0 {
            let is_idle = core::mem::replace(&mut self.served, common.served) == common.served;
            let excess = scanned.saturating_sub(found * ENTRIES_PER_PURGE);
            let pause = SCAN_PAUSE_PER_ENTRY * u32::try_from(excess).unwrap_or(u32::MAX);
            self.scan_at = now.saturating_add(if is_idle { pause / 20 } else { pause });
        }
        if common.log.failure().is_none() && common.view.fitness().bar.is_none() {
            self.purge(common);
        }
    }

    fn report(&mut self, common: &Common, times: GcTimes) {
        let mut report = GcReport {
            shard: common.me.shard,
            cleared_ms: self.cleared_ms,
            waiting_for: common.checkpoints_wait_for(times),
            ..common.gc.totals.clone()
        };
        for (_, state) in common.gc.iter() {
            let (tombstones, expiring) = state.index.counts();
            report.tombstones += tombstones;
            report.expiring += expiring;
            let oldest = state.index.earliest_ms().filter(|at| *at > 0);
            report.oldest_ms = report.oldest_ms.into_iter().chain(oldest).min();
        }
        self.has_news |= report != self.reported;
        self.reported = report;
    }
}

impl Shard {
    /// The state of garbage collection, if it has changed since the last call. The I/O layer polls
    /// this after each turn, and passes it to the control plane.
    pub fn take_gc_report(&mut self) -> Option<GcReport> {
        core::mem::take(&mut self.collector.has_news).then(|| self.collector.reported.clone())
    }

    /// Switches off one rule of garbage collection. Only for simulations.
    #[doc(hidden)]
    pub fn mutate_gc(&mut self, mutant: GcMutant) {
        self.common.gc.mutant = Some(mutant);
    }
}
