//! The background jobs that reclaim space, and the disk space that compactions may use. The
//! decisions are in [`crate::compaction::reclaim`].

mod saved;
mod sweep;
mod values;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use self::saved::SavedProfiles;
use super::commit::Log;
use super::engine::{Engine, lock};
use crate::compaction::busy::Busy;
use crate::compaction::pick::{Pick, debt, hidden, rewrite};
use crate::compaction::reclaim::census::replaced_bytes;
use crate::compaction::reclaim::neighbors::Neighbors;
use crate::compaction::reclaim::policy::{Inspected, Observed, Policy};
use crate::compaction::reclaim::profile::{Profile, hint};
use crate::compaction::reclaim::space::Space;
use crate::error::{Error, Result};
use crate::iter::Skips;
use crate::jobs::{Job, Jobs, State};
use crate::key::LAST_SEQUENCE;
use crate::options::LAST_LEVEL;
use crate::version::{File, Version};

/// Number of blocks that are read to profile a table from an earlier run. The last level holds
/// most tables, and its markers shadow nothing.
const SAMPLED_BLOCKS: u64 = 256;
const SAMPLED_BLOCKS_LAST_LEVEL: u64 = 32;
/// A compaction debt of more memtables than this is a backlog.
const BACKLOG_MEMTABLES: u64 = 8;
/// A memtable is worth a flush if it replaces this part of the tables, and of its own capacity.
const REPLACED_DIVISOR: u64 = 8;
/// The routine estimates that may be taken in a second.
const ROUTINE_ESTIMATES: usize = 4;

/// The shared state of space reclamation.
#[derive(Default)]
pub(crate) struct Reclaimer {
    pub(crate) policy: Mutex<Policy>,
    pub(crate) space: Mutex<Space>,
    pub(crate) saved: SavedProfiles,
    /// The time of a database that reads no clock.
    pub(crate) manual_time: Mutex<Duration>,
    /// The second of the last tick.
    ticked: AtomicU64,
    /// Whether to look for jobs. Set at each tick, and cleared once none is left.
    is_active: AtomicBool,
    /// Whether a compaction is due but has no room.
    pub(crate) is_blocked: AtomicBool,
    /// WAL segments with lower numbers are deleted instead of recycled.
    pub(crate) recycle_from: AtomicU64,
    pub(crate) reclaimable_bytes: AtomicU64,
    /// The estimated garbage in value tables.
    pub(crate) dead_value_bytes: AtomicU64,
    /// The routine estimates that are left for this second.
    routine_estimates: AtomicUsize,
    pub(crate) skips: Arc<Skips>,
    /// Asks the next writer to seal the memtable.
    pub(crate) wants_seal: AtomicBool,
}

impl Reclaimer {
    pub(crate) fn new(jobs: Arc<Jobs>) -> Self {
        Self { skips: Arc::new(Skips::new(move || jobs.wake())), ..Self::default() }
    }

    /// Makes the workers look for jobs before the next tick.
    pub(crate) fn activate(&self) {
        self.is_active.store(true, Ordering::Relaxed);
    }
}

impl Engine {
    /// Returns the time since the database was opened.
    fn elapsed(&self) -> Duration {
        self.started.map_or_else(|| *lock(&self.reclaimer.manual_time), |started| started.elapsed())
    }

    /// Returns the time on the compaction filter's clock.
    pub(crate) fn filter_time(&self) -> u64 {
        self.filter.as_ref().map_or(0, |filter| filter.now())
    }

    /// Implements [`Db::scratch_bytes`](crate::Db::scratch_bytes).
    pub(crate) fn scratch_bytes(&self) -> u64 {
        let options = &self.options;
        let memtables = (options.memtable_bytes as u64).saturating_mul(options.memtables as u64);
        let version = &self.views.load().version;
        let largest_level_bytes = version.bytes(LAST_LEVEL).max(version.value_bytes());
        let compaction = options.level_table_bytes(largest_level_bytes).saturating_mul(3);
        memtables.saturating_add(compaction).saturating_add(Self::segment_preallocation(options))
    }

    /// Returns whether space is so scarce that even little garbage is worth a rewrite.
    pub(crate) fn is_short_of_space(&self) -> bool {
        let free = lock(&self.reclaimer.space).free();
        // An application stops writing somewhere above the minimum. A small database on a small
        // disk is not short of space, though.
        free < self.scratch_bytes().saturating_mul(7)
            && free < self.views.load().version.total_bytes()
    }

    /// Returns the disk space that flushing the current memtables needs.
    fn flush_bytes(&self) -> u64 {
        let view = self.views.load();
        let memtables = view.sealed.iter().map(|sealed| &sealed.memtable).chain([&view.memtable]);
        let bytes: usize = memtables.filter(|it| !it.is_empty()).map(|it| it.bytes()).sum();
        bytes as u64 + Self::segment_preallocation(&self.options)
    }

    /// Returns whether the disk has room to flush the memtables.
    pub(crate) fn can_flush(&self) -> bool {
        let needed = self.flush_bytes();
        lock(&self.reclaimer.space).free() >= needed
    }

    /// Returns the bytes that a new compaction may write.
    pub(crate) fn room(&self, busy: &Busy) -> u64 {
        let (now, flush) = (self.elapsed(), self.flush_bytes());
        let scratch = self.scratch_bytes();
        let space = lock(&self.reclaimer.space);
        // Writes continue while the compaction runs.
        let writes = (space.free() / 4).min(scratch);
        space.room(now, flush + writes + busy.scratch())
    }

    /// Fits the rewrite of one table into the free space. If the worst case does not fit, but the
    /// table without `garbage` bytes would, the rewrite gets a budget.
    pub(crate) fn fit(&self, pick: Pick, garbage: u64, room: u64) -> Option<Pick> {
        if pick.scratch() <= room {
            return Some(pick);
        }
        let (meta, now) = (&pick.inputs[0].meta, self.elapsed());
        let may_fit = meta.size.saturating_sub(garbage) <= room
            && lock(&self.reclaimer.space).may_try(now, meta.number, room);
        may_fit.then_some(Pick { budget: Some(room), ..pick })
    }

    /// Records the outcome of a compaction, to back off while the disk is full.
    pub(crate) fn note_compacted(&self, pick: &Pick, error: Option<&Error>) {
        let now = self.elapsed();
        let mut space = lock(&self.reclaimer.space);
        match (error, pick.budget) {
            (None, _) if pick.scratch() > 0 => space.on_compacted(),
            (Some(error), Some(budget)) if error.is_disk_full() => {
                space.on_overrun(now, pick.inputs[0].meta.number, budget);
            }
            (Some(error), None) if error.is_disk_full() => space.on_disk_full(now),
            _ => {}
        }
    }

    pub(crate) fn has_backlog(&self, version: &Version) -> bool {
        debt(version, &self.limits(version)) / BACKLOG_MEMTABLES
            > self.options.memtable_bytes as u64
    }

    /// Claims the next job that reclaims space or finds out where to.
    pub(crate) fn next_reclaim_job(&self, state: &mut State, version: &Version) -> Option<Job> {
        let (reclaimer, now) = (&self.reclaimer, self.elapsed());
        if reclaimer.ticked.swap(now.as_secs(), Ordering::Relaxed) != now.as_secs() {
            reclaimer.is_active.store(true, Ordering::Relaxed);
            reclaimer.routine_estimates.store(ROUTINE_ESTIMATES, Ordering::Relaxed);
            let observed = Observed {
                now,
                user_bytes: self.counters.user_bytes.get(),
                flushes: self.counters.flushes.get(),
                is_short_of_space: self.is_short_of_space(),
                next_file: self.next_file.load(Ordering::Relaxed),
            };
            let filter_time = self.filter_time();
            let mut policy = lock(&reclaimer.policy);
            let garbage = policy.garbage(version, filter_time, LAST_SEQUENCE);
            let garbage = garbage.iter().map(|garbage| garbage.bytes).sum();
            reclaimer.reclaimable_bytes.store(garbage, Ordering::Relaxed);
            if policy.tick(&observed) && !self.views.load().memtable.is_empty() {
                return Some(Job::Inspect);
            }
        }
        if !reclaimer.is_active.load(Ordering::Relaxed) {
            return None;
        }
        let job = if self.has_backlog(version) {
            // New tables come faster than their surveys.
            self.next_rewrite(state, version).or_else(|| self.next_survey(state, version))
        } else {
            self.next_survey(state, version).or_else(|| self.next_rewrite(state, version))
        };
        // A running job may lead to more.
        let is_active =
            job.is_some() || state.surveying || state.estimating || !state.busy.is_empty();
        reclaimer.is_active.store(is_active, Ordering::Relaxed);
        job
    }

    fn next_survey(&self, state: &mut State, version: &Version) -> Option<Job> {
        if state.surveying {
            return None;
        }
        let (live, policy) = (numbers(version), lock(&self.reclaimer.policy));
        let mut unknown = version.files().filter(|(_, file)| {
            let profile = policy.profiles.get(&file.meta.number);
            profile.is_none_or(|profile| profile.needs_probe(|number| live.contains(&number)))
        });
        let (level, file) = if self.has_backlog(version) {
            // Most tables are soon compacted again. The tombstones of the oldest are stuck.
            unknown.min_by_key(|(level, file)| (*level == LAST_LEVEL, file.meta.number))?
        } else {
            unknown.next()?
        };
        state.surveying = true;
        Some(Job::Survey(level, file.clone()))
    }

    fn next_rewrite(&self, state: &mut State, version: &Version) -> Option<Job> {
        let (busy, room) = (&state.busy, self.room(&state.busy));
        // The size of a dropped range is unknown, and may be that of the whole table.
        let dropped = hidden(version, busy).find_map(|pick| self.fit(pick, u64::MAX, room));
        let pick = dropped.or_else(|| {
            // A snapshot may still read the garbage, in which case a rewrite would keep it.
            if self.snapshots.len() > 0 {
                return None;
            }
            let now = self.filter_time();
            let baseline = self.snapshots.baselines().first().copied().unwrap_or(LAST_SEQUENCE);
            let candidates = lock(&self.reclaimer.policy).candidates(version, now, baseline);
            candidates.into_iter().find_map(|garbage| {
                let (level, meta) = (garbage.level, &garbage.file.meta);
                let is_free = !busy.conflicts([level; 2], meta.first(), meta.last());
                let pick = is_free.then(|| rewrite(level, garbage.file.clone()))?;
                self.fit(pick, garbage.bytes, room)
            })
        })?;
        let reservation = state.busy.reserve(&pick);
        Some(Job::Compact(Box::new(pick), reservation))
    }

    /// Completes the profile of a table. The caller must have set `surveying`.
    pub(crate) fn survey(&self, level: usize, file: &Arc<File>) {
        let (version, number) = (self.views.load().version.clone(), file.meta.number);
        let known = lock(&self.reclaimer.policy).profiles.get(&number).cloned();
        let known = known.filter(Profile::has_samples);
        let blocks = if level == LAST_LEVEL { SAMPLED_BLOCKS_LAST_LEVEL } else { SAMPLED_BLOCKS };
        let profile = known.map_or_else(|| Profile::read(file, self.filter.as_deref(), blocks), Ok);
        // The table may have moved or disappeared since the job was claimed.
        let level = version.files().find(|(_, it)| it.meta.number == number).map(|it| it.0);
        let probed = profile.and_then(|mut profile| {
            let level = level.unwrap_or(LAST_LEVEL);
            let neighbors = Neighbors::of(&version, level, std::slice::from_ref(file));
            let live = numbers(&version);
            profile.probe(&neighbors, |number| live.contains(&number))?;
            Ok(profile)
        });
        let mut policy = lock(&self.reclaimer.policy);
        if numbers(&self.views.load().version).contains(&number) {
            // An estimate is not worth failing the database for. Reads, compactions and checks
            // report an unreadable table.
            policy.profiles.insert(number, probed.unwrap_or_else(|_| Profile::unknown()));
            self.reclaimer.saved.mark_outdated();
        }
        drop(policy);
        self.jobs.finish(|state| state.surveying = false);
    }

    /// Seals the active memtable if it holds markers or expired values, or replaces much.
    pub(crate) fn inspect_memtable(&self) -> Result<()> {
        let inspected = lock(&self.reclaimer.policy).inspected;
        let Inspected { upto, mut garbage_at, replaced_bytes: replaced_before } = inspected;
        let view = self.views.load();
        let (memtable, visible) = (view.memtable.clone(), self.snapshots.visible());
        for (key, _, kind, value) in memtable.newest_first().take_while(|entry| entry.1 > upto) {
            let hint = hint(self.filter.as_deref(), kind, key, value);
            let at = if hint.is_marker { Some(0) } else { hint.expiry.map(|(at, _)| at) };
            garbage_at = garbage_at.into_iter().chain(at).min();
        }
        let replaced_bytes = replaced_before + replaced_bytes(&view.version, &memtable, upto);
        lock(&self.reclaimer.policy).inspected =
            Inspected { upto: visible, garbage_at, replaced_bytes };
        let stored_bytes = view.version.total_bytes().max(self.options.memtable_bytes as u64);
        drop(view);
        let has_garbage = garbage_at.is_some_and(|at| at <= self.filter_time())
            || replaced_bytes >= stored_bytes / REPLACED_DIVISOR;
        if !has_garbage || !self.can_flush() {
            return Ok(());
        }
        // A stalled writer holds this lock while it waits for a worker. The next tick tries again.
        let Ok(mut log) = self.log.try_lock() else { return Ok(()) };
        let is_same = Arc::ptr_eq(&log.memtable, &memtable);
        if is_same && self.check().is_ok() && self.views.load().sealed.is_empty() {
            self.seal_and_trim(&mut log)?;
        }
        Ok(())
    }

    /// Seals the active memtable, and gives up the old WAL segments instead of recycling them.
    pub(crate) fn seal_and_trim(&self, log: &mut Log) -> Result<()> {
        let below = log.writer.number() + u64::from(!log.memtable.is_empty());
        self.reclaimer.recycle_from.store(below, Ordering::Relaxed);
        let spare = lock(&self.spare).take();
        let deleted = spare.map_or(Ok(()), |spare| self.delete(&spare));
        deleted.and_then(|()| self.seal(log)).inspect_err(|error| self.poison(error))
    }
}

fn numbers(version: &Version) -> BTreeSet<u64> {
    version.files().map(|(_, file)| file.meta.number).collect()
}
