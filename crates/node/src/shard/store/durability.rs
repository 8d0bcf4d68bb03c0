//! What follows when appends are durable, when a stored record is known that others wait for, and
//! when the log fails.

use super::Newest;
use super::log::AfterDurable;
use super::overlay::{Merged, Waiter};
use crate::shard::in_flight::Pending;
use crate::shard::{LogSeq, Report, Shard, StoreError, hints};
use crate::{FailureKind, Message, Op, Record, StoredKey};

impl Shard {
    pub(in crate::shard) fn durable(&mut self, seq: LogSeq) {
        self.common.log.settle(seq);
        self.common.overlay.settle(seq);
        while let Some(then) = self.common.log.next_due(seq) {
            self.come_due(then);
        }
    }

    /// What was waited for is durable.
    pub(in crate::shard) fn come_due(&mut self, then: AfterDurable) {
        match then {
            AfterDurable::Stored(op) => self.tell(op, |it, common| it.stored(common, Ok(()))),
            AfterDurable::Loaded { op, record } => {
                self.tell(op, |it, common| it.loaded(common, Ok(Some(record))));
            }
            AfterDurable::Written { asker, newest } => {
                self.common.send(asker.shard, Message::WriteReply { op: asker.op, newest });
            }
            AfterDurable::Read { asker, record, known } => {
                self.common.answer_read(asker, Some(record), known);
            }
            AfterDurable::HintGone { target, partition, seq, grown } => {
                self.hints.gone(&mut self.common, (target, partition, seq), grown);
            }
            AfterDurable::Nothing => {}
        }
    }

    /// Nothing that waits will become durable: every waiter is told, and the shard serves no more.
    /// Writes that wait for a stored record end too, for they could not be appended.
    pub(in crate::shard) fn log_failed(&mut self, error: &StoreError) {
        if !self.common.log.fail(error) {
            return;
        }
        self.common.report(Report::StoreFailed(error.clone()));
        while let Some(then) = self.common.log.next_due(LogSeq(u64::MAX)) {
            match then {
                AfterDurable::Stored(op) => {
                    self.tell(op, |it, common| it.stored(common, Err(error.clone())));
                }
                AfterDurable::Loaded { op, .. } => {
                    self.tell(op, |it, common| it.loaded(common, Err(error.clone())));
                }
                AfterDurable::Written { asker, .. } | AfterDurable::Read { asker, .. } => {
                    self.common.refuse(asker, FailureKind::Rejected, &error.to_string());
                }
                AfterDurable::HintGone { .. } | AfterDurable::Nothing => {}
            }
        }
        let loads = self.ops.iter_mut().filter(|(_, it)| matches!(it, Pending::BaseLoad(_)));
        for op in loads.map(|(op, _)| op).collect::<Vec<_>>() {
            self.base_loaded(op, Err(error.clone()));
        }
    }

    /// A stored record is known: whoever waited for it goes on, in the order they came. Into one
    /// that is damaged nothing may be merged: it may hide an acknowledged version.
    pub(in crate::shard) fn base_loaded(
        &mut self,
        op: Op,
        found: Result<Option<Record>, StoreError>,
    ) {
        let Some(Pending::BaseLoad(load)) = self.ops.remove(op) else { return };
        self.background -= usize::from(load.quietly);
        let failure = self.common.log.failure().cloned();
        let stored = failure.map_or(found, Err);
        for waiter in self.common.overlay.loaded(&load.key) {
            // One of those before may have written.
            let newest = stored.clone().map(|stored| {
                let newest = self.common.overlay.newest(&load.key);
                newest.map_or((stored, None), |(record, seq)| (record.cloned(), Some(seq)))
            });
            self.go_on_from(newest, &load.key, waiter);
        }
    }

    fn go_on_from(&mut self, newest: Result<Newest, StoreError>, key: &StoredKey, waiter: Waiter) {
        let common = &mut self.common;
        match (waiter, newest) {
            (Waiter::Operation(op), newest) => {
                let stored = newest.map(|(record, _)| record);
                self.tell(op, |it, common| it.found(common, stored));
            }
            (Waiter::Merge { record, then }, Ok(newest)) => {
                let is_told = common.came_before_change(&then, key.partition());
                if !is_told && !common.holds(key.partition()) {
                    // It has no place there any more.
                    if let Merged::Tell(op) = then {
                        self.tell(op, |it, common| it.stored(common, Err(StoreError::TooLate)));
                    }
                } else if !is_told {
                    common.merge_into(newest, key, record, then);
                }
            }
            (Waiter::Merge { then: Merged::Answer(asker), .. }, Err(error)) => {
                common.refuse(asker, error.kind(), &error.to_string());
            }
            (Waiter::Merge { then: Merged::Tell(op), .. }, Err(error)) => {
                self.tell(op, |it, common| it.stored(common, Err(error)));
            }
            (Waiter::Merge { then: Merged::Quietly, .. }, Err(_)) => {}
            (Waiter::Hint(missed), Ok(kept)) => {
                if !common.came_before_change(&missed.then, missed.key.partition()) {
                    self.hints.keep_beside(common, key, missed, kept);
                }
            }
            (Waiter::Hint(missed), Err(error)) => {
                hints::refuse_missed(common, &missed, &error.to_string());
            }
        }
    }
}
