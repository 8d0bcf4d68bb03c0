//! Background work: scheduling and running flushes, compactions and file deletion.

use std::sync::atomic::Ordering;
use std::time::Instant;

use super::engine::{Engine, lock};
use super::read::cursors;
use super::read::views::Sealed;
use super::tables::values::Separation;
use super::tables::{Output, Written};
use crate::compaction::outputs::SplitLimits;
use crate::compaction::pick::{Action, Limits, Pick, pick, score};
use crate::compaction::reclaim::census::replaced_bytes;
use crate::compaction::reclaim::neighbors::Neighbors;
use crate::error::{Error, Result};
use crate::iter::MergeCursor;
use crate::jobs::{Job, Runner, State, lower_priority};
use crate::key::{LAST_SEQUENCE, Sequence};
use crate::options::LEVELS;
use crate::table::NOT_ASCENDING;
use crate::version::FileMeta;

/// Once obsolete tables exceed this size, deleting them takes priority over compaction. Otherwise a
/// compaction backlog could fill the disk with them.
const MAX_OBSOLETE_BYTES: u64 = 4 << 20;

impl Engine {
    /// Claims the most urgent job that is not already running.
    pub(crate) fn next_job(&self, state: &mut State) -> Option<Job> {
        if self.health.is_poisoned() || self.is_read_only {
            return None;
        }
        let view = self.views.load();
        // Writers can keep a flush pending at all times. Dead values slow them down only once they
        // are known, so their estimates get a turn after each flush.
        if std::mem::take(&mut state.has_flushed)
            && view.version.value_bytes() > 0
            && let Some(job) = self.next_estimate(state, &view.version)
        {
            return Some(job);
        }
        if !state.flushing && !view.sealed.is_empty() {
            state.flushing = true;
            state.has_flushed = true;
            self.jobs.on_flush_started();
            return Some(Job::Flush);
        }
        let garbage = self.env.garbage_bytes();
        if garbage > MAX_OBSOLETE_BYTES {
            return Some(Job::Clean);
        }
        // A backlog of compactions must not postpone this indefinitely.
        if self.claim_profile_save() {
            return Some(Job::SaveProfiles);
        }
        let limits = Limits { room: self.room(&state.busy), ..self.limits(&view.version) };
        // When space is short, jobs that free some go before those that need some.
        let is_urgent = self.is_short_of_space();
        if is_urgent && garbage > 0 {
            return Some(Job::Clean);
        }
        if is_urgent && let Some(job) = self.next_value_job(state, &view.version) {
            return Some(job);
        }
        if is_urgent && let Some(job) = self.next_reclaim_job(state, &view.version) {
            return Some(job);
        }
        // A backlog lasts as long as writers are faster than the disk, and never reaches tombstones
        // whose values are far larger. So reclamation gets every second turn.
        if std::mem::take(&mut state.has_compacted) {
            if let Some(job) = self.next_value_job(state, &view.version) {
                return Some(job);
            }
            if self.has_backlog(&view.version)
                && let Some(job) = self.next_reclaim_job(state, &view.version)
            {
                return Some(job);
            }
        }
        let picked = pick(&view.version, &limits, &state.busy);
        if picked.is_some() || state.busy.is_empty() {
            let is_due = |level| score(&view.version, &limits, level) >= 1.0;
            let is_blocked = picked.is_none() && (0..LEVELS - 1).any(is_due);
            if self.reclaimer.is_blocked.swap(is_blocked, Ordering::Relaxed) != is_blocked {
                self.jobs.wake_writers();
            }
        }
        if let Some(pick) = picked {
            state.has_compacted = true;
            let reservation = state.busy.reserve(&pick);
            return Some(Job::Compact(Box::new(pick), reservation));
        }
        if garbage > 0 {
            return Some(Job::Clean);
        }
        self.next_reclaim_job(state, &view.version)
            .or_else(|| self.next_value_job(state, &view.version))
            .or_else(|| self.next_sweep(&view))
    }

    /// The main loop of a worker thread.
    pub(crate) fn work(&self) {
        /// Poisons the database if the worker panics, so that no thread waits for it forever.
        struct PanicGuard<'a>(&'a Engine);

        impl Drop for PanicGuard<'_> {
            fn drop(&mut self) {
                if std::thread::panicking() {
                    self.0.poison(&Error::Poisoned("a background thread panicked".into()));
                }
            }
        }

        let _panic_guard = PanicGuard(self);
        lower_priority();
        self.jobs.serve(|state| self.next_job(state), |job| self.perform(job));
    }

    /// Runs one unit of work, if there is any: a group commit, a background job or a pending sync.
    pub(crate) fn run_one(&self) -> bool {
        if self.queue.serve_once(self) || self.run_background() {
            return true;
        }
        // A failure poisons the database, so the next writer sees it.
        self.unsynced.swap(false, Ordering::Relaxed) && self.sync_log().is_ok()
    }

    /// Flushes all memtables.
    pub(crate) fn flush_all(&self) -> Result<()> {
        let last = {
            let mut log = self.lock_log();
            self.check()?;
            self.seal(&mut log).inspect_err(|error| self.poison(error))?;
            log.writer.last_sequence()
        };
        self.flush_upto(last)
    }

    /// Like `flush_all`, but also deletes the old WAL segments. Returns the last sequence number
    /// that it flushed.
    pub(crate) fn flush_and_trim(&self) -> Result<Sequence> {
        let last = {
            let mut log = self.lock_log();
            self.check()?;
            self.seal_and_trim(&mut log)?;
            log.writer.last_sequence()
        };
        self.flush_upto(last).map(|()| last)
    }

    /// Flushes the sealed memtables up to sequence number `last`, or waits for another thread to do
    /// so.
    pub(crate) fn flush_upto(&self, last: Sequence) -> Result<()> {
        let pending = || self.views.load().sealed.last().is_some_and(|sealed| sealed.last <= last);
        while pending() {
            self.health.check()?;
            let mut state = self.jobs.state();
            if self.jobs.is_closing() {
                return Err(Error::Invalid("the database is closed"));
            }
            if state.flushing {
                let finished = state.finished();
                drop(state);
                self.jobs.wait_for_more(finished);
            } else if pending() {
                state.flushing = true;
                self.jobs.on_flush_started();
                drop(state);
                self.flush_oldest().inspect_err(|error| self.poison(error))?;
            }
        }
        self.health.check()
    }

    /// Runs one background job, and returns whether there was one.
    pub(crate) fn run_background(&self) -> bool {
        let job = self.next_job(&mut self.jobs.state());
        job.map(|job| self.perform(job)).is_some()
    }

    /// Runs a job. A failure poisons the database, unless a compaction only ran out of space.
    pub(crate) fn perform(&self, job: Job) {
        let done = match job {
            Job::Flush => self.flush_oldest(),
            Job::Compact(pick, reservation) => match self.compact_due(&pick, reservation) {
                Err(error) if !error.is_disk_full() => Err(error),
                _ => Ok(()),
            },
            Job::Clean => self.clean().map(|_| ()),
            Job::SaveProfiles => {
                self.save_profiles();
                Ok(())
            }
            Job::Inspect => self.inspect_memtable(),
            Job::Estimate(tables) => {
                self.estimate(&tables);
                Ok(())
            }
            Job::Sweep(skipped) => self.sweep(&skipped),
            Job::Survey(level, file) => {
                self.survey(level, &file);
                Ok(())
            }
        };
        if let Err(error) = done
            && !self.jobs.is_closing()
        {
            self.poison(&error);
        }
    }

    /// Flushes the oldest sealed memtable. The caller must have set `flushing`.
    pub(crate) fn flush_oldest(&self) -> Result<()> {
        let sealed = self.views.load().sealed.last().cloned();
        let flushed = sealed.map_or(Ok(()), |sealed| self.flush(&sealed));
        self.jobs.finish(|state| state.flushing = false);
        flushed
    }

    fn flush(&self, sealed: &Sealed) -> Result<()> {
        let (started_at, bytes) = (self.now(), sealed.memtable.bytes() as u64);
        let version = self.views.load().version.clone();
        let mut cursor = sealed.memtable.sorted();
        let output = Output {
            level: 0,
            splits: SplitLimits::by_size(u64::MAX),
            dropped: &[],
            newer: None,
            budget: None,
            separation: self.separation(),
        };
        let written = self.write_tables(&mut cursor, &version, output, |_| false, |_| Ok(()))?;
        self.counters.flushes.add(1);
        let has_tombstones = written.tables.iter().any(|(_, meta)| meta.tombstones > 0);
        self.install(
            |_, edit| {
                edit.added = written.tables;
                (edit.log_number, edit.flushed) = (sealed.next_log, sealed.last);
            },
            Some(sealed),
        )?;
        if let Some(started_at) = started_at {
            self.pressures.flushed(bytes, started_at.elapsed());
        }
        self.retire_logs(sealed.next_log)?;
        if has_tombstones {
            self.reclaimer.activate();
        }
        let killed_bytes = replaced_bytes(&version, &sealed.memtable, 0);
        lock(&self.reclaimer.policy).census.note_change(killed_bytes);
        Ok(())
    }

    /// Runs a compaction that no caller has asked for, and counts its time for throttling.
    fn compact_due(&self, pick: &Pick, reservation: u64) -> Result<()> {
        let started_at = self.now();
        self.compact(pick, reservation)?;
        if let Some(started_at) = started_at
            && (pick.action == Action::Merge || pick.level >= LEVELS)
        {
            // L0 has one compaction at a time, but all workers share the other levels.
            let workers = if pick.level == 0 { 1 } else { self.options.workers.max(1) as u32 };
            self.pressures.compacted(started_at.elapsed() / workers);
        }
        Ok(())
    }

    /// Runs a compaction and releases its reservation. Returns the numbers of the new tables. If
    /// their writing fails, they are deleted and the database is unchanged.
    pub(crate) fn compact(&self, pick: &Pick, reservation: u64) -> Result<Vec<u64>> {
        let compacted = match pick.action {
            Action::Move => self.move_down(pick).map(|()| Vec::new()),
            Action::Rewrite if pick.level >= LEVELS => self.rewrite_values(pick),
            Action::Merge | Action::Rewrite => self.merge(pick),
        };
        self.note_compacted(pick, compacted.as_ref().err());
        self.jobs.finish(|state| state.busy.release(reservation));
        compacted
    }

    fn move_down(&self, pick: &Pick) -> Result<()> {
        self.counters.moves.add(1);
        self.install(
            |_, edit| {
                for file in &pick.inputs {
                    edit.removed.push((pick.level, file.meta.number));
                    edit.added.push((pick.output, file.meta.clone()));
                }
            },
            None,
        )
    }

    fn merge(&self, pick: &Pick) -> Result<Vec<u64>> {
        // Concurrent changes cannot affect the ranges that this compaction reads, writes or checks
        // in lower levels.
        let version = self.views.load().version.clone();
        let mut sources: Vec<_> = match pick.level {
            0 => pick.inputs.iter().map(|file| cursors::bulk([file.clone()].into())).collect(),
            _ => vec![cursors::bulk(pick.inputs.as_slice().into())],
        };
        sources.push(cursors::bulk(pick.next.as_slice().into()));
        let mut cursor = MergeCursor::new(sources);
        let limits = self.limits(&version);
        let below: &[_] = &pick.grandparents;
        let cleaned = version.dropped.iter().map(|range| range.id).max().unwrap_or(0);
        let splits = SplitLimits {
            table_bytes: limits.table_bytes[pick.output],
            below,
            overlap: if pick.splits_finely { 0 } else { limits.overlap(pick.output) },
            cleaned,
        };
        let neighbors = (pick.action == Action::Rewrite)
            .then(|| Neighbors::of(&version, pick.level, &pick.inputs));
        let lowest = |key: &[u8]| match &neighbors {
            // After a failed lookup, the tombstone is kept.
            Some(neighbors) => neighbors.older_versions(key, LAST_SEQUENCE).next().is_none(),
            None => (pick.output + 1..LEVELS).all(|level| version.holding(level, key).is_none()),
        };
        let newer = neighbors.as_ref().filter(|it| !it.newer.is_empty()).map(|neighbors| {
            let runs = neighbors.newer.iter().map(|run| cursors::bulk(run.as_slice().into()));
            Box::new(MergeCursor::new(runs.collect())) as cursors::Source
        });
        let (first, last) = pick.key_range();
        let dropped: Vec<_> =
            version.dropped.iter().filter(|range| range.overlaps(first, last)).cloned().collect();
        let output = Output {
            level: pick.output,
            splits,
            dropped: &dropped,
            newer,
            budget: pick.budget,
            // A value table must not get old sequence numbers, which many others cover.
            separation: Separation::default(),
        };
        let tables = self.write_tables(&mut cursor, &version, output, lowest, |n| self.pause(n));
        if matches!(tables, Err(Error::Invalid(NOT_ASCENDING))) {
            // An input is corrupt despite valid checksums. Verify the inputs to identify it.
            pick.files().try_for_each(|file| file.table()?.verify())?;
        }
        let Written { tables, filtered_value_bytes } = tables?;
        let numbers = self.replace_inputs(pick, tables)?;
        if filtered_value_bytes > 0 {
            lock(&self.reclaimer.policy).census.note_change(filtered_value_bytes);
        }
        Ok(numbers)
    }

    /// Installs the outputs of a compaction, and returns their numbers.
    pub(super) fn replace_inputs(
        &self,
        pick: &Pick,
        tables: Vec<(usize, FileMeta)>,
    ) -> Result<Vec<u64>> {
        let before: u64 = pick.files().map(|file| file.meta.size).sum();
        let after: u64 = tables.iter().map(|(_, meta)| meta.size).sum();
        let numbers = tables.iter().map(|(_, meta)| meta.number).collect();
        let counters = &self.counters;
        counters.reclaimed_bytes.add(before.saturating_sub(after));
        counters.compactions.add(1);
        counters.read[pick.level].add(pick.inputs.iter().map(|file| file.meta.size).sum());
        counters.read[pick.output].add(pick.next.iter().map(|file| file.meta.size).sum());
        self.install(
            |_, edit| {
                edit.removed.extend(pick.inputs.iter().map(|file| (pick.level, file.meta.number)));
                edit.removed.extend(pick.next.iter().map(|file| (pick.output, file.meta.number)));
                edit.added = tables;
            },
            None,
        )?;
        Ok(numbers)
    }

    /// Applies the compaction rate limit for `bytes`, and runs a pending flush first.
    pub(super) fn pause(&self, bytes: u64) -> Result<()> {
        if self.jobs.is_closing() {
            return Err(Error::Invalid("the database is closed"));
        }
        if self.jobs.flush_waits() {
            let mut state = self.jobs.state();
            if !state.flushing && !self.views.load().sealed.is_empty() {
                state.flushing = true;
                self.jobs.on_flush_started();
                drop(state);
                self.flush_oldest().inspect_err(|error| self.poison(error))?;
            }
        }
        let Some(started) = self.started else { return Ok(()) };
        if self.options.compaction_bytes_per_second.is_some() {
            let wait = lock(&self.bucket).take(started.elapsed(), bytes);
            if !wait.is_zero() {
                std::thread::sleep(wait);
            }
        }
        Ok(())
    }

    fn now(&self) -> Option<Instant> {
        (self.runner == Runner::Threads).then(Instant::now)
    }
}
