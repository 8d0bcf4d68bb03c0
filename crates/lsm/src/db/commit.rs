//! Group commit: append to the WAL, sync, insert into the memtable, then publish to readers. Groups
//! are committed one at a time. This module also seals full memtables and stalls writes when
//! flushes or compactions fall behind.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::engine::{Engine, lock};
use super::read::views::{Sealed, View};
use crate::error::Result;
use crate::jobs::Runner;
use crate::key::Sequence;
use crate::log::{Segment, Writer};
use crate::memtable::Memtable;
use crate::names;
use crate::options::{Durability, Options, Pace};
use crate::write::{Commit, Request};

/// Write delays accumulate until they reach this duration, which is worth a sleep.
const MIN_SLEEP: Duration = Duration::from_millis(1);

/// Maximum preallocation step for a WAL segment.
const MAX_PREALLOCATION: u64 = 8 << 20;

/// The memory for more keys would not stay in the CPU cache until they are inserted.
const MAX_PREFETCHED_KEYS: usize = 1024;

/// The state that the group commit leader holds exclusively.
pub(crate) struct Log {
    pub(crate) writer: Writer,
    /// The active memtable.
    pub(crate) memtable: Arc<Memtable>,
    /// Accumulated write delay that has not been slept yet.
    pending_delay: Duration,
}

/// Timings of one group commit. See [`Builder::on_group`](super::Builder::on_group).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupTimes {
    /// Number of operations in the group.
    pub operations: u64,
    /// Time that the group's first batch spent in the queue.
    pub waited: Duration,
    /// Time taken to write the group to the WAL.
    pub written: Duration,
    /// Time taken to sync the WAL, or `None` if no batch requested a sync.
    pub synced: Option<Duration>,
}

impl Log {
    pub(crate) fn new(writer: Writer, memtable: Arc<Memtable>) -> Self {
        Self { writer, memtable, pending_delay: Duration::ZERO }
    }
}

impl Commit for Engine {
    fn commit(&self, group: &[Request]) -> Result<Sequence> {
        self.health.check()?;
        let mut log = self.lock_log();
        self.commit_group(&mut log, group).inspect_err(|error| self.poison(error))
    }

    fn on_group_complete(&self) {
        if let Some(on_group) = &self.on_group {
            // `None` if the commit failed.
            let times = lock(&self.group_times).take();
            times.into_iter().for_each(on_group);
        }
    }

    fn time(&self) -> Option<Instant> {
        self.started.map(|_| Instant::now())
    }

    fn tick(&self) -> Option<Duration> {
        let interval = self.options.sync_interval;
        let mut due = lock(&self.sync_due);
        let (at, now) = ((*due)?, Instant::now());
        if now < at {
            return Some(at - now);
        }
        *due = None;
        drop(due);
        // A failure poisons the database, so the next writer sees it.
        let _ = self.sync_log();
        Some(interval)
    }
}

impl Engine {
    /// Makes a call to the log's file, which [`Db::log_wait`](crate::Db::log_wait) times.
    fn call_log<T>(&self, call: impl FnOnce() -> T) -> T {
        *lock(&self.log_call) = self.time();
        let result = call();
        *lock(&self.log_call) = None;
        result
    }

    fn commit_group(&self, log: &mut Log, group: &[Request]) -> Result<Sequence> {
        let bytes = group.iter().map(|request| request.batch.bytes()).sum::<usize>();
        let operations = group.iter().map(|request| request.batch.len() as u64).sum();
        let started = self.time();
        self.wait_for_capacity(log, bytes)?;
        let taken = self.time();
        let before = log.writer.last_sequence();
        let batches = group.iter().map(|request| &request.batch);
        let last = self.call_log(|| log.writer.append(before + 1, batches))?;
        let written = self.time();
        let is_synced = group.iter().any(|request| request.durability == Durability::Always);
        if is_synced {
            self.sync_locked(log)?;
        } else if group.iter().any(|request| request.durability == Durability::Interval) {
            self.sync_later();
        }
        let since = |earlier: Option<Instant>, later: Option<Instant>| {
            earlier.zip(later).map_or(Duration::ZERO, |(earlier, later)| later - earlier)
        };
        let times = GroupTimes {
            operations,
            waited: since(group.first().and_then(|request| request.since), started),
            written: since(taken, written),
            synced: is_synced.then(|| since(written, self.time())),
        };
        let keys = group.iter().flat_map(|request| request.batch.view().ops()).map(|op| op.1);
        log.memtable.prefetch(keys.take(MAX_PREFETCHED_KEYS));
        let (mut memtable, mut sequence) = (log.memtable.writer(), before);
        for request in group {
            for (kind, key, value) in request.batch.view().ops() {
                sequence += 1;
                memtable.insert(key, sequence, kind, value);
            }
        }
        assert_eq!(sequence, last, "the WAL and the memtable must agree on sequence numbers");
        self.snapshots.publish(last);
        self.counters.batches.add(group.len() as u64);
        self.counters.operations.add(operations);
        self.counters.user_bytes.add(bytes as u64);
        self.counters.groups.add(1);
        *lock(&self.group_times) = Some(times);
        Ok(before)
    }

    /// Seals the memtable if it is full, and stalls while background work is too far behind.
    fn wait_for_capacity(&self, log: &mut Log, bytes: usize) -> Result<()> {
        let wants_seal = &self.reclaimer.wants_seal;
        if wants_seal.load(Ordering::Relaxed) && self.views.load().sealed.is_empty() {
            wants_seal.store(false, Ordering::Relaxed);
            self.seal(log)?;
        }
        let mut stopped = false;
        loop {
            let full =
                log.memtable.bytes() >= self.options.memtable_bytes && !log.memtable.is_empty();
            if full && self.views.load().sealed.len() + 1 < self.options.memtables {
                self.seal(log)?;
                continue;
            }
            match self.pace(log.memtable.bytes(), bytes) {
                Pace::Free if !full => return Ok(()),
                Pace::Delay(delay) if !full => {
                    self.delay(log, delay);
                    return Ok(());
                }
                // Recovery may have filled L0. An application that writes once as it starts would
                // then serve no read until gigabytes are compacted.
                Pace::Wait if !full && self.counters.groups.get() == 0 => return Ok(()),
                _ => {}
            }
            self.counters.stops.add(u64::from(!stopped));
            stopped = true;
            if !self.wait_for_background(log.memtable.bytes(), bytes)? {
                return Ok(());
            }
        }
    }

    /// Syncs the WAL.
    pub(crate) fn sync_log(&self) -> Result<()> {
        let mut log = self.lock_log();
        self.health.check()?;
        self.sync_locked(&mut log).inspect_err(|error| self.poison(error))
    }

    fn sync_locked(&self, log: &mut Log) -> Result<()> {
        let synced = self.call_log(|| log.writer.sync())?;
        self.watermark.advance(|watermark| watermark.synced = synced)?;
        self.counters.log_syncs.add(1);
        Ok(())
    }

    /// Schedules a sync on the WAL thread after the sync interval.
    fn sync_later(&self) {
        if self.runner == Runner::Manual {
            self.unsynced.store(true, Ordering::Relaxed);
            return;
        }
        let mut due = lock(&self.sync_due);
        if due.is_none() {
            *due = Some(Instant::now() + self.options.sync_interval);
            drop(due);
            self.queue.wake();
        }
    }

    /// Adds to the accumulated write delay, and sleeps once that is long enough.
    fn delay(&self, log: &mut Log, delay: Duration) {
        log.pending_delay += delay;
        if self.runner == Runner::Threads && log.pending_delay >= MIN_SLEEP {
            self.counters.delays.add(1);
            self.counters.delayed_nanos.add(log.pending_delay.as_nanos() as u64);
            std::thread::sleep(log.pending_delay);
            log.pending_delay = Duration::ZERO;
        }
    }

    /// Waits for a flush or compaction. Returns `false` if no progress is possible.
    fn wait_for_background(&self, memtable_bytes: usize, bytes: usize) -> Result<bool> {
        let helped = match self.runner {
            Runner::Manual => self.run_background(),
            Runner::Threads => {
                let sealed = self.views.load().sealed.len();
                let now = || self.views.load().sealed.len();
                let can_proceed = || self.pace(memtable_bytes, bytes) != Pace::Wait;
                // Regardless of pacing, a full memtable must wait until it can be sealed.
                let full = memtable_bytes >= self.options.memtable_bytes;
                let is_done = || match full {
                    true => now() + 1 < self.options.memtables,
                    false => now() < sealed || can_proceed(),
                };
                self.jobs.wait_until(|| self.health.is_poisoned() || is_done());
                !self.jobs.is_closing()
            }
        };
        self.health.check()?;
        Ok(helped)
    }

    /// Seals the active memtable for flushing, and starts a new memtable and WAL segment. Does
    /// nothing if the memtable is empty.
    pub(crate) fn seal(&self, log: &mut Log) -> Result<()> {
        if log.memtable.is_empty() {
            return Ok(());
        }
        self.rotate_segment(log)?;
        let memtable = Arc::new(Memtable::with_capacity(self.options.memtable_bytes));
        let full = std::mem::replace(&mut log.memtable, memtable.clone());
        let (last, next_log) = (log.writer.last_sequence(), log.writer.number());
        assert_eq!(
            full.largest_sequence(),
            Some(last),
            "the memtable must contain the last write in the WAL"
        );
        let sealed = Sealed { memtable: full, last, next_log };
        self.publish(|view| {
            let sealed = std::iter::once(sealed).chain(view.sealed.iter().cloned()).collect();
            View { memtable, sealed, version: view.version.clone() }
        });
        self.jobs.want_flush();
        Ok(())
    }

    /// Seals the WAL: makes it durable and ends appends.
    pub(crate) fn seal_log(&self) -> Result<()> {
        let mut log = self.lock_log();
        self.health.check()?;
        log.writer.seal().inspect_err(|error| self.poison(error))?;
        self.watermark.advance(|watermark| watermark.synced = log.writer.last_sequence())
    }

    /// Rotates to a new WAL segment.
    fn rotate_segment(&self, log: &mut Log) -> Result<()> {
        let number = self.new_number();
        let (path, spare) = (names::log(&self.dir, number), lock(&self.spare).take());
        let segment = Segment {
            path: &path,
            number,
            recycle: spare.as_deref(),
            preallocate: Self::segment_preallocation(&self.options),
        };
        self.call_log(|| log.writer.rotate(&*self.disk, segment))?;
        lock(&self.logs).push(number);
        Ok(())
    }

    /// Returns the initial size and growth step of a WAL segment. After a crash, recovery reads
    /// each to its end, so segments should not be much larger than necessary.
    pub(crate) fn segment_preallocation(options: &Options) -> u64 {
        (options.memtable_bytes as u64).min(MAX_PREALLOCATION)
    }

    /// Replaces the current view.
    pub(crate) fn publish(&self, next: impl FnOnce(&View) -> View) {
        self.views.update(|view| {
            let next = next(view);
            self.note_pressure(&next);
            next
        });
    }
}
