//! *Seals* the batch in flight: completes its commit, and encodes it. A large commit takes several
//! [slices](crate::log::slice).

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use prost::encoding::message;

use super::{Journal, Pending};
use crate::format::{Change, Commit, Kind};
use crate::log::slice::Slice;
use crate::splice::Splice;
use crate::{Cursor, Io, Mutant};

/// The progress of sealing, which makes two passes over the commit.
#[derive(Debug)]
pub(super) enum Sealing {
    Survey(Survey),
    Encoding(Encoding),
}

/// The first pass, from the end of the commit to its start.
#[derive(Debug)]
pub(super) struct Survey {
    changes_left: usize,
    notices_left: usize,
    /// The pages that the changes surveyed so far write.
    pages: BTreeSet<Bytes>,
    /// The number of changes up to the last one that a watcher may see, or 0.
    events_end: usize,
    encoded_bytes: usize,
}

/// The second pass. A protobuf message is the concatenation of its fields, in any order, so each
/// change and each notice can be encoded by itself.
#[derive(Debug)]
pub(super) struct Encoding {
    next_change: usize,
    next_notice: usize,
    may_splice: bool,
    buffer: Vec<u8>,
}

impl<C> Journal<C> {
    /// Seals the batch in flight, and then proposes its first entry.
    pub(super) fn seal(&mut self) {
        let commit = &mut self.sent.commit;
        self.state.unix_ms = self.conditions.unix_ms;
        self.state.announcements += u64::from(!commit.notices.is_empty());
        commit.state = self.state;
        commit.census_key = self.census.next_key.clone();
        let survey = Survey {
            changes_left: commit.changes.len(),
            notices_left: commit.notices.len(),
            pages: BTreeSet::new(),
            events_end: 0,
            encoded_bytes: 0,
        };
        self.continue_sealing(Sealing::Survey(survey));
    }

    pub(super) fn continue_sealing(&mut self, mut sealing: Sealing) {
        let mut slice = self.sent.slice(&self.config);
        if let Sealing::Survey(survey) = &mut sealing
            && survey.advance(&mut self.sent.commit, &mut slice)
        {
            sealing = Sealing::Encoding(self.end_survey(survey));
        }
        if let Sealing::Encoding(encoding) = &mut sealing
            && self.encode_slice(encoding, &mut slice)
        {
            let mut buffer = core::mem::take(&mut encoding.buffer);
            buffer.shrink_to_fit();
            return self.on_sealed(buffer.into());
        }
        self.start(Io::Yield, Pending::Sealing(Box::new(sealing)));
    }

    fn end_survey(&mut self, survey: &Survey) -> Encoding {
        if survey.events_end > 0 || self.state.quiet_from.is_none() {
            self.state.quiet_from = Some(Cursor::new(self.position + 1, survey.events_end as u32));
            self.sent.commit.state.quiet_from = self.state.quiet_from;
        }
        let most_bytes =
            survey.encoded_bytes + with_other_fields(&mut self.sent.commit, Commit::encoded_len);
        // Use no splices unless the commit already has enough free slots. No flush begins while
        // splices are in flight, so a commit that waited for a flush to free slots would wait
        // forever.
        let may_splice = self.conditions.logs_splices
            && self.conditions.now >= self.images_until
            && self.has_slots_for(most_bytes.div_ceil(self.config.write_bytes()) as u64);
        let buffer = Vec::with_capacity(most_bytes);
        Encoding { next_change: 0, next_notice: 0, may_splice, buffer }
    }

    /// Returns whether the whole commit is encoded.
    fn encode_slice(&mut self, encoding: &mut Encoding, slice: &mut Slice) -> bool {
        let Encoding { next_change, next_notice, may_splice, buffer } = encoding;
        while *next_change < self.sent.commit.changes.len() {
            if slice.is_over() {
                return false;
            }
            if *may_splice {
                self.splice_page(*next_change);
            }
            let start = buffer.len();
            message::encode(Commit::CHANGES_TAG, &self.sent.commit.changes[*next_change], buffer);
            slice.spend_row(buffer.len() - start);
            *next_change += 1;
        }
        while let Some(notice) = self.sent.commit.notices.get(*next_notice) {
            if slice.is_over() {
                return false;
            }
            message::encode(Commit::NOTICES_TAG, notice, buffer);
            slice.spend_row(notice.bytes.len());
            *next_notice += 1;
        }
        with_other_fields(&mut self.sent.commit, |others| others.encode(buffer))
            .expect("a vector grows as needed");
        true
    }

    /// Replaces the change at `index` with a splice, if it writes a page and that is safe.
    fn splice_page(&mut self, index: usize) {
        let change = &mut self.sent.commit.changes[index];
        let Some(page) = change.row.as_mut().filter(|_| Kind::Page.holds(&change.key)) else {
            return;
        };
        // A splice needs its base image in an entry after the start of the last flush, which
        // means in `dirty`. A replay cannot use the stored page as the base, because an
        // interrupted flush may already have written a later image there.
        let mut previous = self.dirty.rows().get(&change.key);
        if self.config.omits(Mutant::SpliceFlushedPage) {
            previous = previous.or(self.flushing.rows().get(&change.key));
        }
        let Some(Some(previous)) = previous else { return };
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

impl Survey {
    /// Returns whether the whole commit is surveyed.
    fn advance(&mut self, commit: &mut Commit, slice: &mut Slice) -> bool {
        while self.changes_left > 0 && !slice.is_over() {
            slice.spend_row(0);
            let change = &mut commit.changes[self.changes_left - 1];
            if self.events_end == 0 && (change.is_event() || change.moved.is_some()) {
                self.events_end = self.changes_left;
            }
            // Keep only the last write of each page. The pages are then consistent only at the end
            // of the commit, so a reply from a feed with pages never ends within one. An empty
            // change replaces each dropped one, because cursors are offsets into this list, and
            // some have been handed out already.
            if Kind::Page.holds(&change.key) && !self.pages.insert(change.key.clone()) {
                *change = Change { has_more: change.has_more, ..Change::default() };
            }
            self.encoded_bytes += message::encoded_len(Commit::CHANGES_TAG, change);
            self.changes_left -= 1;
        }
        while self.notices_left > 0 && !slice.is_over() {
            slice.spend_row(0);
            self.notices_left -= 1;
            let notice = &commit.notices[self.notices_left];
            self.encoded_bytes += message::encoded_len(Commit::NOTICES_TAG, notice);
        }
        self.changes_left + self.notices_left == 0
    }
}

/// Calls `action` with the commit as it would be without its changes and notices.
fn with_other_fields<T>(commit: &mut Commit, action: impl FnOnce(&Commit) -> T) -> T {
    let changes = core::mem::take(&mut commit.changes);
    let notices = core::mem::take(&mut commit.notices);
    let result = action(commit);
    commit.changes = changes;
    commit.notices = notices;
    result
}
