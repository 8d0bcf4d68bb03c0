//! Commits the batch in flight. A quorum accepts its entries or, if the batch has written nothing,
//! confirms that the term is still current. Only then are the batch's replies sent.

use core::time::Duration;

use bytes::Bytes;

use super::apply::Applying;
use super::batch::Batch;
use super::{Journal, Pending, Stage};
use crate::format::{Commit, Entry, encode, entry_key};
use crate::log::Decoder;
use crate::log::slice::{Bulky, Slice};
use crate::table::Table;
use crate::{Config, Corrupt, Effect, Io, Mutant, Reply};

/// While a batch waits for its quorum, the next one may evaluate jobs for at most this long.
/// Further jobs stay queued until the quorum responds, so that they can still be withdrawn if it
/// does not.
const LOOKAHEAD: Duration = Duration::from_millis(50);

/// The batch in flight: it is evaluated, and waits for a quorum.
#[derive(Debug)]
pub(super) struct Sent<C> {
    phase: Phase,
    pub(super) written: Table,
    pub(super) commit: Bulky<Commit>,
    /// Whether the batch has a large transaction. Other batches have a bounded size.
    is_large: bool,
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
    /// The commit is being encoded. No replica has any of it.
    Sealing,
    /// The next entry is not sent yet. Entries cycle through a fixed number of registers, the
    /// *slots*, and a flush may first have to free some.
    AwaitingSlots,
    Writing,
    /// The last entry is committed, and the changes are being applied to the rows in memory.
    Applying,
}

impl<C> Default for Sent<C> {
    fn default() -> Self {
        Self {
            phase: Phase::Done,
            written: Table::default(),
            commit: Bulky::default(),
            is_large: false,
            replies: Vec::new(),
            encoded: Bytes::new(),
            committed_parts: 0,
            has_splices: false,
            lookahead_until: Duration::ZERO,
        }
    }
}

impl<C> Sent<C> {
    pub(super) fn abandon(self, config: &Config) -> impl Iterator<Item = (C, Reply)> + use<C> {
        let is_proposed = match self.phase {
            Phase::Confirming | Phase::Sealing => false,
            // The commit is durable although no row shows it yet, and the next leader replays it.
            Phase::Applying => !config.omits(Mutant::DenyUnappliedCommit),
            Phase::Done | Phase::AwaitingSlots | Phase::Writing => true,
        };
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

    /// The limit on one call's work for this batch. A yield would only delay an ordinary batch.
    pub(super) fn slice(&self, config: &Config) -> Slice {
        if self.is_large { Slice::new(config) } else { Slice::unlimited() }
    }
}

impl<C> Journal<C> {
    /// Whether a transaction is half recorded, or a commit half encoded or half applied.
    pub(super) fn is_between_slices(&self) -> bool {
        self.batch.is_recording || matches!(self.sent.phase, Phase::Sealing | Phase::Applying)
    }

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
        assert!(!self.batch.is_recording, "a commit has only whole transactions");
        // No flush may begin while splices are in flight. In a busy journal, this moment between
        // two batches may be the only one without any.
        self.start_flush();
        self.append_segments();
        let has_records = self.store_changed_records();
        let Batch { written, commit, replies, is_opaque, loaded, .. } = self.batch.take();
        if let Some(discard) = self.config.discard_for(loaded.len()).filter(|_| is_opaque) {
            discard(Box::new(loaded));
        }
        let rows = commit.rows();
        let commit = Bulky::new(commit, rows, &self.config);
        self.sent = Sent { written, commit, is_large: is_opaque, replies, ..Sent::default() };
        if !is_opaque {
            self.sent.lookahead_until = self.conditions.now.saturating_add(LOOKAHEAD);
        }
        if self.config.omits(Mutant::ReplyEarly) {
            self.send_replies();
        }
        // Even the replies to reads wait for the entry, because those reads may have seen its
        // writes. A batch without writes needs no entry, but a quorum must confirm the term.
        // Otherwise a deposed leader would return rows that its successor has already changed.
        let has_writes = has_records || self.state.version > self.applied.state.version;
        if self.stage == Stage::Recovered || has_writes {
            self.sent.phase = Phase::Sealing;
            self.seal();
        } else if self.sent.replies.is_empty() || self.config.omits(Mutant::NoTermCheck) {
            self.end_batch();
        } else {
            self.sent.phase = Phase::Confirming;
            self.start(Io::Confirm, Pending::Confirm);
        }
    }

    pub(super) fn on_sealed(&mut self, encoded: Bytes) {
        assert!(self.sent.phase == Phase::Sealing, "a batch is sealed once");
        self.sent.encoded = encoded;
        self.sent.phase = Phase::AwaitingSlots;
        self.propose();
    }

    /// Whether enough slots are free for a commit of `parts` entries. A commit of several parts
    /// needs one more, for the opening entry of a successor that takes over before the last part.
    pub(super) fn has_slots_for(&self, parts: u64) -> bool {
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
        self.sent.commit = Bulky::default();
        self.sent.written = Table::default();
        let first = self.position + 1 - self.sent.committed_parts as u64;
        self.stage = Stage::Open;
        self.sent.phase = Phase::Applying;
        self.continue_decoding(Decoder::new(first, self.position, self.sent.encoded.clone()))
    }

    pub(super) fn continue_decoding(&mut self, mut decoder: Decoder) -> Result<(), Corrupt> {
        let Some(logged) = decoder.advance(&mut self.sent.slice(&self.config), &self.config)?
        else {
            self.start(Io::Yield, Pending::Decoding(Box::new(decoder)));
            return Ok(());
        };
        let applying = self.begin_apply(logged);
        self.continue_applying(applying)
    }

    pub(super) fn continue_applying(&mut self, applying: Applying) -> Result<(), Corrupt> {
        assert!(self.sent.phase == Phase::Applying, "only a committed batch is applied");
        let mut slice = if applying.is_copying() {
            Slice::new(&self.config)
        } else {
            self.sent.slice(&self.config)
        };
        // The replies wait for the last row. The batch stays in flight until then, so that the next
        // one does not leave.
        match self.apply_slice(applying, &mut slice)? {
            Some(rest) => self.start(Io::Yield, Pending::Applying(Box::new(rest))),
            None => self.end_batch(),
        }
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
}
