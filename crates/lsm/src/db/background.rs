//! Background work: scheduling and running flushes, compactions and file deletion.

use std::sync::atomic::Ordering;
use std::time::Instant;

use super::engine::{Engine, lock};
use super::read::cursors;
use super::read::views::Sealed;
use crate::compaction::outputs::{Outputs, SplitLimits};
use crate::compaction::pick::{Action, Pick, pick};
use crate::compaction::{Rules, survivors};
use crate::cursor::Cursor;
use crate::error::{Error, Result};
use crate::iter::MergeCursor;
use crate::jobs::{Job, Runner, State, lower_priority};
use crate::key::Sequence;
use crate::names;
use crate::options::LEVELS;
use crate::table::{NOT_ASCENDING, TableBuilder};
use crate::version::{FileMeta, Version};

/// Once obsolete tables exceed this size, deleting them takes priority over compaction. Otherwise a
/// compaction backlog could fill the disk with them.
const MAX_OBSOLETE_BYTES: u64 = 4 << 20;
/// A compaction checks for shutdown, pending flushes and its rate limit at this interval.
const ENTRIES_PER_PAUSE: u32 = 128;

impl Engine {
    /// Claims the most urgent job that is not already running.
    pub(crate) fn next_job(&self, state: &mut State) -> Option<Job> {
        if self.health.is_poisoned() {
            return None;
        }
        let view = self.views.load();
        if !state.flushing && !view.sealed.is_empty() {
            state.flushing = true;
            self.jobs.on_flush_started();
            return Some(Job::Flush);
        }
        let garbage = self.env.garbage_bytes();
        if garbage > MAX_OBSOLETE_BYTES {
            return Some(Job::Clean);
        }
        if let Some(pick) = pick(&view.version, &self.limits(&view.version), &state.busy) {
            let reservation = state.busy.reserve(&pick);
            return Some(Job::Compact(Box::new(pick), reservation));
        }
        (garbage > 0).then_some(Job::Clean)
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

    /// Runs a job. A failure poisons the database.
    pub(crate) fn perform(&self, job: Job) {
        let done = match job {
            Job::Flush => self.flush_oldest(),
            Job::Compact(pick, reservation) => self.compact(&pick, reservation),
            Job::Clean => self.clean().map(|_| ()),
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
        let splits =
            SplitLimits { table_bytes: u64::MAX, below: &[], overlap: u64::MAX, cleaned: 0 };
        let tables = self.write_tables(&mut cursor, &version, 0, splits, |_| false, |_| Ok(()))?;
        self.counters.flushes.add(1);
        self.install(
            |_, edit| {
                edit.added.extend(tables.into_iter().map(|meta| (0, meta)));
                (edit.log_number, edit.flushed) = (sealed.next_log, sealed.last);
            },
            Some(sealed),
        )?;
        self.note_drained(started_at, bytes);
        self.retire_logs(sealed.next_log)
    }

    /// Runs a compaction and releases its reservation.
    pub(crate) fn compact(&self, pick: &Pick, reservation: u64) -> Result<()> {
        let started_at = self.now();
        let compacted = match pick.action {
            Action::Move => self.move_down(pick),
            Action::Merge | Action::Rewrite => self.merge(pick),
        };
        self.jobs.finish(|state| state.busy.release(reservation));
        if pick.level == 0 && compacted.is_ok() {
            self.note_drained(started_at, pick.inputs.iter().map(|file| file.meta.size).sum());
        }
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

    fn merge(&self, pick: &Pick) -> Result<()> {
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
            table_bytes: limits.table_bytes,
            below,
            overlap: limits.overlap(),
            cleaned,
        };
        let lowest = |key: &[u8]| {
            // When an L0 table is rewritten in place, other L0 tables may hold older versions.
            let beside = pick.level == 0 && pick.action == Action::Rewrite;
            !beside && (pick.output + 1..LEVELS).all(|level| version.holding(level, key).is_none())
        };
        let pause = |bytes| self.pause(bytes);
        let tables = self.write_tables(&mut cursor, &version, pick.output, splits, lowest, pause);
        if matches!(tables, Err(Error::Invalid(NOT_ASCENDING))) {
            // An input is corrupt despite valid checksums. Verify the inputs to identify it.
            pick.files().try_for_each(|file| file.table()?.verify())?;
        }
        let tables = tables?;
        // Tombstones that pass through an empty level cannot reclaim space yet.
        if pick.reclaims_space && !pick.next.is_empty() {
            let before: u64 = pick.files().map(|file| file.meta.size).sum();
            let after: u64 = tables.iter().map(|meta| meta.size).sum();
            if after > before / 4 * 3 {
                // The small entries did not replace the large ones, so back off.
                let next = self.counters.user_bytes.get() + before;
                self.shrink_after.store(next, Ordering::Relaxed);
            }
        }
        let counters = &self.counters;
        counters.compactions.add(1);
        counters.read[pick.level].add(pick.inputs.iter().map(|file| file.meta.size).sum());
        counters.read[pick.output].add(pick.next.iter().map(|file| file.meta.size).sum());
        self.install(
            |_, edit| {
                edit.removed.extend(pick.inputs.iter().map(|file| (pick.level, file.meta.number)));
                edit.removed.extend(pick.next.iter().map(|file| (pick.output, file.meta.number)));
                edit.added.extend(tables.into_iter().map(|meta| (pick.output, meta)));
            },
            None,
        )
    }

    /// Writes the surviving entries of `cursor` to tables for `level`. The tables are durable but
    /// not yet installed. On failure they are deleted.
    pub(crate) fn write_tables(
        &self,
        cursor: &mut dyn Cursor,
        version: &Version,
        level: usize,
        splits: SplitLimits<'_>,
        lowest: impl FnMut(&[u8]) -> bool,
        pause: impl FnMut(u64) -> Result<()>,
    ) -> Result<Vec<FileMeta>> {
        let mut created = Vec::new();
        let written =
            self.write_outputs(cursor, version, level, splits, lowest, pause, &mut created);
        written.inspect_err(|_| self.remove_created(&created))
    }

    /// Deletes the outputs of a failed operation, since the disk may be full.
    pub(crate) fn remove_created(&self, tables: &[u64]) {
        for number in tables {
            // Files that cannot be deleted now are deleted on the next open.
            let _ = self.disk.remove(&names::table(&self.dir, *number));
        }
    }

    /// Implements `write_tables`, recording the numbers of the files it creates in `created`.
    #[expect(
        clippy::too_many_arguments,
        reason = "the arguments of `write_tables`, plus the list of created files"
    )]
    fn write_outputs(
        &self,
        cursor: &mut dyn Cursor,
        version: &Version,
        level: usize,
        splits: SplitLimits<'_>,
        lowest: impl FnMut(&[u8]) -> bool,
        mut pause: impl FnMut(u64) -> Result<()>,
        created: &mut Vec<u64>,
    ) -> Result<Vec<FileMeta>> {
        let (snapshots, held) = self.snapshots.list();
        let rules = Rules {
            snapshots: &snapshots,
            held,
            dropped: &version.dropped,
            filter: self.filter.as_deref(),
        };
        let options = self.table_options(version, level);
        let mut outputs = Outputs::new(splits, || {
            let number = self.new_number();
            created.push(number);
            let path = names::table(&self.dir, number);
            let table = TableBuilder::new(&*self.disk, &path, number, options)?;
            Ok((number, table.cached_by(self.env.cache.clone())))
        });
        let (mut entries, mut bytes) = (0, 0);
        cursor.first()?;
        let discarded = survivors(cursor, &rules, lowest, |internal, value| {
            entries += 1;
            bytes += (internal.len() + value.len()) as u64;
            if entries == ENTRIES_PER_PAUSE {
                pause(bytes)?;
                (entries, bytes) = (0, 0);
            }
            outputs.add(internal, value)
        })?;
        self.counters.add_discarded(discarded);
        let tables = outputs.finish()?;
        self.counters.written[level].add(tables.iter().map(|meta| meta.size).sum());
        Ok(tables)
    }

    /// Applies the compaction rate limit for `bytes`, and runs a pending flush first.
    fn pause(&self, bytes: u64) -> Result<()> {
        if self.jobs.is_closing() {
            return Err(Error::Invalid("the database is closed"));
        }
        if self.jobs.flush_waits() {
            let mut state = self.jobs.state();
            if !state.flushing && !self.views.load().sealed.is_empty() {
                state.flushing = true;
                self.jobs.on_flush_started();
                drop(state);
                self.flush_oldest()?;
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

    fn note_drained(&self, started_at: Option<Instant>, bytes: u64) {
        if let Some(started_at) = started_at {
            self.pressures.drained(bytes, started_at.elapsed());
        }
    }
}
