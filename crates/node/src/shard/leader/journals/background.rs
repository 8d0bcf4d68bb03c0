//! The slots of a journal's background work: its flush, and a move of a range to it. Each has one
//! request in flight, whose size follows the slots.

use kvorum_background::{SLOT_BYTES, Wait};
use kvorum_journal::{Conditions, Journal};

use crate::Work;
use crate::shard::context::Context;
use crate::shard::context::background::{SLOT_ROWS, Step};

/// Each step lasts until the next one begins, or the work has ended.
#[derive(Debug, Default)]
pub(super) struct Steps {
    flush: Option<Step>,
    copy: Option<Step>,
}

impl Steps {
    /// Accounts for what the journal has done, and sets the size of its next requests.
    pub(super) fn prepare<C>(
        &mut self,
        cx: &mut Context,
        journal: &mut Journal<C>,
        conditions: &mut Conditions,
    ) {
        conditions.flush_bytes = (cx.slots(Work::Flush) * SLOT_BYTES) as usize;
        let Some(copied_bytes) = journal.take_copied_bytes() else {
            conditions.move_rows = 0;
            return finish(cx, &mut self.copy);
        };
        cx.charge(Work::Move, copied_bytes);
        let is_paused = matches!(cx.room(Work::Move), Err(Wait::Until(_)));
        let slots = if is_paused { 0 } else { cx.slots(Work::Move) };
        conditions.move_rows = slots * SLOT_ROWS;
        if copied_bytes > 0 || slots == 0 {
            finish(cx, &mut self.copy);
        }
        if slots > 0 && self.copy.is_none() {
            self.copy = Some(cx.start_step(Work::Move, slots));
        }
    }

    /// Notes that a flush has begun a write of so many rows.
    pub(super) fn on_flush_write(&mut self, cx: &mut Context, rows: usize) {
        self.end_flush(cx);
        self.flush = Some(cx.start_step(Work::Flush, u32::try_from(rows).unwrap_or(u32::MAX)));
    }

    pub(super) fn end_flush(&mut self, cx: &mut Context) {
        finish(cx, &mut self.flush);
    }

    pub(super) fn close(mut self, cx: &mut Context) {
        finish(cx, &mut self.flush);
        finish(cx, &mut self.copy);
    }
}

fn finish(cx: &mut Context, step: &mut Option<Step>) {
    if let Some(step) = step.take() {
        cx.finish_step(step, 0);
    }
}
