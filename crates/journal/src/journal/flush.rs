//! A flush commits the changed rows, then the head, and then deletes the entries that it trims.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;

use super::{Journal, Pending};
use crate::format::{Head, Kind, Mark, encode, entry_key};
use crate::table::weight;
use crate::{Config, Effect, Mutant, Reply};

/// The retained entries are trimmed in about this many steps.
const TRIM_STEPS: u64 = 16;
const MAX_MARKS: usize = 64;
const ENTRIES_PER_STEP: usize = 3;
/// Bounds the time for which a step occupies the leader's thread.
const MAX_STEP_ROWS: usize = 4096;

/// The [cost](crate::log::Logged::replay_cost) of the commits at which a flush starts, and half of
/// that at which writes wait. It bounds the pause of a failover, and is some 180,000 small changes.
const MAX_REPLAY_COST: u64 = 48 << 20;
/// The most intervals that a busy journal lets pass without a flush.
const MAX_INTERVALS: u32 = 10;
/// This many full entries are quick to replay, or to copy.
const FEW_ENTRIES: u64 = 8;

type Records = Vec<(Bytes, Option<Bytes>)>;

#[derive(Debug)]
pub(super) struct Flush<C> {
    step: Option<Step>,
    /// Whether that write is complete.
    pub(super) is_ready: bool,
    /// The head that it commits.
    head: Head,
    step_bytes: usize,
    pub(super) started_at: Duration,
    /// When the current interval began, and the cost of replaying the unflushed commits then.
    interval_start: Duration,
    interval_start_cost: u64,
    /// Whether a commit since the last flush had to copy the changed rows for a snapshot.
    pub(super) has_copied_table: bool,
    /// The last two of the marks that are taken every [`FEW_ENTRIES`]. A new leader reads receipts
    /// from the older one on.
    recent: [Mark; 2],
    /// The entries up to here are deleted, or being deleted by this flush.
    pub(super) deleted: u64,
    /// Requests, with the position that they wait for.
    pub(super) waiting: Vec<(C, Option<u64>)>,
}

/// What follows the write in flight.
#[derive(Debug)]
enum Step {
    /// The rows from an index of their table on.
    Rows(usize),
    WriteHead,
    AdoptHead,
    Deletes,
}

impl<C> Default for Flush<C> {
    fn default() -> Self {
        Self {
            step: None,
            is_ready: false,
            head: Head::default(),
            step_bytes: 0,
            started_at: Duration::ZERO,
            interval_start: Duration::ZERO,
            interval_start_cost: 0,
            has_copied_table: false,
            recent: Default::default(),
            deleted: 0,
            waiting: Vec::new(),
        }
    }
}

impl<C> Flush<C> {
    pub(super) fn is_running(&self) -> bool {
        self.step.is_some()
    }

    pub(super) fn note_commit(&mut self, end: Mark, config: &Config) {
        if end.bytes > self.recent[1].bytes + FEW_ENTRIES * config.entry_bytes as u64 {
            self.recent = [self.recent[1], end];
        }
    }
}

impl<C> Journal<C> {
    /// The memory that only a flush frees.
    pub(super) fn unflushed_bytes(&self) -> u64 {
        self.dirty.memory_bytes()
            + self.flushing.memory_bytes()
            + self.tail.pinned_bytes
            + self.tail.deletion_bytes
    }

    /// Whether writes have to wait for a flush, which frees memory and the registers of entries.
    pub(super) fn lacks_room(&self) -> bool {
        self.unflushed_bytes() > self.conditions.limits.unflushed_bytes
            || self.dirty.replay_cost + self.flushing.replay_cost > 2 * MAX_REPLAY_COST
            || self.position >= self.head.deleted + u64::from(self.config.slots)
    }

    fn needs_flush(&self) -> bool {
        let limit_bytes = self.conditions.limits.unflushed_bytes;
        let is_slow_to_copy =
            self.dirty.memory_bytes() > FEW_ENTRIES * self.config.entry_bytes as u64;
        self.unflushed_bytes() > limit_bytes / 2
            || self.tail.pinned_bytes > limit_bytes / 4
            || self.dirty.replay_cost > limit_bytes.min(MAX_REPLAY_COST)
            || self.flush.has_copied_table && is_slow_to_copy
            || self.sent.awaits_slots()
            || self.lacks_room()
            || !self.flush.waiting.is_empty()
    }

    /// Whether waiting for another interval is likely to merge rewrites of the same rows.
    fn may_postpone_flush(&self) -> bool {
        let recent_cost = self.dirty.replay_cost - self.flush.interval_start_cost;
        // Entries are trimmed flush by flush, so one must cover a small part of those retained.
        let flushed = self.head.flushed;
        let is_short = self.applied.position - flushed.position
            <= u64::from(self.config.slots) / TRIM_STEPS
            && self.applied.bytes - flushed.bytes
                <= 2 * (self.conditions.limits.retained_bytes / TRIM_STEPS);
        is_short
            && self.tail.pinned_bytes == 0
            && recent_cost >= self.config.entry_bytes as u64
            && self.conditions.now
                < self.flush.started_at + MAX_INTERVALS * self.config.flush_interval
    }

    pub(super) fn start_flush(&mut self) {
        let flushed = self.head.flushed.position;
        let done = self.flush.waiting.extract_if(.., |(_, position)| {
            *position.get_or_insert(self.applied.position) <= flushed
        });
        self.effects.extend(done.map(|(call, _)| Effect::Reply(call, Reply::Done)));
        // The splices in flight refer to images that a replay from this flush would skip.
        if self.flush.is_running()
            || self.sent.has_splices && !self.config.omits(Mutant::FlushDuringSplices)
        {
            return;
        }
        let now = self.conditions.now;
        let is_needed = self.needs_flush();
        if !is_needed && now < self.flush.interval_start + self.config.flush_interval {
            return;
        }
        self.flush.interval_start = now;
        if !is_needed && self.may_postpone_flush() {
            self.flush.interval_start_cost = self.dirty.replay_cost;
            // A rollback of these commits must be noticed as if they had been flushed.
            self.progress = self.progress.max(self.applied.progress());
            return;
        }
        self.flush.interval_start_cost = 0;
        self.flush.has_copied_table = false;
        self.flush.started_at = now;
        self.flush.head = self.next_head();
        if self.flush.head == self.head && self.flush.deleted == self.head.trimmed.position {
            return;
        }
        if self.config.omits(Mutant::FlushUncommitted) {
            for (key, row) in self.sent.written.rows().iter().chain(self.batch.written.rows()) {
                Arc::make_mut(&mut self.dirty).insert(key.clone(), row.clone());
            }
        }
        if self.config.omits(Mutant::HeadBeforeRows) {
            self.write_blindly(self.head_record());
        }
        assert!(self.flushing.rows().is_empty(), "the previous flush has released its rows");
        // Only committed changes are flushed. The batch in flight may be lost with the term, and
        // nothing could undo its rows.
        self.flushing = core::mem::take(&mut self.dirty);
        self.progress = self.progress.max(self.flush.head.flushed.progress());
        self.flush.step_bytes = self.step_bytes();
        self.flush.step = Some(Step::Rows(0));
        self.continue_flush();
    }

    fn next_head(&self) -> Head {
        let flushed = self.applied;
        // Whether the commits after a mark take more than this fraction of the bytes or the slots.
        let exceeds = |mark: &Mark, divisor: u64| {
            flushed.bytes - mark.bytes > self.conditions.limits.retained_bytes / divisor
                || flushed.position - mark.position > u64::from(self.config.slots) / 2 / divisor
        };
        let Head { mut replayed, mut trimmed, mut marks, .. } = self.head.clone();
        if flushed != self.head.flushed {
            // A new leader needs only the latest receipts at hand, and can search for the others.
            replayed = core::cmp::max_by_key(self.head.flushed, self.flush.recent[0], |mark| {
                mark.position
            });
            let last = marks.last().unwrap_or(&trimmed);
            let age = Duration::from_millis(flushed.state.unix_ms.abs_diff(last.state.unix_ms));
            if marks.len() < MAX_MARKS
                && (exceeds(last, TRIM_STEPS) || age >= self.config.retention / TRIM_STEPS as u32)
            {
                marks.push(flushed);
            }
        }
        for mark in marks.iter().chain([&flushed]) {
            if exceeds(&trimmed, 1) || mark.state.unix_ms <= self.oldest_ms() {
                trimmed = *mark;
            }
        }
        marks.retain(|mark| mark.position > trimmed.position);
        if replayed.position < trimmed.position {
            replayed = trimmed;
        }
        let census_key = self.census.committed_key.clone();
        Head { flushed, replayed, trimmed, deleted: self.flush.deleted, marks, census_key }
    }

    fn head_record(&self) -> Records {
        vec![(Kind::Head.key(&[]), Some(encode(&self.flush.head)))]
    }

    /// Starts the next write, if there is one.
    pub(super) fn continue_flush(&mut self) {
        let mut records = Records::new();
        while records.is_empty()
            && let Some(step) = self.flush.step.take()
        {
            self.flush.step = match step {
                Step::Rows(start) => {
                    records = self.rows_from(start);
                    // The head follows the last row. Recovery skips the changes that the head
                    // covers, so it must find all of them in the rows.
                    Some(if records.is_empty() {
                        Step::WriteHead
                    } else {
                        Step::Rows(start + records.len())
                    })
                }
                Step::WriteHead
                    if self.announcer.delivered() < self.flush.head.flushed.position
                        && !self.config.omits(Mutant::FlushUnannounced) =>
                {
                    // The head passes an entry only once its messages are delivered, because a new
                    // leader repeats only those after the head.
                    self.flush.step = Some(step);
                    self.flush.is_ready = true;
                    return;
                }
                Step::WriteHead => {
                    records = self.head_record();
                    if self.config.omits(Mutant::TrimBeforeHead) {
                        self.write_blindly(core::mem::take(&mut records));
                    }
                    Some(Step::AdoptHead)
                }
                Step::AdoptHead => {
                    assert!(
                        self.flush.head.flushed.position <= self.applied.position,
                        "a head covers only committed entries"
                    );
                    // A quorum need not include the leader, which reads its own disk. The head's
                    // write has waited for that disk, so only now may the rows leave memory.
                    self.evict();
                    self.head = core::mem::take(&mut self.flush.head);
                    self.tail.set_flushed(self.head.flushed);
                    Some(Step::Deletes)
                }
                Step::Deletes => {
                    // Only a committed head trims entries. Under the previous one, recovery would
                    // take a deleted entry for the end of the journal.
                    let count = self.config.entry_bytes.div_ceil(4 * weight(&[], None));
                    let positions =
                        (self.flush.deleted + 1..=self.head.trimmed.position).take(count);
                    records.extend(
                        positions.map(|position| (entry_key(position, self.config.slots), None)),
                    );
                    self.flush.deleted += records.len() as u64;
                    (!records.is_empty()).then_some(Step::Deletes)
                }
            };
        }
        if matches!(self.flush.step, Some(Step::AdoptHead)) {
            self.write(records, Pending::FlushHead);
        } else if !records.is_empty() {
            self.write(records, Pending::FlushStep);
        }
    }

    /// Every changed row is written: only a higher ballot defeats an earlier leader's write.
    fn rows_from(&self, start: usize) -> Records {
        let mut records = Records::new();
        let is_urgent = self.lacks_room() && !self.config.omits(Mutant::StepsAwaitOwnDisk);
        let limit_bytes = if is_urgent { self.config.write_bytes() } else { self.flush.step_bytes };
        let mut bytes = 0;
        for (key, row) in self.flushing.rows()[start..].iter().take(MAX_STEP_ROWS) {
            records.push((key.clone(), row.as_deref().map(encode)));
            bytes += weight(key, row.as_deref());
            if bytes >= limit_bytes {
                break;
            }
        }
        records
    }

    /// Commits wait behind a step, so it is only large enough to outpace them.
    fn step_bytes(&self) -> usize {
        let entries = self.flush.head.flushed.position - self.head.flushed.position;
        (ENTRIES_PER_STEP * self.flushing.weight() / entries.max(1) as usize)
            .clamp(self.config.entry_bytes / 32, self.config.write_bytes())
    }

    /// Drops the flushed rows, except for the scans that began before they were readable.
    fn evict(&mut self) {
        let table = core::mem::take(&mut self.flushing);
        if self.config.omits(Mutant::EvictNewer) {
            for key in table.rows().keys() {
                Arc::make_mut(&mut self.dirty).remove(key);
            }
        }
        let aside = self.pending.values_mut().filter_map(|pending| match pending {
            Pending::Page(job) | Pending::Search(job, ..) => Some(job),
            _ => None,
        });
        let jobs =
            aside.chain(&mut self.queue).chain(&mut self.deferred).chain(&mut self.throttled);
        for scan in jobs.filter_map(|job| job.scan.as_mut()) {
            if !self.config.omits(Mutant::EvictDuringScan) {
                scan.evicted.push(Arc::clone(&table));
            }
        }
    }
}
