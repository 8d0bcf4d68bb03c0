//! Commits the batch in flight. A quorum accepts its entries or, if the batch has written nothing,
//! confirms that the term is still current. Only then are the batch's replies sent.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;

use super::batch::Batch;
use super::{Journal, Pending, Stage};
use crate::format::{Change, Commit, Entry, Kind, encode, entry_key};
use crate::log::Logged;
use crate::splice::Splice;
use crate::table::Table;
use crate::{Corrupt, Cursor, Effect, Io, Mutant, Reply};

/// While a batch waits for its quorum, the next one may evaluate jobs for at most this long.
/// Further jobs stay queued until the quorum responds, so that they can still be withdrawn if it
/// does not.
const LOOKAHEAD: Duration = Duration::from_millis(50);

/// The batch in flight: it is evaluated, and waits for a quorum.
#[derive(Debug)]
pub(super) struct Sent<C> {
    phase: Phase,
    pub(super) written: Table,
    pub(super) commit: Commit,
    replies: Vec<(C, Reply)>,
    encoded: Bytes,
    committed_parts: usize,
    pub(super) has_splices: bool,
    /// Until this time, the next batch may be evaluated on top of this one's writes.
    pub(super) lookahead_until: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// No batch is in flight.
    Done,
    Confirming,
    /// The next entry is not sent yet. Entries cycle through a fixed number of registers, the
    /// *slots*, and a flush may first have to free some.
    AwaitingSlots,
    Writing,
}

impl<C> Default for Sent<C> {
    fn default() -> Self {
        Self {
            phase: Phase::Done,
            written: Table::default(),
            commit: Commit::default(),
            replies: Vec::new(),
            encoded: Bytes::new(),
            committed_parts: 0,
            has_splices: false,
            lookahead_until: Duration::ZERO,
        }
    }
}

impl<C> Sent<C> {
    pub(super) fn abandon(self) -> impl Iterator<Item = (C, Reply)> {
        let is_proposed = self.phase != Phase::Confirming;
        self.replies.into_iter().map(move |(call, reply)| match reply {
            Reply::Done | Reply::Repeated { .. } if is_proposed => (call, Reply::InDoubt),
            _ => (call, Reply::NotRun),
        })
    }

    pub(super) fn is_done(&self) -> bool {
        self.phase == Phase::Done
    }

    pub(super) fn is_writing(&self) -> bool {
        self.phase == Phase::Writing
    }

    pub(super) fn awaits_slots(&self) -> bool {
        self.phase == Phase::AwaitingSlots
    }
}

impl<C> Journal<C> {
    /// The position that the first entry of the open batch will have.
    pub(super) fn batch_position(&self) -> u64 {
        self.position + self.uncommitted_parts() + 1
    }

    fn uncommitted_parts(&self) -> u64 {
        (self.sent.encoded.len().div_ceil(self.config.write_bytes()) - self.sent.committed_parts)
            as u64
    }

    pub(super) fn send_batch(&mut self) {
        // The open batch has read the writes of the previous one, so it must not commit without
        // them.
        assert!(self.sent.is_done(), "a batch leaves only once the previous one is committed");
        // No flush may begin while splices are in flight. In a busy journal, this moment between
        // two batches may be the only one without any.
        self.start_flush();
        self.append_segments();
        let Batch { written, commit, replies, is_opaque, .. } = self.batch.take();
        self.sent = Sent { written, commit, replies, ..Sent::default() };
        if !is_opaque {
            self.sent.lookahead_until = self.conditions.now.saturating_add(LOOKAHEAD);
        }
        if self.config.omits(Mutant::ReplyEarly) {
            self.send_replies();
        }
        // Even the replies to reads wait for the entry, because those reads may have seen its
        // writes. A batch without writes needs no entry, but a quorum must confirm the term.
        // Otherwise a deposed leader would return rows that its successor has already changed.
        if self.stage == Stage::Recovered || self.state.version > self.applied.state.version {
            self.seal();
            self.propose();
        } else if self.sent.replies.is_empty() || self.config.omits(Mutant::NoTermCheck) {
            self.end_batch();
        } else {
            self.sent.phase = Phase::Confirming;
            self.start(Io::Confirm, Pending::Confirm);
        }
    }

    fn seal(&mut self) {
        let commit = &mut self.sent.commit;
        self.state.unix_ms = self.conditions.unix_ms;
        self.state.announcements += u64::from(!commit.notices.is_empty());
        let last_event =
            commit.changes.iter().rposition(|change| change.is_event() || change.moved.is_some());
        if last_event.is_some() || self.state.quiet_from.is_none() {
            let offset = last_event.map_or(0, |index| index as u32 + 1);
            self.state.quiet_from = Some(Cursor::new(self.position + 1, offset));
        }
        commit.state = self.state;
        commit.census_key = self.census.next_key.clone();
        if commit.changes.iter().any(|change| Kind::Page.holds(&change.key)) {
            drop_overwritten_pages(commit);
            self.splice_pages();
        }
        self.sent.encoded = encode(&self.sent.commit);
        self.sent.phase = Phase::AwaitingSlots;
    }

    fn splice_pages(&mut self) {
        // Use no splices unless the commit already has enough free slots. No flush begins while
        // splices are in flight, so a commit that waited for a flush to free slots would wait
        // forever.
        let most_parts = self.sent.commit.encoded_len().div_ceil(self.config.write_bytes());
        if !self.conditions.logs_splices
            || self.conditions.now < self.images_until
            || !self.has_slots_for(most_parts as u64)
        {
            return;
        }
        for change in &mut self.sent.commit.changes {
            let Some(page) = change.row.as_mut().filter(|_| Kind::Page.holds(&change.key)) else {
                continue;
            };
            // A splice needs its base image in an entry after the start of the last flush, which
            // means in `dirty`. A replay cannot use the stored page as the base, because an
            // interrupted flush may already have written a later image there.
            let mut previous = self.dirty.rows().get(&change.key);
            if self.config.omits(Mutant::SpliceFlushedPage) {
                previous = previous.or(self.flushing.rows().get(&change.key));
            }
            let Some(Some(previous)) = previous else { continue };
            // The base image must also be from this leader. An earlier leader may have written a
            // later head to a minority. A successor that finds that head replays from there, and
            // would skip an image that the earlier leader has logged.
            if previous.version > self.recovered_version
                || self.config.omits(Mutant::SpliceReplayedPage)
            {
                change.splice = Splice::diff(previous, &mut page.value).map(Box::new);
                self.sent.has_splices |= change.splice.is_some();
            }
        }
    }

    /// Whether enough slots are free for a commit of `parts` entries. A commit of several parts
    /// needs one more, for the opening entry of a successor that takes over before the last part.
    fn has_slots_for(&self, parts: u64) -> bool {
        // A slot is used again only once a committed head records that its old entry is deleted.
        // Otherwise: this leader deletes the old entry, writes a new one there, and fails. Its
        // successor repeats the deletes that the head does not record, and destroys the new entry.
        let deleted = if self.config.omits(Mutant::ReuseSlotEarly) {
            self.head.trimmed.position
        } else {
            self.head.deleted
        };
        self.position + parts + u64::from(parts > 1) <= deleted + u64::from(self.config.slots)
    }

    /// Writes the next entry of the batch in flight, if all its remaining entries have free slots.
    pub(super) fn propose(&mut self) {
        // Recovery stops at the first absent entry, and proposes only the last one again. That is
        // correct only if each entry is committed before the next one is sent.
        assert!(self.sent.awaits_slots(), "at most one entry is in flight");
        let parts = self.uncommitted_parts();
        if !self.has_slots_for(parts) {
            return;
        }
        let entry_bytes = self.config.write_bytes();
        let mut bytes = self.sent.encoded.slice(self.sent.committed_parts * entry_bytes..);
        bytes.truncate(entry_bytes);
        let position = self.position + 1;
        let entry =
            Entry { position, part: self.sent.committed_parts as u64, has_more: parts > 1, bytes };
        let records = vec![(entry_key(position, self.config.slots), Some(encode(&entry)))];
        self.sent.phase = Phase::Writing;
        if self.config.omits(Mutant::SkipPosition) && (parts > 1 || self.stage == Stage::Recovered)
        {
            self.write_blindly(records);
            return self.on_entry().expect("this journal has encoded it");
        }
        self.write(records, Pending::Entry);
    }

    pub(super) fn on_entry(&mut self) -> Result<(), Corrupt> {
        assert!(self.sent.is_writing(), "an entry belongs to a sealed batch");
        self.position += 1;
        self.sent.committed_parts += 1;
        if self.uncommitted_parts() > 0 {
            // A commit of several entries takes effect with the last. If this leader failed now, a
            // successor would discard the earlier parts, so no row or reply may show them yet.
            self.sent.phase = Phase::AwaitingSlots;
            self.propose();
            return Ok(());
        }
        // Keep a copy that is decoded from the entry, because the original shares buffers with the
        // clients' requests. Drop the original first, so that a large commit is not in memory
        // twice.
        self.sent.commit = Commit::default();
        self.sent.written = Table::default();
        let first = self.position + 1 - self.sent.committed_parts as u64;
        self.stage = Stage::Open;
        self.apply(Logged::decode(first, self.position, self.sent.encoded.clone())?)?;
        self.end_batch();
        Ok(())
    }

    pub(super) fn end_batch(&mut self) {
        assert!(self.uncommitted_parts() == 0, "a sealed batch ends only with its last entry");
        // The replies of the open batch keep waiting. Its requests may have arrived after this
        // quorum responded, so the quorum does not prove that this leader was still current for
        // them.
        if self.config.omits(Mutant::ReplyWithEarlierEntry) {
            self.sent.replies.append(&mut self.batch.replies);
        }
        self.send_replies();
        self.sent = Sent::default();
    }

    fn send_replies(&mut self) {
        self.effects
            .extend(self.sent.replies.drain(..).map(|(call, reply)| Effect::Reply(call, reply)));
    }

    /// Applies a commit to the journal's memory, once a quorum has accepted it or a replay has
    /// found it.
    pub(super) fn apply(&mut self, logged: Logged) -> Result<(), Corrupt> {
        let skips = self.stage == Stage::Recovering && self.config.omits(Mutant::NoReplay);
        if logged.last > self.head.flushed.position && !skips {
            self.apply_rows(&logged)?;
        }
        self.applied.position = logged.last;
        self.applied.bytes += logged.bytes;
        self.applied.state = logged.commit.state;
        self.census.committed_key = Bytes::copy_from_slice(&logged.commit.census_key);
        self.flush.note_commit(self.applied, &self.config);
        self.tail.push(logged);
        Ok(())
    }

    fn apply_rows(&mut self, logged: &Logged) -> Result<(), Corrupt> {
        self.flush.has_copied_table |= Arc::strong_count(&self.dirty) > 1;
        let dirty = Arc::make_mut(&mut self.dirty);
        dirty.replay_cost += logged.replay_cost();
        // Rows are copied, because one that shared the buffer of its entry would keep the whole
        // entry in memory. Only the rows of a commit with several entries share it, since copying
        // would double a large amount of memory.
        let is_large = logged.last > logged.first;
        if is_large {
            dirty.shared_bytes += logged.bytes;
        }
        for change in logged.commit.changes.iter().filter(|change| !change.key.is_empty()) {
            if self.config.omits(Mutant::SkipEqualRow)
                && change.row.is_none()
                && dirty.remove(&change.key)
            {
                continue;
            }
            if is_large && change.splice.is_none() {
                dirty.apply(change);
            } else {
                dirty.apply_copy(change)?;
            }
            if self.stage == Stage::Recovering {
                // An earlier leader may have begun to flush this commit, so its items of the expiry
                // index may be in the registers. Removing one later must write a tombstone.
                dirty.unwritten.clear();
            }
        }
        Ok(())
    }
}

/// Keeps only the last write of each page in a commit. The pages are then consistent only at the
/// end of the commit, so a reply from a feed with pages never ends within one.
fn drop_overwritten_pages(commit: &mut Commit) {
    let mut later = BTreeSet::new();
    // An empty change replaces each dropped one. Cursors are offsets into this list, and some have
    // been handed out already.
    for change in commit.changes.iter_mut().rev() {
        if Kind::Page.holds(&change.key) && !later.insert(change.key.clone()) {
            *change = Change { has_more: change.has_more, ..Change::default() };
        }
    }
}
