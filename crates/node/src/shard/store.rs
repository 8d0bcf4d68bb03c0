//! Local storage: the only place where records are merged into this node's data. A write merges
//! into the *base*, the newest record of its key. The base comes from the overlay of recent writes,
//! or is loaded once for all its waiters. A write that wins needs only its version, which may
//! be cached (`versions.rs`).
//!
//! The write-ahead log is ordered, so one acknowledgement makes all earlier appends durable.
//! Actions that depend on durability wait there as [`AfterDurable`].

pub(super) mod durability;
pub(super) mod log;
pub(super) mod overlay;
pub(super) mod versions;

use core::time::Duration;

use super::common::Next;
use super::gc::index::Garbage;
use super::gc::rules::{Change, Rejection};
use super::in_flight::BaseLoad;
use super::repair::Outcome;
use super::repair::trees::Contribution;
use super::replica::TOO_OLD;
use super::store::log::AfterDurable;
use super::store::overlay::{Base, Merged, Waiter};
use super::{Common, Effect, HINTS_KEYSPACE, LogSeq, StoreError};
use crate::strong::{Ballot, StrongMutant};
use crate::{FailureKind, GcMutant, Op, Record, StoredKey};

/// A key's newest record, if any, and its log sequence number if it is not yet durable.
pub(super) type Newest = (Option<Record>, Option<LogSeq>);

/// A record's share in the structures that summarise the store, which its successor takes over.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Before {
    tree: Contribution,
    garbage: Option<Garbage>,
}

impl Common {
    /// Captures a stored record before it is replaced.
    pub(super) fn before(&self, key: &StoredKey, stored: Option<&Record>) -> Before {
        Before { tree: self.trees.contribution(key, stored), garbage: self.garbage_in(stored) }
    }

    /// Appends a record that replaces the previous one, and runs `then` once it is durable.
    pub(super) fn append(
        &mut self,
        key: &StoredKey,
        before: Before,
        record: &Record,
        then: AfterDurable,
    ) {
        self.track_garbage(key, before.garbage, Some(record));
        if record.is_strong() {
            self.cover_version(key.partition(), record);
        }
        let seq = self.log.append(key.as_bytes().len() + record.as_bytes().len(), then);
        self.trees.appended(key, before.tree, Some(record), seq);
        self.versions.appended(key, Some(record));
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

    /// Runs `then` once all appends so far are durable.
    pub(super) fn when_all_is_durable(&mut self, then: AfterDurable) {
        match self.log.undurable() {
            Some(seq) => self.log.wait(seq, then),
            None => self.then(Next::Due(then)),
        }
    }

    /// Appends the removal of a record from a partition that this node replicates.
    fn remove(&mut self, key: &StoredKey, before: Before, then: AfterDurable) {
        self.track_garbage(key, before.garbage, None);
        self.erase(key, then);
        self.trees.appended(key, before.tree, None, self.log.appended());
    }

    /// Appends the removal of a key that is in no Merkle tree, and runs `then` once it is durable.
    pub(super) fn erase(&mut self, key: &StoredKey, then: AfterDurable) {
        let seq = self.log.append(key.as_bytes().len(), then);
        self.versions.appended(key, None);
        self.overlay.appended(key.clone(), None, seq);
        self.emit(Effect::Erase { seq, key: key.clone() });
    }

    /// Merges a written record into the stored one, and notifies `then` once the result is durable.
    pub(super) fn merge(&mut self, key: &StoredKey, record: Record, then: Merged) {
        self.change(key, Change::Write(record), then);
    }

    /// Changes a key's record, and notifies `then` once the result is durable.
    pub(super) fn change(&mut self, key: &StoredKey, change: Change, then: Merged) {
        if let Some(base) = self.replaced_by(key, &change) {
            return self.apply((Some(base), None), &key.detached(), change, then);
        }
        // A merge that originates locally is background work: a repair, or a hint for a departed
        // node.
        let is_asked_for =
            matches!(then, Merged::Reply(requester) if requester.shard.node != self.me.node);
        let waiter = || Waiter::Merge { change: change.clone(), then };
        if let Some(newest) = self.newest_or_wait(key, waiter, !is_asked_for) {
            self.apply(newest, &key.detached(), change, then);
        }
    }

    /// Applies a change to a known base. The key is retained, so it must be detached.
    pub(super) fn apply(
        &mut self,
        (newest, durable_at): Newest,
        key: &StoredKey,
        change: Change,
        then: Merged,
    ) {
        if let (Merged::Reply(requester), Some(record)) = (then, change.record())
            && (record.is_causal() || record.is_strong())
            && key.keyspace() != HINTS_KEYSPACE
            && let Some(why) = self.shortage_for_merge(newest.as_ref(), record)
        {
            return self.reject_request(requester, FailureKind::Rejected, why);
        }
        let is_accept = matches!(change, Change::Accept(_));
        if let (Merged::Reply(requester), Change::Accept(record)) = (then, &change)
            && !self.accepts(requester, key.partition(), record, newest.as_ref())
        {
            return;
        }
        let mut rules = self.rules_for(key);
        if let Change::Write(record) = &change {
            let is_settled = record.time().millis() <= rules.marks.floor;
            if self.gc.omits(GcMutant::NotClosed) {
                rules.marks.closed = rules.marks.floor;
            } else if self.gc.omits(GcMutant::LateCopies) && is_settled {
                rules = super::gc::rules::Rules::default();
            }
        }
        if is_accept && self.strong.omits(StrongMutant::LateCopies) {
            rules.strong_floor = Ballot::ZERO;
        }
        let (is_purge, is_mirror) =
            (matches!(change, Change::Purge), matches!(change, Change::Mirror(_)));
        let (merged, pruned) = match rules.apply(newest.as_ref(), change) {
            Ok(applied) => applied,
            Err(rejection) => return self.reject_closed(key, rejection, then),
        };
        self.report_pruned(key, pruned);
        if let Some(kept) = merged.as_ref().filter(|it| is_purge && it.is_strong()) {
            self.postpone_purge(key, kept, then);
        }
        let then = then.when_durable(merged.as_ref());
        if merged == newest {
            return match durable_at {
                // The proposal may have raised the promise.
                _ if is_accept => self.when_all_is_durable(then),
                Some(seq) => self.log.wait(seq, then),
                None => self.then(Next::Due(then)),
            };
        }
        if is_purge {
            let size = |it: &Option<Record>| {
                it.as_ref().map_or(0, |it| key.as_bytes().len() + it.as_bytes().len())
            };
            self.gc.count_purged(size(&newest).saturating_sub(size(&merged)));
        }
        let mut before = self.before(key, newest.as_ref());
        let Some(merged) = merged else { return self.remove(key, before, then) };
        if is_mirror && newest.is_some_and(|newest| !merged.covers(&newest)) {
            // Only an erasure may take a key back to an older version.
            self.remove(key, before, AfterDurable::Nothing);
            before = self.before(key, None);
        }
        self.append(key, before, &merged.detached(), then);
    }

    /// Rejects a write that would add a closed version. Repair supplies it, if it is to exist.
    fn reject_closed(&mut self, key: &StoredKey, rejection: Rejection, then: Merged) {
        match (then, rejection) {
            // This kind of failure makes the sender drop its hint.
            (Merged::Reply(requester), Rejection::TooOld) => {
                self.reject_request(requester, FailureKind::Invalid, TOO_OLD);
            }
            (Merged::Reply(requester), Rejection::MissingSibling) => {
                let why = "is missing an older sibling of that key, which it is fetching; retry";
                self.reject_request(requester, FailureKind::Rejected, why);
                let from = requester.shard.node;
                if from != self.me.node
                    && self.view.replicas(key.partition()).any(|it| it.id == from)
                {
                    self.then(Next::Repair(Outcome::Wanted(from, key.partition())));
                }
            }
            (Merged::Notify(op), _) => self.then(Next::NotStored(op)),
            (Merged::NoReply, _) => {}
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
            Base::Unknown(key) => {
                self.then(Next::Load(BaseLoad { key, in_background, reads_marks: false }));
            }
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
