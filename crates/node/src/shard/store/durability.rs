//! Resumes waiters when appends become durable, when a base record is loaded, and when the
//! write-ahead log fails.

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

    /// Runs an action whose append has become durable.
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

    /// Handles a log failure: fails all waiters and stops serving. Writes that wait for a base
    /// record fail too, because they could not be appended.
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

    /// Resumes the waiters of a base record in arrival order. Merging into a corrupt record is not
    /// allowed, because it may hide an acknowledged version.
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
            // An earlier waiter may have written the key.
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
                    // This node is no longer a replica.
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
