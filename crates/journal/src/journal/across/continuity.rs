//! Makes sure that a move copies from one history of its source.
//!
//! A source that was rolled back uses the positions of its feed again. A target that went on from
//! its cursor would keep changes that are gone, and miss those that have replaced them. So the
//! source stores where the log of each leader that has served a move has ended, and the target
//! remembers which leader it has read from, and how far.

use bytes::Bytes;
use prost::Message;

use super::records::Subject;
use crate::format::peer::Term;
use crate::format::{decode, encode};
use crate::journal::Journal;
use crate::{Corrupt, Cursor};

/// A move starts again if the source has had more leaders than this between two of its requests.
const MAX_TERMS: usize = 4;

/// On the source: the last leaders that have served a move, oldest first.
#[derive(Debug, Default)]
pub(super) struct Terms {
    stored: TermsRecord,
    is_unstored: bool,
}

#[derive(Message)]
struct TermsRecord {
    #[prost(message, repeated, tag = "1")]
    terms: Vec<Term>,
}

/// On the target: the source's leader that has last responded, and how far the copy has its log.
#[derive(Clone, Copy, Message)]
pub(super) struct Seen {
    #[prost(uint64, tag = "1")]
    pub(super) epoch: u64,
    #[prost(message, required, tag = "2")]
    pub(super) cursor: Cursor,
}

impl Seen {
    /// Whether the log of a source with these terms has all that the target has read.
    pub(super) fn is_within(self, terms: &[Term]) -> bool {
        let term = terms.iter().find(|term| term.epoch == self.epoch);
        term.is_some_and(|term| term.end.is_none_or(|end| self.cursor <= end))
    }
}

impl<C> Journal<C> {
    /// The terms for a response to the target of a move. This leader's is the last, and is
    /// committed before the response leaves.
    pub(super) fn terms_for_target(&mut self) -> Vec<Term> {
        let may_begin = self.conditions.peers_are_current;
        let across = self.across();
        let terms = &mut across.terms.stored.terms;
        if terms.last().map_or(may_begin, |last| last.epoch != across.epoch) {
            terms.push(Term { epoch: across.epoch, end: None });
            terms.drain(..terms.len().saturating_sub(MAX_TERMS));
            across.terms.is_unstored = true;
        }
        terms.clone()
    }

    pub(super) fn store_terms(&mut self) {
        let terms = &mut self.across().terms;
        if core::mem::take(&mut terms.is_unstored) {
            let record = encode(&terms.stored);
            self.replace_record(Subject::Terms(()), &record);
        }
    }

    /// Takes the stored terms. If the last one is the previous leader's, it ends where the replay
    /// has ended, and this leader's opening entry stores that.
    pub(super) fn restore_terms(&mut self, record: Bytes) -> Result<(), Corrupt> {
        let end = Cursor::new(self.applied.position + 1, 0);
        let terms = &mut self.across().terms;
        terms.stored = decode(record)?;
        if let Some(last) = terms.stored.terms.last_mut().filter(|last| last.end.is_none()) {
            last.end = Some(end);
            terms.is_unstored = true;
        }
        Ok(())
    }
}
