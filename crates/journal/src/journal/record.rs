//! *Records* a transaction that was accepted: adds its changes and messages to the open batch's
//! commit, and counts them. A large one takes several [slices](crate::log::slice).

use std::collections::VecDeque;

use bytes::Bytes;

use super::{Journal, Pending};
use crate::capacity::Item;
use crate::format::{Change, Kind};
use crate::log::slice::{Bulky, Slice};
use crate::table::weight;
use crate::writes::{Changeset, Impact};
use crate::{Io, Mutant, Notice};

/// The part of a transaction that is not in the open batch yet.
#[derive(Debug)]
pub(super) struct Recording {
    changeset: Bulky<Changeset>,
    version: u64,
    home: Option<Bytes>,
    /// The items for the eviction queue that are in no segment yet.
    queued: Bulky<VecDeque<Item>>,
}

impl Recording {
    pub(super) fn new(changeset: Bulky<Changeset>, version: u64, home: Option<Bytes>) -> Self {
        Self { changeset, version, home, queued: Bulky::default() }
    }
}

impl<C> Journal<C> {
    pub(super) fn record_now(&mut self, mut recording: Recording) {
        self.batch.commit.changes.reserve(recording.changeset.changes.len());
        self.record_slice(&mut recording, &mut Slice::unlimited());
    }

    /// Records a transaction in later calls. Until it is done, the batch has only a part of the
    /// transaction, so the batch must not leave, and nothing else may change the counters.
    pub(super) fn record_later(&mut self, mut recording: Recording) {
        assert!(self.batch.is_opaque && self.batch.is_closed, "no job reads a partial transaction");
        let Changeset { changes, messages, .. } = &*recording.changeset;
        // Leave room for segments too. A list that grows is copied in one piece.
        self.batch.commit.changes.reserve(changes.len() + changes.len() / 16);
        self.batch.commit.notices.reserve(messages.len());
        if self.state.fill().is_some() {
            self.batch.queued.reserve(changes.len());
        }
        recording.queued = Bulky::new(VecDeque::new(), changes.len(), &self.config);
        self.batch.is_recording = !self.config.omits(Mutant::SendUnrecordedBatch);
        self.start(Io::Yield, Pending::Recording(Box::new(recording)));
    }

    pub(super) fn continue_recording(&mut self, mut recording: Box<Recording>) {
        let mut slice = Slice::new(&self.config);
        self.record_slice(&mut recording, &mut slice);
        // Segments come only after the last change, since a transaction's changes are adjacent.
        if recording.changeset.rows() == 0 {
            if recording.queued.is_empty() {
                *recording.queued = core::mem::take(&mut self.batch.queued).into();
            }
            self.append_segments_from(&mut recording.queued, &mut slice);
            if recording.queued.is_empty() {
                self.batch.is_recording = false;
                return;
            }
        }
        self.start(Io::Yield, Pending::Recording(recording));
    }

    fn record_slice(&mut self, recording: &mut Recording, slice: &mut Slice) {
        let Recording { changeset, version, home, .. } = recording;
        // The messages are part of the entry, and are announced only after its commit. So
        // subscribers hear of every committed change, and of no other.
        while !slice.is_over()
            && let Some(bytes) = changeset.messages.pop_front()
        {
            slice.spend_row(0);
            self.batch.commit.notices.push(Notice { bytes, ..Notice::default() });
        }
        while !slice.is_over()
            && let Some((impact, mut change)) = changeset.changes.pop_front()
        {
            slice.spend_row(0);
            set_version(&mut change, *version);
            match impact {
                Impact::Final { old } => {
                    if Kind::Row.holds(&change.key) {
                        self.tally(&change.key, old, change.row.as_deref_mut());
                    } else if let Some(key) = home.as_ref()
                        && Kind::Unowned.holds(&change.key)
                    {
                        self.note_upload(key, &change);
                    }
                    self.record(old.is_some(), change);
                }
                Impact::Interim => {
                    self.batch.bytes += weight(&change.key, change.row.as_deref());
                    self.batch.commit.changes.push(change);
                }
            }
        }
    }
}

/// Leaves the version of a write only in its row, and clears the row's place in the expiry index.
/// A [prepared](crate::Prepared) change has no version yet, and gets `version`.
fn set_version(change: &mut Change, version: u64) {
    if let Some(row) = &mut change.row {
        change.version = 0;
        row.due_ms = None;
        if row.version == 0 && !Kind::Unowned.holds(&change.key) {
            row.version = version;
        }
    } else if change.version == 0 {
        change.version = version;
    }
}
