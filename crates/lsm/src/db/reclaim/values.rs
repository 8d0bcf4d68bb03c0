//! The background jobs that estimate the dead values in tables, and that rewrite value tables
//! without them. The decisions are in [`crate::compaction::values`].

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::compaction::pick::{Pick, rewrite};
use crate::compaction::reclaim::census::Situation;
use crate::compaction::reclaim::policy::{Mode, Policy};
use crate::compaction::values::{due, pick_small, with_neighbours};
use crate::cursor::Cursor;
use crate::db::engine::{Engine, lock};
use crate::db::read::cursors;
use crate::db::tables::values::ValueWriter;
use crate::error::{Error, Result};
use crate::iter::MergeCursor;
use crate::jobs::{Job, State};
use crate::key::{self, Kind};
use crate::options::LEVELS;
use crate::table::NOT_ASCENDING;
use crate::version::{File, Need, Version};

/// One job estimates at most this many tables, so that flushes do not wait long.
const ESTIMATES_PER_JOB: usize = 16;
/// The samples may take this part of the size of the block cache, or `MIN_SAMPLE_BYTES`.
const SAMPLE_DIVISOR: usize = 16;
const MIN_SAMPLE_BYTES: usize = 1 << 20;
/// A rewrite checks for shutdown, pending flushes and its rate limit after reading this much.
const BYTES_PER_PAUSE: u64 = 256 << 10;

impl Engine {
    /// Publishes the estimates of dead values, and claims the job that renews them if it is due.
    pub(crate) fn next_estimate(&self, state: &mut State, version: &Version) -> Option<Job> {
        let room = self.room(&state.busy);
        let policy = lock(&self.reclaimer.policy);
        self.note_dead_values(&policy, version, room);
        if state.estimating {
            return None;
        }
        let tables = self.tables_to_estimate(&policy, version);
        state.estimating = !tables.is_empty();
        state.estimating.then_some(Job::Estimate(tables))
    }

    /// Claims the next job that estimates dead values, or that rewrites value tables.
    pub(crate) fn next_value_job(&self, state: &mut State, version: &Version) -> Option<Job> {
        if let Some(job) = self.next_estimate(state, version) {
            return Some(job);
        }
        let room = self.room(&state.busy);
        let policy = lock(&self.reclaimer.policy);
        let (census, busy) = (&policy.census, &state.busy);
        let table_bytes = self.options.level_table_bytes(version.value_bytes());
        let pick =
            due(version, census, policy.mode, policy.sweeps(version)).iter().find_map(|due| {
                let file = &version.level(due.level)[due.position];
                if busy.blocks(due.level, file) {
                    return None;
                }
                let joined = with_neighbours(version, census, busy, due, table_bytes);
                if joined.scratch() <= room {
                    return Some(joined);
                }
                self.fit(rewrite(due.level, file.clone()), census.dead_bytes(file), room)
            });
        let pick = pick.or_else(|| pick_small(version, busy, table_bytes, room))?;
        let reservation = state.busy.reserve(&pick);
        Some(Job::Compact(Box::new(pick), reservation))
    }

    /// Updates the metrics, and the debt that slows writers down.
    fn note_dead_values(&self, policy: &Policy, version: &Version, room: u64) {
        let census = &policy.census;
        let dead_bytes = version.value_files().map(|(_, file)| census.dead_bytes(file)).sum();
        self.reclaimer.dead_value_bytes.store(dead_bytes, Ordering::Relaxed);
        let mut debt = 0;
        for due in due(version, census, Mode::Busy, false) {
            let file = &version.level(due.level)[due.position];
            // Waiting for a rewrite that has no room would also slow the deletes that make room.
            if file.meta.size - census.dead_bytes(file) <= room {
                debt += census.dead_bytes(file);
            }
        }
        self.pressures.note_garbage(debt);
    }

    fn tables_to_estimate(&self, policy: &Policy, version: &Version) -> Vec<(usize, Arc<File>)> {
        let census = &policy.census;
        // While there are writes, the tree's own compactions remove what they overwrite.
        let tree = version
            .files()
            .filter(|(_, file)| policy.mode != Mode::Busy && census.killed_since(file) > 0);
        let tables: Vec<_> = version.value_files().chain(tree).collect();
        if tables.is_empty() {
            return Vec::new();
        }
        let (readers, _) = self.snapshots.list();
        let (value_bytes, total_bytes) = (version.value_bytes(), version.total_bytes());
        let is_outdated = |(level, file): &&(usize, &Arc<File>)| {
            let bytes = if *level < LEVELS { total_bytes } else { value_bytes };
            census.is_outdated(file, bytes, &readers)
        };
        let mut chosen: Vec<_> = tables.iter().filter(is_outdated).collect();
        // The oldest estimates go first, or busy writers could keep the last tables waiting.
        chosen.sort_by_key(|(_, file)| std::cmp::Reverse(census.killed_since(file)));
        chosen.truncate(ESTIMATES_PER_JOB);
        if chosen.is_empty() {
            // On average, that is at most one table a second.
            let (now, interval) = (self.elapsed(), Duration::from_secs(tables.len() as u64));
            let allowed = self.reclaimer.routine_estimates.swap(0, Ordering::Relaxed);
            let old = tables.iter().filter(|(_, file)| census.is_old(file, now, interval));
            chosen.extend(old.take(allowed));
        }
        chosen.into_iter().map(|(level, file)| (*level, Arc::clone(file))).collect()
    }

    /// Renews the estimates of some tables. The caller must have set `estimating`.
    pub(crate) fn estimate(&self, tables: &[(usize, Arc<File>)]) {
        let policy = lock(&self.reclaimer.policy);
        let (progress, drops) = (policy.census.progress, policy.census.drops.clone());
        drop(policy);
        let version = self.views.load().version.clone();
        let (readers, _) = self.snapshots.list();
        let situation = Situation { version: &version, readers: &readers, now: self.elapsed() };
        let memory = MIN_SAMPLE_BYTES.max(self.options.cache_bytes / SAMPLE_DIVISOR);
        for (level, file) in tables.iter().take_while(|_| !self.jobs.is_closing()) {
            let number = file.meta.number;
            let known = lock(&self.reclaimer.policy).census.begin(number);
            let estimate = known.renew(*level, file, &situation, progress, &drops);
            let mut policy = lock(&self.reclaimer.policy);
            // A table's removal is published before its estimate is removed.
            if self.views.load().version.all_files().any(|(_, live)| live.meta.number == number) {
                policy.census.insert(number, estimate, memory);
            }
        }
        self.reclaimer.activate();
        self.jobs.finish(|state| state.estimating = false);
    }

    /// Rewrites value tables without their dead values. Returns the numbers of the new tables.
    pub(crate) fn rewrite_values(&self, pick: &Pick) -> Result<Vec<u64>> {
        let version = self.views.load().version.clone();
        let tables = self.with_new_tables(|new_number| {
            let mut values = ValueWriter::new(&self.env, &self.options, &version, new_number);
            self.visit_values(&version, &pick.inputs, |internal, value, need| {
                if need != Need::Dead {
                    values.add(pick.level, internal, value)?;
                }
                if pick.budget.is_some_and(|budget| values.bytes() > budget) {
                    return Err(Error::io("compact", &self.dir, ErrorKind::StorageFull.into()));
                }
                Ok(true)
            })?;
            values.finish()
        });
        if matches!(tables, Err(Error::Invalid(NOT_ASCENDING))) {
            // An input is corrupt despite valid checksums. Verify the inputs to identify it.
            pick.files().try_for_each(|file| file.table()?.verify())?;
        }
        let tables = tables?;
        self.note_written(&tables);
        self.replace_inputs(pick, tables)
    }

    /// Returns whether a value table has a dead value. It reads the table up to the first one.
    pub(crate) fn has_dead_value(&self, file: &Arc<File>) -> Result<bool> {
        let version = self.views.load().version.clone();
        let mut is_found = false;
        self.visit_values(&version, std::slice::from_ref(file), |_, _, need| {
            is_found = need == Need::Dead;
            Ok(!is_found)
        })?;
        Ok(is_found)
    }

    /// Passes the entries of value tables to `visit`, in order and until it returns `false`. Each
    /// is looked up in `version`: only that proves a value dead, and no estimate does.
    fn visit_values(
        &self,
        version: &Version,
        files: &[Arc<File>],
        mut visit: impl FnMut(&[u8], &[u8], Need) -> Result<bool>,
    ) -> Result<()> {
        // A later snapshot is at or above the last of these, so it sees no more than that one.
        let (readers, _) = self.snapshots.list();
        let sources = files.iter().map(|file| cursors::bulk([file.clone()].into()));
        let mut cursor = MergeCursor::new(sources.collect());
        let mut bytes = 0;
        cursor.first()?;
        while let Some((internal, value)) = cursor.entry() {
            bytes += (internal.len() + value.len()) as u64;
            if bytes >= BYTES_PER_PAUSE {
                self.pause(std::mem::take(&mut bytes))?;
            }
            let (user_key, trailer) = key::split(internal);
            let need = version.need(user_key, trailer >> 8, Kind::Stub, &readers)?;
            if !visit(internal, value, need)? {
                break;
            }
            cursor.next()?;
        }
        Ok(())
    }
}
