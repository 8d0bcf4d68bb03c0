//! Local storage: the only place where records are merged into this node's data. A write merges
//! into the *base*, the newest record of its key. The base comes from the overlay of recent writes,
//! or is loaded once for all its waiters.
//!
//! The write-ahead log is ordered, so one acknowledgement makes all earlier appends durable.
//! Actions that depend on durability wait there as [`AfterDurable`].

pub(super) mod durability;
pub(super) mod log;
pub(super) mod overlay;

use core::time::Duration;

use super::common::Next;
use super::in_flight::BaseLoad;
use super::repair::trees::Before;
use super::store::log::AfterDurable;
use super::store::overlay::{Base, Merged, Waiter};
use super::{Common, Effect, HINTS_KEYSPACE, LogSeq, StoreError};
use crate::data::record;
use crate::{FailureKind, Op, Record, StoredKey};

/// A key's newest record, if any, and its log sequence number if it is not yet durable.
pub(super) type Newest = (Option<Record>, Option<LogSeq>);

impl Common {
    /// Appends a record that replaces the previous one, and runs `then` once it is durable.
    pub(super) fn append(
        &mut self,
        key: &StoredKey,
        before: Before,
        record: &Record,
        then: AfterDurable,
    ) {
        let seq = self.log.append(key.as_bytes().len() + record.as_bytes().len(), then);
        self.trees.appended(key, before, record, seq);
        self.overlay.appended(key.clone(), Some(record.clone()), seq);
        self.emit(Effect::Append { seq, key: key.clone(), record: record.clone() });
    }

    /// Returns whether all appends are durable. If not, `op` is notified once they are. A resyncing
    /// peer must see every write that this node acknowledges.
    pub(super) fn all_is_durable(&mut self, op: Op) -> bool {
        let last = self.log.undurable();
        last.into_iter().for_each(|seq| self.log.wait(seq, AfterDurable::Stored(op)));
        last.is_none()
    }

    /// Appends the removal of a key, and runs `then` once it is durable.
    pub(super) fn erase(&mut self, key: &StoredKey, then: AfterDurable) {
        let seq = self.log.append(key.as_bytes().len(), then);
        self.overlay.appended(key.clone(), None, seq);
        self.emit(Effect::Erase { seq, key: key.clone() });
    }

    /// Merges a record into the stored one, and notifies `then` once the result is durable.
    pub(super) fn merge(&mut self, key: &StoredKey, record: Record, then: Merged) {
        // A merge that originates locally is background work: a repair, or a hint for a departed
        // node.
        let is_asked_for =
            matches!(then, Merged::Reply(requester) if requester.shard.node != self.me.node);
        let waiter = || Waiter::Merge { record: record.clone(), then };
        if let Some(newest) = self.newest_or_wait(key, waiter, !is_asked_for) {
            self.merge_into(newest, &key.detached(), record, then);
        }
    }

    /// Merges the record into a known base. The key is retained, so it must be detached.
    pub(super) fn merge_into(
        &mut self,
        (newest, durable_at): Newest,
        key: &StoredKey,
        record: Record,
        then: Merged,
    ) {
        if let Merged::Reply(requester) = then
            && record.is_causal()
            && key.keyspace() != HINTS_KEYSPACE
            && let Some(why) = self.shortage_for_merge(newest.as_ref(), &record)
        {
            return self.reject_request(requester, FailureKind::Rejected, why);
        }
        let (merged, pruned) = record::merge_telling(newest.clone(), Some(record));
        let merged = merged.expect("merging with a record yields a record");
        self.report_pruned(key, pruned);
        let then = then.when_durable(&merged);
        match durable_at {
            _ if newest.as_ref().is_none_or(|newest| *newest != merged) => {
                let before = self.trees.before(key, newest.as_ref());
                self.append(key, before, &merged.detached(), then);
            }
            Some(seq) => self.log.wait(seq, then),
            None => self.then(Next::Due(then)),
        }
    }

    /// Returns a key's newest record if the overlay has it. Otherwise loads it and notifies the
    /// waiter; `in_background` marks the load as background work.
    pub(super) fn newest_or_wait(
        &mut self,
        key: &StoredKey,
        waiter: impl FnOnce() -> Waiter,
        in_background: bool,
    ) -> Option<Newest> {
        match self.overlay.base_for(key, waiter) {
            Base::Known(newest, seq) => return Some((newest, Some(seq))),
            Base::Waiting => {}
            Base::Unknown(key) => self.then(Next::Load(BaseLoad { key, in_background })),
        }
        None
    }

    /// Loads a key's record for `op`, first waiting for any pending append to become durable.
    ///
    /// # Errors
    /// The log has failed, so the pending append will never be durable.
    pub(super) fn load(
        &mut self,
        op: Op,
        key: StoredKey,
        until: Duration,
    ) -> Result<(), StoreError> {
        match (self.overlay.newest(&key), self.log.failure()) {
            (Some(_), Some(error)) => return Err(error.clone()),
            (Some((Some(record), seq)), None) => {
                let record = record.clone();
                self.log.wait(seq, AfterDurable::Loaded { op, record });
            }
            (Some((None, _)) | None, _) => self.emit(Effect::Load { op, key, until }),
        }
        Ok(())
    }
}
