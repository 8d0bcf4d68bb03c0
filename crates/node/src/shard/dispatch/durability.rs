//! Resumes waiters when appends become durable, when a base record is loaded, and when the
//! write-ahead log fails.

use core::time::Duration;

use kvorum_cluster::{Report, StoreError};
use kvorum_record::{Record, StoredKey};
use kvorum_ring::PartitionId;

use super::operations::{BaseLoad, Parts, Pending};
use crate::shard::context::{Context, Requester};
use crate::shard::hints::reject_missed;
use crate::shard::replica::respond_to_read;
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::{Merged, Waiter};
use crate::shard::store::{Newest, backfill};
use crate::{Body, FailureKind, LogSeq, Op, RequestError, Shard};

impl Shard {
    pub(super) fn durable(&mut self, seq: LogSeq) {
        self.parts.store.log_mut().settle(seq);
        self.parts.store.overlay_mut().settle(seq);
        while let Some(then) = self.parts.store.log_mut().next_due(seq) {
            self.run_after_durable(then);
        }
    }

    /// Runs an action whose append has become durable.
    pub(super) fn run_after_durable(&mut self, then: AfterDurable) {
        match then {
            AfterDurable::Stored(op) => {
                dispatch!(self, op, on_stored(Ok(())));
            }
            AfterDurable::Loaded { op, record } => {
                dispatch!(self, op, on_loaded(Ok(Some(record))));
            }
            AfterDurable::Written { requester, newest } => {
                self.parts.cx.send(requester.shard, Body::WriteReply { op: requester.op, newest });
            }
            AfterDurable::Read { requester, record, known } => {
                respond_to_read(&mut self.parts.cx, requester, Some(record), known);
            }
            AfterDurable::HintGone { target, partition, seq, grown } => {
                self.hints.on_erased(&mut self.parts.hints(), (target, partition, seq), grown);
            }
            AfterDurable::Send { to, row, message } => {
                self.parts.cx.ask(to, row, Duration::MAX, *message);
            }
            AfterDurable::Nothing => {}
        }
    }

    /// Handles a log failure: fails all waiters and stops serving. Writes that wait for a base
    /// record fail too, because they could not be appended.
    pub(super) fn log_failed(&mut self, error: &StoreError) {
        if !self.parts.store.log_mut().fail(error) {
            return;
        }
        self.parts.cx.report(Report::StoreFailed(error.clone()));
        while let Some(then) = self.parts.store.log_mut().next_due(LogSeq(u64::MAX)) {
            match then {
                AfterDurable::Stored(op) => {
                    dispatch!(self, op, on_stored(Err(error.clone())));
                }
                AfterDurable::Loaded { op, .. } => {
                    dispatch!(self, op, on_loaded(Err(error.clone())));
                }
                AfterDurable::Written { requester, .. } | AfterDurable::Read { requester, .. } => {
                    let why = error.to_string();
                    self.parts.cx.reject_request(requester, FailureKind::Rejected, &why);
                }
                AfterDurable::HintGone { .. }
                | AfterDurable::Send { .. }
                | AfterDurable::Nothing => {}
            }
        }
        for op in self.ops.select(|pending| matches!(pending, Pending::BaseLoad(_))) {
            self.base_loaded(op, Err(error.clone()));
        }
    }

    /// Starts loading a base record. A range delete clears the cached versions, so every write that
    /// it could remove gets here, and is rejected.
    pub(super) fn load_base(&mut self, load: BaseLoad) {
        if self.parts.store.range_deletes().covers(&load.key) {
            return self.resume_waiters(&load.key, &Err(StoreError::TooLate));
        }
        if !backfill::delays_load(&mut self.parts.store, &load.key) {
            self.spawn(Pending::BaseLoad(load));
        }
    }

    pub(super) fn backfilled(&mut self, left_out: Result<Vec<usize>, StoreError>) {
        let Parts { cx, store, .. } = &mut self.parts;
        if let Some((op, left_out)) = backfill::finish(store, cx, left_out) {
            dispatch!(self, op, on_backfilled(left_out));
        }
    }

    /// Lets a write go ahead of the slow load of its base record, if it is certain to replace that.
    pub(super) fn overwrite_unread(&mut self, load: Op) {
        let Some(Pending::BaseLoad(BaseLoad { key, reads_marks: false, .. })) = self.ops.get(load)
        else {
            return;
        };
        let key = key.clone();
        let Some(bound) = self.parts.store.overwritten_bound(&self.parts.cx, &key) else { return };
        for waiter in self.parts.store.overlay_mut().loaded(&key) {
            match waiter {
                Waiter::Overwrite(op) => dispatch!(self, op, on_base_bound(bound)),
                waiter => self.resume_waiter(Ok((None, None)), &key, waiter),
            }
        }
        if self.parts.store.overlay().newest(&key).is_some() {
            self.parts.store.trees_mut().replaced_unread(load, &key);
        } else {
            self.ops.remove(load);
        }
    }

    /// Resumes the waiters of a base record in arrival order. Merging into a corrupt record is not
    /// allowed, because it may hide an acknowledged version.
    pub(super) fn base_loaded(&mut self, op: Op, found: Result<Option<Record>, StoreError>) {
        if let (Some(Pending::BaseLoad(load)), Ok(marks)) = (self.ops.get(op), &found)
            && load.reads_marks
        {
            let Parts { cx, store, .. } = &mut self.parts;
            store.on_marks_loaded(cx, load.key.partition(), marks.as_ref());
            return dispatch!(self, op, on_start(op));
        }
        let Some(Pending::BaseLoad(load)) = self.ops.remove(op) else { return };

        if self.parts.store.on_overwritten_loaded(&self.parts.cx, op, &load.key, &found) {
            return;
        }
        let failure = self.parts.store.log().failure().cloned();
        let is_deleted = self.parts.store.range_deletes().covers(&load.key);
        let failure = failure.or(is_deleted.then_some(StoreError::TooLate));
        self.resume_waiters(&load.key, &failure.map_or(found, Err));
    }

    fn resume_waiters(&mut self, key: &StoredKey, stored: &Result<Option<Record>, StoreError>) {
        for waiter in self.parts.store.overlay_mut().loaded(key) {
            // An earlier waiter may have written the key.
            let newest = stored.clone().map(|stored| {
                let newest = self.parts.store.overlay().newest(key);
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
        let Parts { cx, store, .. } = &mut self.parts;
        match (waiter, newest) {
            (Waiter::Operation(op) | Waiter::Overwrite(op), newest) => {
                let stored = newest.map(|(record, _)| record);
                dispatch!(self, op, on_base_record(stored));
            }
            (Waiter::Nth(op, index), newest) => {
                dispatch!(self, op, on_nth_base(index, newest.map(|(record, _)| record)));
            }
            (Waiter::Merge { change, then }, Ok(newest)) => {
                let is_outdated = reject_if_outdated(cx, &then, key.partition());
                if !is_outdated && !cx.holds(key.partition()) {
                    // This node is no longer a replica.
                    if let Merged::Notify(op) = then {
                        dispatch!(self, op, on_stored(Err(StoreError::TooLate)));
                    }
                } else if !is_outdated {
                    store.apply(cx, newest, key, change, then);
                }
            }
            (Waiter::Merge { then: Merged::Reply(requester), .. }, Err(error)) => {
                cx.reject_request(requester, FailureKind::from(&error), &error.to_string());
            }
            (Waiter::Merge { then: Merged::Notify(op), .. }, Err(error)) => {
                dispatch!(self, op, on_stored(Err(error)));
            }
            (Waiter::Merge { then: Merged::NoReply, .. }, Err(_)) => {}
            (Waiter::Hint(missed), Ok(kept)) => {
                if !reject_if_outdated(cx, &missed.then, missed.key.partition()) {
                    self.hints.keep_merged(&mut self.parts.hints(), key, missed, kept);
                }
            }
            (Waiter::Hint(missed), Err(error)) => {
                let error = RequestError::new(FailureKind::Rejected, error.to_string());
                reject_missed(&mut self.parts.hints(), &missed, error);
            }
        }
    }
}

/// Returns whether the replica set has changed since a waiting write arrived. If so, notifies
/// its coordinator, and the write must not be stored.
fn reject_if_outdated(cx: &mut Context, then: &Merged, partition: PartitionId) -> bool {
    let Merged::Reply(Requester { shard, op, row: before }) = *then else { return false };
    let has_changed = cx.view().row_version(partition) != before;
    if has_changed {
        cx.send(shard, Body::ReplicaSetChanged { op });
    }
    has_changed
}
