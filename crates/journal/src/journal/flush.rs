//! A *flush* is the journal's checkpoint. It writes the changed rows to their registers, then the
//! [`Head`], which records how far they are flushed, and then deletes the entries that the new head
//! has *trimmed*: those that are no longer retained for feeds and retries.
//!
//! A flush runs beside new commits, in *steps* of one write each.

use core::time::Duration;
use std::sync::Arc;

use bytes::Bytes;

use super::{Journal, Pending};
use crate::format::{Head, Kind, Mark, encode, entry_key};
use crate::table::weight;
use crate::{Config, Effect, Mutant, Reply};

/// The head keeps marks that divide the retained entries into about this many parts. The log is
/// trimmed one part at a time.
const TRIM_STEPS: u64 = 16;
const MAX_MARKS: usize = 64;
/// A flush that is needed writes at least this multiple of what is committed meanwhile, and so ends
/// before writes have to wait for it.
const MIN_SPEEDUP: u64 = 3;
/// A smaller row takes about as much time as one of this size.
const MIN_ROW_BYTES: usize = 4 << 10;
/// The most rows in one write of a flush. This bounds the time for which it occupies the thread.
const MAX_STEP_ROWS: usize = 1024;

/// A flush starts at the latest when the [cost](crate::log::Logged::replay_cost) of replaying the
/// unflushed commits exceeds this, and writes wait at twice this. That bounds the pause of a
/// failover. It is the cost of some 180,000 small changes.
const MAX_REPLAY_COST: u64 = 48 << 20;
/// A busy journal postpones a flush for at most this many flush intervals.
const MAX_INTERVALS: u32 = 10;
/// An amount of data, counted in full entries, that is small enough to replay or copy quickly.
const FEW_ENTRIES: u64 = 8;

type Records = Vec<(Bytes, Option<Bytes>)>;

#[derive(Debug)]
pub(super) struct Flush<C> {
    /// The next step; `None` if no flush is running.
    step: Option<Step>,
    /// Whether a flush is running and has no write in flight, so that its next step can start.
    pub(super) is_ready: bool,
    /// The new head, which this flush writes after its rows.
    head: Head,
    /// The size of the log when the last write of rows began.
    log_bytes: u64,
    pub(super) started_at: Duration,
    /// When the current flush interval began.
    interval_start: Duration,
    /// The cost of replaying the unflushed commits at that time.
    interval_start_cost: u64,
    /// Whether, since the last flush, a commit had to copy the table of changed rows because a
    /// snapshot still used it. A large table is then flushed early, to keep such copies cheap.
    pub(super) has_copied_table: bool,
    /// The two latest of the marks that are taken after every [`FEW_ENTRIES`] of log. The next head
    /// tells a new leader to read receipts from the older one on, if that is after the previous
    /// flush.
    recent: [Mark; 2],
    /// The entries up to this position are deleted, or are being deleted by this flush.
    pub(super) deleted: u64,
    /// The requests that wait for a flush, each with the position that must be flushed. That is set
    /// at the next advance.
    pub(super) waiting: Vec<(C, Option<u64>)>,
}

/// The step of a flush that follows the write in flight.
#[derive(Debug)]
enum Step {
    /// Write the rows of the `flushing` table, from this index on.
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
            log_bytes: 0,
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

    /// Whether writes have to wait for a flush: memory is full, a replay would take too long, or no
    /// slot is free for another entry.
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

    /// Whether a flush that is due may wait for another interval. A busy journal is likely to write
    /// the same rows again meanwhile, and a later flush writes each of them only once.
    fn may_postpone_flush(&self) -> bool {
        let recent_cost = self.dirty.replay_cost - self.flush.interval_start_cost;
        // The log can be trimmed only at the point of a flush. So the unflushed entries must stay a
        // small part of all that may be retained, in slots and in bytes.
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
        // No flush begins while a commit with splices is in flight. That commit would come after
        // the new head, and its base images before it, so a replay from the head would lack them.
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
            // Still report the committed position to the replicas' stamps, as a flush would.
            // Otherwise a rollback that loses these commits would go unnoticed for longer.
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
        // Only committed changes are flushed. The batch in flight may be lost when the term ends,
        // and nothing could then remove its rows from the registers.
        self.flushing = core::mem::take(&mut self.dirty);
        self.progress = self.progress.max(self.flush.head.flushed.progress());
        self.flush.log_bytes = self.applied.bytes;
        self.flush.step = Some(Step::Rows(0));
        self.continue_flush();
    }

    fn next_head(&self) -> Head {
        let flushed = self.applied;
        // Whether the commits after `mark` take more than `1 / divisor` of the bytes or of the
        // slots that retained entries may use.
        let exceeds = |mark: &Mark, divisor: u64| {
            flushed.bytes - mark.bytes > self.conditions.limits.retained_bytes / divisor
                || flushed.position - mark.position > u64::from(self.config.slots) / 2 / divisor
        };
        let Head { mut replayed, mut trimmed, mut marks, .. } = self.head.clone();
        if flushed != self.head.flushed {
            // Let a new leader replay only a little of the flushed log. It needs just the latest
            // receipts in memory, and searches the stored entries for older ones.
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

    /// Starts the next write of the flush, or ends the flush if none is left.
    pub(super) fn continue_flush(&mut self) {
        let mut records = Records::new();
        while records.is_empty()
            && let Some(step) = self.flush.step.take()
        {
            self.flush.step = match step {
                Step::Rows(start) => {
                    records = self.rows_from(start);
                    // The head is written only after the last row. Otherwise: the head is stored,
                    // the leader fails, and its successor skips entries whose rows were never
                    // written.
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
                    // Wait with the head until the notices of its commits are delivered. A new
                    // leader repeats only the notices after the head, so a failover would lose any
                    // undelivered ones before it.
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
                    // Only now may the flushed rows leave memory. The leader reads its own replica,
                    // which need not have been in the quorum for the rows. The write of the head
                    // has waited for that replica.
                    self.drop_flushed_rows();
                    self.head = core::mem::take(&mut self.flush.head);
                    self.tail.set_flushed(self.head.flushed);
                    Some(Step::Deletes)
                }
                Step::Deletes => {
                    // Entries are deleted only after the head that trims them is committed. A
                    // successor that read the previous head would take a deleted entry for the end
                    // of the log, and lose all later ones.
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

    /// The next rows to write, from the index `start` on.
    ///
    /// Every changed row is written, even if its register seems to have that value already. An
    /// earlier leader's write may still be on its way, and only a higher ballot overrides it.
    fn rows_from(&mut self, start: usize) -> Records {
        // Commits wait behind this write, so it is only as large as the caller allows, or as is
        // needed to outpace them.
        let previous = core::mem::replace(&mut self.flush.log_bytes, self.applied.bytes);
        let is_urgent = self.lacks_room() && !self.config.omits(Mutant::StepsAwaitOwnDisk);
        // The log is not trimmed until the flush ends.
        let overdue_at = self.flush.started_at + 3 * MAX_INTERVALS * self.config.flush_interval;
        let replay_cost = self.dirty.replay_cost + self.flushing.replay_cost;
        let needed_bytes = if is_urgent || self.conditions.now >= overdue_at {
            u64::MAX
        } else if self.needs_flush() || replay_cost > MAX_REPLAY_COST {
            MIN_SPEEDUP * (self.applied.bytes - previous)
        } else {
            0
        };
        let mut records = Records::new();
        let (mut bytes, mut cost) = (0, 0);
        for (key, row) in self.flushing.rows()[start..].iter().take(MAX_STEP_ROWS) {
            records.push((key.clone(), row.as_deref().map(encode)));
            if row.is_some() && !self.config.omits(Mutant::KeepFilledGap) {
                self.gaps.fill(key, self.config.min_gap_tombstones);
            }
            let row_bytes = weight(key, row.as_deref());
            bytes += row_bytes;
            cost += row_bytes.max(MIN_ROW_BYTES);
            let is_enough = cost >= self.conditions.flush_bytes && bytes as u64 >= needed_bytes;
            if is_enough || bytes >= self.config.write_bytes() {
                break;
            }
        }
        records
    }

    /// Drops the flushed rows from memory. Scans in progress keep a reference to them, because they
    /// may have read the registers before these rows arrived.
    fn drop_flushed_rows(&mut self) {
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
