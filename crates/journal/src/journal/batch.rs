//! One batch at a time: the queued transactions are evaluated in order, and share a commit.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::evaluate::Evaluator;
use super::{BatchJob, Journal, Pending, Ready, Stage};
use crate::format::{Change, Commit, Entry, Kind, encode, entry_key};
use crate::log::Logged;
use crate::table::{Rows, Table};
use crate::transaction::Need;
use crate::{Cursor, Effect, Io, Mutant, Reply};

#[derive(Debug)]
pub(super) struct Batch<C> {
    /// Whether a load, an entry or a confirmation is in flight.
    pub(super) is_waiting: bool,
    /// Committed rows that it reads. They stay valid, because nothing is committed meanwhile.
    pub(super) loaded: Rows,
    pub(super) loaded_bytes: usize,
    pub(super) loads: usize,
    pub(super) number: u64,
    /// Whether it has finished a job.
    pub(super) has_jobs: bool,
    pub(super) written: Table,
    pub(super) commit: Commit,
    /// What its transactions have read and written.
    pub(super) bytes: usize,
    /// All wait for the commit, because reads may have seen its writes.
    pub(super) replies: Vec<(C, Reply)>,
    /// The encoded commit, once the batch is closed.
    encoded: Option<Bytes>,
    committed_parts: usize,
}

impl<C> Default for Batch<C> {
    fn default() -> Self {
        Self {
            is_waiting: false,
            loaded: Rows::new(),
            loaded_bytes: 0,
            loads: 0,
            number: 0,
            has_jobs: false,
            written: Table::default(),
            commit: Commit::default(),
            bytes: 0,
            replies: Vec::new(),
            encoded: None,
            committed_parts: 0,
        }
    }
}

impl<C> Batch<C> {
    pub(super) fn abandon(self) -> impl Iterator<Item = (C, Reply)> {
        let is_proposed = self.encoded.is_some();
        self.replies.into_iter().map(move |(call, reply)| match reply {
            Reply::Done | Reply::Repeated { .. } if is_proposed => (call, Reply::InDoubt),
            _ => (call, Reply::NotRun),
        })
    }

    pub(super) fn is_writing(&self) -> bool {
        self.encoded.is_some() && self.is_waiting
    }

    /// Whether it is closed, but has no room for its entries.
    pub(super) fn awaits_slots(&self) -> bool {
        self.encoded.is_some() && !self.is_waiting
    }
}

impl<C> Journal<C> {
    pub(super) fn fill_batch(&mut self, evaluate: &mut Evaluator<'_, C>) {
        if self.stage == Stage::Recovered && self.config.omits(Mutant::NoOpeningEntry) {
            self.stage = Stage::Open;
        }
        while !self.batch.is_waiting {
            if self.batch.encoded.is_some() {
                self.propose();
                if self.batch.awaits_slots() {
                    return;
                }
            } else if self.stage == Stage::Recovered {
                // A new leader commits an empty entry before it serves. That displaces any entry
                // left on a minority, so a write that a read has missed can never appear.
                if self.queue.is_empty() && self.watchers.is_empty() {
                    return;
                }
                self.seal();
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
                    }
                    Some((job, Need::Rows(_))) => self.load(job),
                    Some((job, Need::Page(range))) => self.load_page(job, *range),
                    Some((job, Need::Room)) => {
                        self.next_turn();
                        let job = BatchJob { ready: Ready::default(), expired_ms: None, ..job };
                        self.deferred.push_back(job);
                    }
                    Some((job, Need::Caller)) => {
                        // No job overtakes one that is busy elsewhere, because its earlier reads
                        // must stay valid. The finished jobs before it need not wait.
                        self.queue.push_front(job);
                        if !self.batch.has_jobs {
                            return;
                        }
                        self.close_batch();
                    }
                }
            } else if self.batch.bytes > 0 {
                self.close_batch();
            } else {
                return self.end_batch();
            }
        }
    }

    /// Whether writes have to wait for a flush, which frees memory and the registers of entries.
    pub(super) fn lacks_room(&self) -> bool {
        self.tail.unflushed_bytes > self.conditions.limits.unflushed_bytes
            || self.position >= self.head.deleted + u64::from(self.config.slots)
    }

    pub(super) fn close_batch(&mut self) {
        assert!(self.stage == Stage::Open, "no job runs before the opening entry is committed");
        if self.config.omits(Mutant::ReplyEarly) {
            self.send_replies();
        }
        // All replies wait for the entry, because reads may have seen its writes. Without an entry,
        // a quorum must confirm the term: a deposed leader would return stale rows.
        if self.state.version > self.applied.state.version {
            self.seal();
        } else if self.batch.replies.is_empty() || self.config.omits(Mutant::NoTermCheck) {
            self.end_batch();
        } else {
            self.batch.is_waiting = true;
            self.start(Io::Confirm, Pending::Confirm);
        }
    }

    fn seal(&mut self) {
        assert!(self.batch.encoded.is_none(), "a batch is sealed once");
        self.drop_overwritten_pages();
        self.state.unix_ms = self.conditions.unix_ms;
        self.state.announcements += u64::from(!self.batch.commit.notices.is_empty());
        let last_event = self.batch.commit.changes.iter().rposition(Change::is_event);
        if last_event.is_some() || self.state.quiet_from.is_none() {
            let offset = last_event.map_or(0, |index| index as u32 + 1);
            self.state.quiet_from = Some(Cursor::new(self.position + 1, offset));
        }
        self.batch.commit.state = self.state;
        self.batch.encoded = Some(encode(&self.batch.commit));
    }

    /// Keeps each page's last image. A feed with pages therefore ends only between commits.
    fn drop_overwritten_pages(&mut self) {
        let mut later = BTreeSet::new();
        // The changes keep their places, which cursors count.
        for change in self.batch.commit.changes.iter_mut().rev() {
            if Kind::Page.holds(&change.key) && !later.insert(change.key.clone()) {
                *change = Change { has_more: change.has_more, ..Change::default() };
            }
        }
    }

    /// Writes the next entry, if there is room for the rest and for a successor's opening entry.
    fn propose(&mut self) {
        // Recovery stops at the first absent entry, and proposes only the last one again. That is
        // correct only if each entry is committed before the next one is sent.
        assert!(!self.batch.is_waiting, "at most one entry is in flight");
        let slots = self.config.slots;
        let entry_bytes = self.config.write_bytes();
        let Some(encoded) = &self.batch.encoded else { return };
        let rest = encoded.slice(self.batch.committed_parts * entry_bytes..);
        let parts = rest.len().div_ceil(entry_bytes) as u64;
        let deleted = if self.config.omits(Mutant::ReuseSlotEarly) {
            self.head.trimmed.position
        } else {
            self.head.deleted
        };
        // A register is used again only once a committed head records its delete. A new leader
        // repeats the unrecorded deletes, and would delete the new entry.
        if self.position + parts + u64::from(parts > 1) > deleted + u64::from(slots) {
            return;
        }
        let position = self.position + 1;
        let bytes = rest.slice(..rest.len().min(entry_bytes));
        let entry =
            Entry { position, part: self.batch.committed_parts as u64, has_more: parts > 1, bytes };
        let records = vec![(entry_key(position, slots), Some(encode(&entry)))];
        if self.config.omits(Mutant::SkipPosition) && (parts > 1 || self.stage == Stage::Recovered)
        {
            self.write_blindly(records);
            return self.on_entry();
        }
        self.batch.is_waiting = true;
        self.write(records, Pending::Entry);
    }

    pub(super) fn on_entry(&mut self) {
        assert!(self.batch.encoded.is_some(), "an entry belongs to a sealed batch");
        self.position += 1;
        self.batch.is_waiting = false;
        self.batch.committed_parts += 1;
        let parts = self.batch.committed_parts;
        let Some(encoded) = self
            .batch
            .encoded
            .take_if(|encoded| encoded.len() <= parts * self.config.write_bytes())
        else {
            // A commit of several entries takes effect with the last. Until then, a successor would
            // discard its parts, so no row or reply may show them.
            return self.propose();
        };
        // Decoded again, so that the rows keep no buffer of a request alive. A large transaction is
        // not held twice meanwhile.
        self.batch.commit = Commit::default();
        self.batch.written = Table::default();
        let logged = Logged::decode(self.position + 1 - parts as u64, self.position, encoded);
        self.stage = Stage::Open;
        self.apply(logged.expect("this journal has encoded it"));
        self.end_batch();
    }

    pub(super) fn end_batch(&mut self) {
        assert!(self.batch.encoded.is_none(), "a sealed batch ends only with its last entry");
        self.send_replies();
        self.batch = Batch { number: self.batch.number + 1, ..Batch::default() };
    }

    fn send_replies(&mut self) {
        self.effects
            .extend(self.batch.replies.drain(..).map(|(call, reply)| Effect::Reply(call, reply)));
    }
}
