//! Resumes waiters when appends become durable, when a base record is loaded, and when the
//! write-ahead log fails.

use core::time::Duration;

use super::Newest;
use super::log::AfterDurable;
use super::overlay::{Merged, Waiter};
use crate::shard::in_flight::{BaseLoad, Pending};
use crate::shard::{LogSeq, Report, Shard, StoreError, hints};
use crate::{FailureKind, Message, Op, Record, StoredKey};

impl Shard {
    pub(in crate::shard) fn durable(&mut self, seq: LogSeq) {
        self.common.log.settle(seq);
        self.common.overlay.settle(seq);
        while let Some(then) = self.common.log.next_due(seq) {
            self.run_after_durable(then);
        }
    }

    /// Runs an action whose append has become durable.
    pub(in crate::shard) fn run_after_durable(&mut self, then: AfterDurable) {
        match then {
            AfterDurable::Stored(op) => {
                self.dispatch(op, |it, common| it.on_stored(common, Ok(())));
            }
            AfterDurable::Loaded { op, record } => {
                self.dispatch(op, |it, common| it.on_loaded(common, Ok(Some(record))));
            }
            AfterDurable::Written { requester, newest } => {
                self.common.send(requester.shard, Message::WriteReply { op: requester.op, newest });
            }
            AfterDurable::Read { requester, record, known } => {
                self.common.respond_to_read(requester, Some(record), known);
            }
            AfterDurable::HintGone { target, partition, seq, grown } => {
                self.hints.on_erased(&mut self.common, (target, partition, seq), grown);
            }
            AfterDurable::Send { to, row, message } => {
                self.common.ask(to, row, Duration::MAX, *message);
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
                    self.dispatch(op, |it, common| it.on_stored(common, Err(error.clone())));
                }
                AfterDurable::Loaded { op, .. } => {
                    self.dispatch(op, |it, common| it.on_loaded(common, Err(error.clone())));
                }
                AfterDurable::Written { requester, .. } | AfterDurable::Read { requester, .. } => {
                    self.common.reject_request(
                        requester,
                        FailureKind::Rejected,
                        &error.to_string(),
                    );
                }
                AfterDurable::HintGone { .. }
                | AfterDurable::Send { .. }
                | AfterDurable::Nothing => {}
            }
        }
        let loads = self.ops.iter_mut().filter(|(_, it)| matches!(it, Pending::BaseLoad(_)));
        for op in loads.map(|(op, _)| op).collect::<Vec<_>>() {
            self.base_loaded(op, Err(error.clone()));
        }
    }

    /// Starts loading a base record. A range delete clears the cached versions, so every write that
    /// it could remove gets here, and is rejected.
    pub(in crate::shard) fn load_base(&mut self, load: BaseLoad) {
        if self.common.range_deletes.covers(&load.key) {
            return self.resume_waiters(&load.key, &Err(StoreError::TooLate));
        }
        self.spawn(Pending::BaseLoad(load));
    }

    /// Resumes the waiters of a base record in arrival order. Merging into a corrupt record is not
    /// allowed, because it may hide an acknowledged version.
    pub(in crate::shard) fn base_loaded(
        &mut self,
        op: Op,
        found: Result<Option<Record>, StoreError>,
    ) {
        if let (Some(Pending::BaseLoad(load)), Ok(marks)) = (self.ops.get_mut(op), &found)
            && load.reads_marks
        {
            self.common.on_marks_loaded(load.key.partition(), marks.as_ref());
            return self.dispatch(op, |it, common| it.on_start(common, op));
        }
        let Some(Pending::BaseLoad(load)) = self.ops.remove(op) else { return };
        self.background -= usize::from(load.in_background);
        let failure = self.common.log.failure().cloned();
        let is_deleted = self.common.range_deletes.covers(&load.key);
        let failure = failure.or(is_deleted.then_some(StoreError::TooLate));
        self.resume_waiters(&load.key, &failure.map_or(found, Err));
    }

    fn resume_waiters(&mut self, key: &StoredKey, stored: &Result<Option<Record>, StoreError>) {
        for waiter in self.common.overlay.loaded(key) {
            // An earlier waiter may have written the key.
            let newest = stored.clone().map(|stored| {
                let newest = self.common.overlay.newest(key);
                newest.map_or((stored, None), |(record, seq)| (record.cloned(), Some(seq)))
            });
            self.resume_waiter(newest, key, waiter);
        }
    }

    fn resume_waiter(
        &mut self,
        newest: Result<Newest, StoreError>,
        key: &StoredKey,
        waiter: Waiter,
    ) {
        let common = &mut self.common;
        match (waiter, newest) {
            (Waiter::Operation(op), newest) => {
                let stored = newest.map(|(record, _)| record);
                self.dispatch(op, |it, common| it.on_base_record(common, stored));
            }
            (Waiter::Merge { change, then }, Ok(newest)) => {
                let is_outdated = common.reject_if_outdated(&then, key.partition());
                if !is_outdated && !common.holds(key.partition()) {
                    // This node is no longer a replica.
                    if let Merged::Notify(op) = then {
                        self.dispatch(op, |it, common| {
                            it.on_stored(common, Err(StoreError::TooLate));
                        });
                    }
                } else if !is_outdated {
                    common.apply(newest, key, change, then);
                }
            }
            (Waiter::Merge { then: Merged::Reply(requester), .. }, Err(error)) => {
                common.reject_request(requester, error.kind(), &error.to_string());
            }
            (Waiter::Merge { then: Merged::Notify(op), .. }, Err(error)) => {
                self.dispatch(op, |it, common| it.on_stored(common, Err(error)));
            }
            (Waiter::Merge { then: Merged::NoReply, .. }, Err(_)) => {}
            (Waiter::Hint(missed), Ok(kept)) => {
                if !common.reject_if_outdated(&missed.then, missed.key.partition()) {
                    self.hints.keep_merged(common, key, missed, kept);
                }
            }
            (Waiter::Hint(missed), Err(error)) => {
                hints::reject_missed(common, &missed, &error.to_string());
            }
        }
    }
}
