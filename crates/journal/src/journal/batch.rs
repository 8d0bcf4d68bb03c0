//! The open batch: the queued transactions are evaluated in order, and will share a commit. It
//! fills while the previous batch is in flight, and reads that one's writes.

use super::evaluate::Evaluator;
use super::{BatchJob, Journal, Ready, Stage};
use crate::capacity::Item;
use crate::format::Commit;
use crate::table::{Rows, Table};
use crate::transaction::Need;
use crate::{Mutant, Reply};

#[derive(Debug)]
pub(super) struct Batch<C> {
    pub(super) is_loading: bool,
    /// Whether it takes no more jobs.
    pub(super) is_closed: bool,
    /// Committed rows that it reads. They stay valid, because the batch in flight has none of them.
    pub(super) loaded: Rows,
    pub(super) loaded_bytes: usize,
    pub(super) loads: usize,
    pub(super) number: u64,
    /// Whether it has finished a job.
    pub(super) has_jobs: bool,
    pub(super) written: Table,
    /// Whether `written` lacks the rows of its last transaction.
    pub(super) is_opaque: bool,
    pub(super) commit: Commit,
    /// The keys that it adds to the eviction queue.
    pub(super) queued: Vec<Item>,
    /// What its transactions have read and written.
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
            commit: Commit::default(),
            queued: Vec::new(),
            bytes: 0,
            replies: Vec::new(),
        }
    }

    /// Replaces it by the next, empty batch.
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
        while !self.batch.is_loading && (self.sent.is_done() || self.may_look_ahead()) {
            if self.stage == Stage::Recovered {
                // A new leader commits an empty entry before it serves. That displaces any entry
                // left on a minority, so a write that a read has missed can never appear.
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
                // They overtake the first job, which may have read something already.
                self.next_turn();
                self.deferred.append(&mut self.queue);
                core::mem::swap(&mut self.queue, &mut self.deferred);
            } else if self.batch.bytes < self.config.entry_bytes
                && let Some(job) = self.queue.pop_front()
            {
                match self.run(job, evaluate) {
                    None => {
                        self.next_turn();
                        self.batch.has_jobs = self.batch.bytes > 0;
                        self.wake_waiters();
                    }
                    Some((job, Need::Rows(_))) => self.load(job),
                    Some((job, Need::Page(range))) => self.load_page(job, *range),
                    Some((job, need @ (Need::Room | Need::Eviction))) => {
                        self.next_turn();
                        let job = BatchJob { ready: Ready::default(), expired_ms: None, ..job };
                        if matches!(need, Need::Room) {
                            self.deferred.push_back(job);
                        } else {
                            self.throttled.push_back(job);
                        }
                    }
                    Some((_, Need::Unlocked(_) | Need::Foreign(_) | Need::Notices(_))) => {
                        unreachable!("such a job has stepped aside")
                    }
                    Some((job, Need::Caller)) => {
                        // No job overtakes one that is busy elsewhere, because its earlier reads
                        // must stay valid. The finished jobs before it need not wait.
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

    /// Whether the open batch takes jobs although the previous one is in flight.
    fn may_look_ahead(&self) -> bool {
        self.stage == Stage::Open
            && !self.batch.is_closed
            && !self.sent.awaits_slots()
            && self.conditions.now < self.sent.lookahead_until
    }
}
