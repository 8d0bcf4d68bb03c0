//! Storing and reading: the one place where records are merged into what this node holds. A write
//! merges into the *base*, the newest record of its key. The overlay of recent writes knows it, or
//! it is read once for all that wait for it.
//!
//! The log is ordered, so one answer from it makes everything before it durable. What rests on that
//! waits there, as [`AfterDurable`].

pub(super) mod durability;
pub(super) mod log;
pub(super) mod overlay;

use core::time::Duration;

use super::common::Next;
use super::in_flight::BaseLoad;
use super::repair::trees::Before;
use super::store::log::AfterDurable;
use super::store::overlay::{Base, Merged, Waiter};
use super::{Common, Effect, LogSeq, StoreError};
use crate::data::record;
use crate::{Op, Record, StoredKey};

/// The newest record of a key, if there is any, and the sequence that makes it durable, if it is
/// not.
pub(super) type Newest = (Option<Record>, Option<LogSeq>);

impl Common {
    /// Appends a record in the place of what was there before; `then` happens when it is durable.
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

    /// Whether all that was appended is durable. If not, the operation is told when it is: who
    /// fetches what others hold must find what they answered for.
    pub(super) fn all_is_durable(&mut self, op: Op) -> bool {
        let last = self.log.undurable();
        last.into_iter().for_each(|seq| self.log.wait(seq, AfterDurable::Stored(op)));
        last.is_none()
    }

    /// Appends the removal of what is stored; `then` happens when that is durable.
    pub(super) fn erase(&mut self, key: &StoredKey, then: AfterDurable) {
        let seq = self.log.append(key.as_bytes().len(), then);
        self.overlay.appended(key.clone(), None, seq);
        self.emit(Effect::Erase { seq, key: key.clone() });
    }

    /// Merges a record into what is stored, never overwrites. Who is named in `then` is told when
    /// the outcome is durable.
    pub(super) fn merge(&mut self, key: &StoredKey, record: Record, then: Merged) {
        // What this node has itself store is a hint for a node that is gone, or a repair.
        let is_asked_for =
            matches!(then, Merged::Answer(asker) if asker.shard.node != self.me.node);
        let waiter = || Waiter::Merge { record: record.clone(), then };
        if let Some(newest) = self.newest_or_wait(key, waiter, !is_asked_for) {
            self.merge_into(newest, &key.detached(), record, then);
        }
    }

    /// Merges the record into a base that is known. The key is kept, so it must be detached.
    pub(super) fn merge_into(
        &mut self,
        (newest, durable_at): Newest,
        key: &StoredKey,
        record: Record,
        then: Merged,
    ) {
        let (merged, pruned) = record::merge_telling(newest.clone(), Some(record));
        let merged = merged.expect("what is merged with a record is one");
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

    /// The newest record of a key, if it is known at once. Otherwise the waiter is told when it has
    /// been read, `quietly` if nobody has asked for that.
    pub(super) fn newest_or_wait(
        &mut self,
        key: &StoredKey,
        waiter: impl FnOnce() -> Waiter,
        quietly: bool,
    ) -> Option<Newest> {
        match self.overlay.base_for(key, waiter) {
            Base::Known(newest, seq) => return Some((newest, Some(seq))),
            Base::Waiting => {}
            Base::Unknown(key) => self.then(Next::Load(BaseLoad { key, quietly })),
        }
        None
    }

    /// Has the operation told what this node durably holds; what is not durable yet is waited for.
    ///
    /// # Errors
    /// It never will be.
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
