//! Cancels an incoming move for an operator.
//!
//! Only the target can commit the handover, so the target alone decides between the two. It stores
//! the cancellation with the move's progress, and gives the move up as soon as no request to the
//! source is in flight.

use core::time::Duration;

use crate::journal::Journal;
use crate::{IncomingMove, Mutant, Range};

/// Reports name a cancelled move for this long, so that nobody starts it again at once.
const REPORTED_FOR: Duration = Duration::from_secs(600);

/// The last move that was cancelled. It is only in this leader's memory.
#[derive(Debug)]
pub(in crate::journal::across) struct Cancellation {
    ended: IncomingMove,
    at: Duration,
}

impl<C> Journal<C> {
    /// Cancels the move of `range` in the open batch. Does nothing if it is not running.
    pub(in crate::journal::across) fn cancel_move(&mut self, range: &Range) {
        let at = self.conditions.now;
        let across = self.across();
        let Some(incoming) = &mut across.incoming else { return };
        let moving = &incoming.progress.range;
        if moving.start != range.start || moving.end != range.end {
            return;
        }
        incoming.progress.is_cancelled = true;
        across.cancellation = Some(Cancellation { ended: incoming.describe(), at });
        // The reply waits for this batch. Without the record, a new leader would finish a move that
        // the operator was told is over.
        if !self.config.omits(Mutant::ForgetCancellation) {
            self.store_progress();
        }
    }

    pub(in crate::journal::across) fn cancelled_move(&self) -> Option<IncomingMove> {
        let cancellation = self.across.as_ref()?.cancellation.as_ref()?;
        if self.conditions.now >= cancellation.at + REPORTED_FOR {
            return None;
        }
        Some(cancellation.ended.clone())
    }
}
