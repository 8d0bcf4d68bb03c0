//! The *open batch*: the queued jobs are evaluated in order, and will share one commit.
//!
//! The open batch fills while the previous one is still in flight, and sees that batch's writes.

use super::evaluate::Evaluator;
use super::{BatchJob, Journal, Pending, Ready, Stage};
use crate::capacity::Item;
use crate::format::Commit;
use crate::table::{Rows, Table};
use crate::transaction::Need;
use crate::{Io, Mutant, Reply};

#[derive(Debug)]
pub(super) struct Batch<C> {
    pub(super) is_loading: bool,
    /// Whether the batch takes no more jobs, and only waits to be sent.
    pub(super) is_closed: bool,
    /// The stored rows that were loaded for this batch. They stay valid when the batch in flight
    /// commits, because no row that it writes is ever loaded.
    pub(super) loaded: Rows,
    pub(super) loaded_bytes: usize,
    pub(super) loads: usize,
    pub(super) number: u64,
    /// Whether the batch has the results of a finished job, which further waiting would delay.
    pub(super) has_jobs: bool,
    pub(super) written: Table,
    /// Whether `written` omits the rows of the last transaction, to save memory because it is
    /// large. No later job may then run until the batch is committed.
    pub(super) is_opaque: bool,
    /// Whether `commit` still lacks a part of the last transaction.
    pub(super) is_recording: bool,
    pub(super) commit: Commit,
    /// The items that the batch appends to the eviction queue.
    pub(super) queued: Vec<Item>,
    /// The size of what the batch's jobs have read and written, which limits the batch.
    pub(super) bytes: usize,
    pub(super) replies: Vec<(C, Reply)>,
}

impl<C> Batch<C> {
    pub(super) fn new(number: u64) -> Self {
        Self {
            is_loading: false,
            is_closed: false,
            loaded: Rows::default(),
            loaded_bytes: 0,
            loads: 0,
            number,
            has_jobs: false,
            written: Table::default(),
            is_opaque: false,
            is_recording: false,
            commit: Commit::default(),
            queued: Vec::new(),
            bytes: 0,
            replies: Vec::new(),
        }
    }

    /// Returns this batch, and leaves the next, empty one in its place.
    pub(super) fn take(&mut self) -> Self {
        core::mem::replace(self, Self::new(self.number + 1))
    }
}

impl<C> Journal<C> {
    pub(super) fn fill_batch(&mut self, evaluate: &mut Evaluator<'_, C>) {
        if self.stage == Stage::Recovered && self.config.omits(Mutant::NoOpeningEntry) {
            self.stage = Stage::Open;
        }
        if self.sent.awaits_slots() {
            self.propose();
        }
        while !self.batch.is_loading
            && !self.is_between_slices()
            && (self.sent.is_done() || self.may_look_ahead())
        {
            if self.stage == Stage::Recovered {
                // A new leader commits an empty entry before it serves. Otherwise: the old leader
                // has left an entry on a minority, this leader misses it and answers a read, and
                // the next leader finds that entry and commits it. A write would appear after a
                // read that should have seen it. The empty entry takes that position with a higher
                // ballot.
                if self.queue.is_empty() && self.watchers.is_empty() {
                    return;
                }
                self.send_batch();
            } else if self.batch.is_closed {
                self.send_batch();
            } else if self.batch.bytes == 0
                && self.config.omits(Mutant::StepsAwaitOwnDisk)
                && self.lacks_room()
            {
                return;
            } else if self.batch.bytes == 0 && !self.deferred.is_empty() && !self.lacks_room() {
                // A flush has made room, so the deferred writes go to the front. They overtake the
                // first job, whose earlier reads then become invalid.
                self.invalidate_reads();
                self.deferred.append(&mut self.queue);
                core::mem::swap(&mut self.queue, &mut self.deferred);
            } else if self.batch.bytes < self.config.entry_bytes
                && let Some(job) = self.queue.pop_front()
            {
                match self.run(job, evaluate) {
                    None => {
                        self.invalidate_reads();
                        self.batch.has_jobs = self.batch.bytes > 0;
                        self.wake_waiters();
                    }
                    Some((job, Need::Rows(_))) => self.load(job),
                    Some((job, Need::Page(range))) => self.load_page(job, *range),
                    Some((job, need @ (Need::Room | Need::Eviction))) => {
                        self.invalidate_reads();
                        let job = BatchJob { ready: Ready::default(), expired_ms: None, ..job };
                        if matches!(need, Need::Room) {
                            self.deferred.push_back(job);
                        } else {
                            self.throttled.push_back(job);
                        }
                    }
                    Some((
                        _,
                        Need::Unlocked(_) | Need::Foreign(_) | Need::Notices(_) | Need::Copies(_),
                    )) => {
                        unreachable!("such a job has stepped aside")
                    }
                    Some((job, Need::Yield)) => {
                        self.queue.push_front(job);
                        self.batch.is_closed |= self.batch.has_jobs;
                        self.batch.is_loading = true;
                        self.start(Io::Yield, Pending::Job);
                    }
                    Some((job, Need::Caller)) => {
                        // The job is running on another thread. It stays first, because a job that
                        // overtook it could change what it has read. If the batch has finished
                        // jobs, send it, so that they need not wait.
                        self.queue.push_front(job);
                        if !self.batch.has_jobs {
                            return;
                        }
                        self.batch.is_closed = true;
                    }
                }
            } else if !self.sent.is_done() {
                return;
            } else if self.batch.bytes > 0 {
                self.send_batch();
            } else {
                self.batch.take();
                return;
            }
        }
    }

    /// Whether the open batch may evaluate jobs while the previous batch is still in flight.
    fn may_look_ahead(&self) -> bool {
        self.stage == Stage::Open
            && !self.batch.is_closed
            && !self.sent.awaits_slots()
            && self.conditions.now < self.sent.lookahead_until
    }
}
