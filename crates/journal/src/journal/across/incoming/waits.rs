//! Finds out why an incoming move makes no progress. No step of the move depends on that.

use core::time::Duration;

use super::{Incoming, Phase, Question};
use crate::journal::Journal;
use crate::{IncomingMove, MoveWait};

/// A move waits once it has made no progress for this long.
const STALLED_AFTER: Duration = Duration::from_secs(5);
/// A source that has not answered a read in this time counts as unavailable.
const ANSWER_TIME: Duration = Duration::from_secs(2);

/// The recent requests of a move.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// When rows or pages last arrived for the first time, or else when this leader found the move.
    progressed_at: Option<Duration>,
    /// Whether all rows and pages were here once. Later pages are those of changed values.
    has_copied_all: bool,
    last_question: Option<(Question, Duration)>,
    has_last_failed: bool,
    lock_asked_at: Option<Duration>,
}

impl Pace {
    pub(super) fn start(&mut self, now: Duration) {
        self.progressed_at.get_or_insert(now);
    }
}

impl Incoming {
    pub(super) fn note_question(&mut self, question: Question, now: Duration) {
        let pace = &mut self.pace;
        pace.has_copied_all |=
            self.progress.next_key.is_none() && self.progress.unfinished.is_empty();
        pace.last_question = Some((question, now));
        if let Question::Lock(_) = question {
            pace.lock_asked_at = Some(now);
        }
    }

    pub(super) fn note_response(&mut self, question: Question, has_failed: bool, now: Duration) {
        let pace = &mut self.pace;
        pace.has_last_failed = has_failed;
        if !has_failed
            && !pace.has_copied_all
            && matches!(question, Question::Rows | Question::Pages)
        {
            pace.progressed_at = Some(now);
        }
    }
}

impl<C> Journal<C> {
    /// The incoming move for a report, unless it is cancelled.
    pub(in crate::journal::across) fn running_move(&self) -> Option<IncomingMove> {
        let across = self.across.as_ref()?;
        let incoming = across.incoming.as_ref().filter(|move_in| !move_in.progress.is_cancelled)?;
        let mut described = incoming.describe();
        described.set_wait(self.wait_of(incoming, across.is_move_waiting_for_leftovers()));
        Some(described)
    }

    fn wait_of(&self, incoming: &Incoming, has_leftovers: bool) -> MoveWait {
        let now = self.conditions.now;
        let pace = &incoming.pace;
        if pace.progressed_at.is_none_or(|at| now < at + STALLED_AFTER) {
            return MoveWait::Nothing;
        }
        if !self.conditions.may_move {
            return MoveWait::Space;
        }
        if has_leftovers {
            return MoveWait::Leftovers;
        }
        match pace.last_question.filter(|_| incoming.phase == Phase::Asking) {
            Some((Question::Lock(_), _)) => MoveWait::Locks,
            Some((Question::Notices, _)) => MoveWait::Notices,
            Some((_, asked_at)) if now >= asked_at + ANSWER_TIME => MoveWait::Source,
            _ if pace.has_last_failed => MoveWait::Source,
            // The copy was close enough a moment ago, but the handover was refused.
            _ if pace.lock_asked_at.is_some_and(|at| now < at + STALLED_AFTER) => MoveWait::Locks,
            _ if self.conditions.move_rows == 0 && !pace.has_copied_all => MoveWait::Rate,
            _ => MoveWait::Changes,
        }
    }
}
