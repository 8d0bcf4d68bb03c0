//! Garbage collection: purges tombstones and expired values once every replica is proven to have
//! them. `kvorum-checkpoint` supplies the proof, and `docs/internals/garbage-collection.md`
//! explains the rules.
//!
//! This file schedules the work: `checkpoints` raises the floors, and `purge` erases the garbage
//! below them. The store has the marks, the rules and the index of garbage, and the pulls of a
//! checkpoint are repair sessions.

mod checkpoints;
pub(crate) mod marks_load;
pub(crate) mod purge;

use core::time::Duration;

use kvorum_background::Wait;
use kvorum_cluster::{GcMutant, GcReport, GcTimes};
use kvorum_record::StoredKey;

use crate::shard::context::Context;
use crate::shard::context::background::Step;
use crate::shard::leader::Leader;
use crate::shard::leader::partitions::run_strong_checkpoints;
use crate::shard::operation::{Layer, LayerEnv, Part};
use crate::{ShardEffect, Work};
use checkpoints::Checkpoints;
use purge::{Purge, Purged};

/// Interval between looks at the partitions when nothing has changed.
const TICK: Duration = Duration::from_secs(1);
/// Delay after a change, so that one look covers the changes of many partitions.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// Delay before retrying a failed read.
const RETRY_DELAY: Duration = Duration::from_secs(5);

pub(crate) type Env<'a> = LayerEnv<'a, Purging>;

/// The layer of the steps of a purge.
#[derive(Debug, Default)]
pub(crate) struct Purging {
    /// The scan that continues in the next step.
    scan: Option<purge::Scan>,
    /// The keys and the scan that the running step has taken from the indexes.
    taken: (Vec<StoredKey>, Option<purge::Scan>),
}

impl Layer for Purging {
    type Child = Expired;
    type Event = Purged;
}

/// A strong key has expired, and this node is the one to delete it.
#[derive(Debug)]
pub(crate) struct Expired(pub(crate) StoredKey);

/// Schedules a shard's garbage collection.
#[derive(Debug, Default)]
pub(crate) struct Collector {
    /// When to look at the partitions next; `None` while collection is off.
    next: Option<Duration>,
    /// The purge step in flight.
    step: Option<Step>,
    /// After a failed read, no scan starts before this time.
    scan_at: Duration,
    /// See [`GcReport::cleared_ms`].
    cleared_ms: u64,
    /// See [`GcReport::cleared_version`].
    cleared_version: u64,
    reported: GcReport,
    checkpoints: Checkpoints,
}

impl Collector {
    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        self.next
    }

    /// Schedules a look at the partitions soon.
    pub(crate) fn wake(&mut self, cx: &Context) {
        let soon = cx.now().elapsed.saturating_add(BATCH_DELAY);
        self.next = cx.view().gc().map(|_| self.next.map_or(soon, |next| next.min(soon)));
    }

    /// Starts the work that is due. `owes_hints` is whether the shard may hold a counted hint.
    pub(crate) fn advance(
        &mut self,
        env: &mut Env<'_>,
        leader: &mut Part<Leader>,
        owes_hints: bool,
    ) {
        self.next = None;
        let Some(times) = env.cx.view().gc().filter(|_| env.store.log().failure().is_none()) else {
            return;
        };
        self.next = Some(env.cx.now().elapsed.saturating_add(TICK));
        if !owes_hints || env.cx.omits_gc(GcMutant::OwedHintsIgnored) {
            self.cleared_ms = times.fence_ms;
            self.cleared_version = env.cx.view().catalog.version();
        }
        // A fenced node may hold no counted hint only because it has lost its disk.
        if env.cx.view().fitness().bar.is_some() {
            self.cleared_version = 0;
        }
        if env.cx.view().fitness().bar.is_none() {
            env.store.load_all_marks(env.cx);
            let interval = checkpoints::interval(times);
            run_strong_checkpoints(&mut leader.env(env.cx, env.store), interval);
            self.checkpoints.run(env, times);
            if self.step.is_none() {
                for partition in env.cx.held().collect::<Vec<_>>() {
                    env.store.note_if_clean(env.cx, partition, false);
                }
            }
            self.purge(env);
        }
        self.report(env, times);
    }

    /// Starts the next purge step, if there is one.
    fn purge(&mut self, env: &mut Env<'_>) {
        if self.step.is_some() {
            return;
        }
        env.cx.set_urgent(Work::Purge, env.store.space().is_low());
        let slots = match env.cx.room(Work::Purge) {
            Ok(slots) => slots.min(purge::MAX_SLOTS),
            Err(Wait::Full) => unreachable!("a purge has one step in flight"),
            Err(Wait::Until(time)) => {
                self.next = self.next.map(|next| next.min(time));
                return;
            }
        };
        let may_scan = self.scan_at <= env.cx.now().elapsed;
        if let Some(purge) = Purge::next(env, may_scan, slots) {
            self.step = Some(env.cx.start_step(Work::Purge, slots));
            env.spawn(purge);
        } else if !may_scan {
            self.next = self.next.map(|next| next.min(self.scan_at));
        }
    }

    /// Handles the result of a purge step, and starts the next.
    pub(crate) fn on_purged(&mut self, env: &mut Env<'_>, purged: Purged) {
        if let Some(step) = self.step.take() {
            env.cx.finish_step(step, purged.scanned_bytes);
        }
        if purged.has_failed {
            self.scan_at = env.cx.now().elapsed.saturating_add(RETRY_DELAY);
        }
        if env.store.log().failure().is_none() && env.cx.view().fitness().bar.is_none() {
            self.purge(env);
        }
    }

    fn report(&mut self, env: &mut Env<'_>, times: GcTimes) {
        let mut report = GcReport {
            shard: env.cx.me().shard,
            cleared_ms: self.cleared_ms,
            cleared_version: self.cleared_version,
            waiting_for: self.checkpoints.waiting_for(env, times),
            checkpoints: self.checkpoints.started(),
            ..env.store.totals().clone()
        };
        for (_, state) in env.store.partitions().iter() {
            let (tombstones, expiring) = state.index().counts();
            report.tombstones += tombstones;
            report.expiring += expiring;
            let oldest = state.index().earliest_ms().filter(|at| *at > 0);
            report.oldest_ms = report.oldest_ms.into_iter().chain(oldest).min();
        }
        if report != self.reported {
            self.reported = report.clone();
            env.cx.emit(ShardEffect::GcReport(report));
        }
    }
}
