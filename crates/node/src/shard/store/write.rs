//! Changes to stored records. Each one updates the log, the overlay, the cached versions, the
//! gaps, the Merkle trees and the garbage index together.

use kvorum_cluster::{GcMutant, StoreError};
use kvorum_record::{HINTS_KEYSPACE, Record, StoredKey};
use kvorum_register::Ballot;
use kvorum_vclock::Timestamp;

use super::index::Garbage;
use super::log::AfterDurable;
use super::overlay::{Merged, Waiter};
use super::rules::{Change, Rejection, Rules};
use super::trees::Contribution;
use super::{Newest, Store, StoreEvent};
use crate::shard::context::Context;
use crate::strong::StrongMutant;
use crate::{FailureKind, Op, PlacementMutant, RepairMutant, ShardEffect, Situation};

/// The reason why a write from a closed period is rejected.
pub(crate) const TOO_OLD: &str = "the write is older than the garbage collection grace period \
    (--gc-grace); check the coordinator's clock";

/// A record's share in the structures that summarise the store, which its successor takes over.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Before {
    tree: Contribution,
    garbage: Option<Garbage>,
}

impl Store {
    /// Captures a stored record before it is replaced.
    pub(crate) fn before(&self, cx: &Context, key: &StoredKey, stored: Option<&Record>) -> Before {
        Before { tree: self.trees.contribution(key, stored), garbage: self.garbage_in(cx, stored) }
    }

    /// Appends a record that replaces the previous one, and runs `then` once it is durable.
    pub(crate) fn append(
        &mut self,
        cx: &mut Context,
        key: &StoredKey,
        before: Before,
        record: &Record,
        then: AfterDurable,
    ) {
        self.track_garbage(cx, key, before.garbage, Some(record));
        if record.is_strong() {
            self.cover_version(cx, key.partition(), record);
        }
        let seq = self.log.append(key.as_bytes().len() + record.as_bytes().len(), then);
        self.trees.appended(key, before.tree, Some(record), seq);
        if cx.config().openings.is_some() {
            self.changes.appended(key, seq);
        }
        self.versions.appended(key, Some(record));
        self.gaps.appended(cx, key, record, seq);
        self.overlay.appended(key.clone(), Some(record.clone()), seq);
        cx.emit(ShardEffect::Append { seq, key: key.clone(), record: record.clone() });
    }

    /// Appends the removal of a record from a partition that this node replicates.
    fn remove(&mut self, cx: &mut Context, key: &StoredKey, before: Before, then: AfterDurable) {
        self.track_garbage(cx, key, before.garbage, None);
        self.erase(cx, key, then);
        self.trees.appended(key, before.tree, None, self.log.appended());
    }

    /// Appends the removal of a key that is in no Merkle tree, and runs `then` once it is durable.
    pub(crate) fn erase(&mut self, cx: &mut Context, key: &StoredKey, then: AfterDurable) {
        let seq = self.log.append(key.as_bytes().len(), then);
        self.versions.appended(key, None);
        self.overlay.appended(key.clone(), None, seq);
        cx.emit(ShardEffect::Erase { seq, key: key.clone() });
    }

    /// Merges a written record into the stored one, and notifies `then` once the result is durable.
    pub(crate) fn merge(
        &mut self,
        cx: &mut Context,
        key: &StoredKey,
        record: Record,
        then: Merged,
    ) {
        self.change(cx, key, Change::Write(record), then);
    }

    /// Changes a key's record, and notifies `then` once the result is durable.
    pub(crate) fn change(
        &mut self,
        cx: &mut Context,
        key: &StoredKey,
        change: Change,
        then: Merged,
    ) {
        if let Some(base) = self.replaced_by(cx, key, &change) {
            return self.apply(cx, (Some(base), None), key, change, then);
        }
        // A merge that originates locally is background work: a repair, or a hint for a departed
        // node.
        let is_asked_for =
            matches!(then, Merged::Reply(requester) if requester.shard.node != cx.me().node);
        let waiter = || Waiter::Merge { change: change.clone(), then };
        if let Some(newest) = self.newest_or_wait(cx, key, waiter, !is_asked_for) {
            self.apply(cx, newest, key, change, then);
        }
    }

    /// A bound on the timestamp of a record that is being loaded, if its only waiter is a write
    /// that replaces any record up to there.
    pub(crate) fn overwritten_bound(&self, cx: &Context, key: &StoredKey) -> Option<Timestamp> {
        let bound = self.trees.bound(key)?;
        let wins = match self.overlay.waiters(key) {
            // Another key's wrong timestamp must not spread.
            [Waiter::Overwrite(_)] => bound.millis() <= cx.now().unix_ms,
            [Waiter::Merge { change: Change::Write(record), .. }] => {
                !record.is_strong()
                    && self.rules_for(cx, key).is_recent(record)
                    && record.time() > bound
            }
            _ => false,
        };
        (wins && self.log.failure().is_none() && !self.range_deletes.covers(key)).then_some(bound)
    }

    /// Accounts for a record that was replaced while `op` loaded it. Returns false if it was not.
    pub(crate) fn on_overwritten_loaded(
        &mut self,
        cx: &Context,
        op: Op,
        key: &StoredKey,
        found: &Result<Option<Record>, StoreError>,
    ) -> bool {
        let is_replaced = self.trees.finish_unread(op, key, found);
        if is_replaced
            && let Ok(record) = found
            && let Some(garbage) = self.garbage_in(cx, record.as_ref())
            && let Some((index, _)) = self.index_mut(key.partition())
        {
            // Its listing may be that of its successor too.
            index.uncount(key.keyspace(), garbage);
        }
        is_replaced
    }

    /// Applies a change to a known base.
    pub(crate) fn apply(
        &mut self,
        cx: &mut Context,
        (newest, durable_at): Newest,
        key: &StoredKey,
        change: Change,
        then: Merged,
    ) {
        if let (Merged::Reply(requester), Some(record)) = (then, change.record())
            && (record.is_causal() || record.is_strong())
            && key.keyspace() != HINTS_KEYSPACE
            && let Some(why) = self.space.shortage_for_merge(newest.as_ref(), record)
        {
            return cx.refuse(requester, why);
        }
        let is_accept = matches!(change, Change::Accept(_));
        if let Change::Accept(record) = &change
            && !self.accepts(cx, then, key.partition(), record, newest.as_ref())
        {
            return;
        }
        let mut rules = self.rules_for(cx, key);
        if let Change::Write(record) = &change {
            let is_settled = record.time().millis() <= rules.marks.floor;
            if cx.omits_gc(GcMutant::NotClosed) {
                rules.marks.closed = rules.marks.floor;
            } else if cx.omits_gc(GcMutant::LateCopies) && is_settled {
                rules = Rules::default();
            }
        }
        if is_accept && cx.omits(StrongMutant::LateCopies) {
            rules.strong_floor = Ballot::ZERO;
        }
        let is_pull = matches!(change, Change::Pull(_));
        if is_pull && cx.omits_repair(RepairMutant::MergeBelowFloor) {
            rules = Rules::default();
        }
        let is_purge = matches!(change, Change::Purge);
        let is_mirror = matches!(change, Change::Mirror(_));
        // A conversion's copies keep their versions, however old.
        let catalog = &cx.view().catalog;
        let is_copy = catalog.is_staged(key.keyspace()) && !catalog.is_strong(key.keyspace())
            || cx.omits_placement(PlacementMutant::LateCopies)
                && catalog.context_id(key.keyspace()).is_some();
        let waived = (is_copy && !is_purge).then(|| core::mem::take(&mut rules));
        // A batch's response lists only the writes that have lost.
        let is_batched =
            matches!(then, Merged::Reply(requester) if requester.op.in_batch().is_some());
        let written = change.record().filter(|_| is_batched).map(Record::dot);
        let (mut merged, pruned) = match rules.apply(newest.as_ref(), change) {
            Ok(applied) => applied,
            Err(rejection) => return self.reject_closed(cx, key, rejection, then),
        };
        if let Some(rules) = waived {
            // A repeated copy must not bring back a purged sibling.
            let purged = merged.as_ref().and_then(|record| rules.purged(record));
            if purged != merged {
                cx.situations.insert(Situation::CopyWithPurgedGarbage);
            }
            merged = purged;
        }
        cx.report_pruned(key, pruned);
        if is_purge
            && let (Merged::Notify(purge), Some(kept)) = (then, &merged)
            && kept.is_strong()
        {
            self.raise(cx, StoreEvent::NotPurged { purge, key: key.clone(), record: kept.clone() });
        }
        let then =
            then.when_durable(merged.as_ref().map(Record::dot).filter(|dot| Some(*dot) > written));
        if merged == newest && !(is_pull && cx.omits_repair(RepairMutant::AppendUnchanged)) {
            return match durable_at {
                // The proposal may have raised the promise.
                _ if is_accept => self.when_all_is_durable(cx, then),
                Some(seq) => self.log.wait(seq, then),
                None => self.raise(cx, StoreEvent::Due(then)),
            };
        }
        if is_purge {
            let size = |record: &Option<Record>| {
                record.as_ref().map_or(0, |record| key.as_bytes().len() + record.as_bytes().len())
            };
            self.totals.purged += 1;
            self.totals.purged_bytes += size(&newest).saturating_sub(size(&merged)) as u64;
        }
        let mut before = self.before(cx, key, newest.as_ref());
        let Some(merged) = merged else { return self.remove(cx, &key.detached(), before, then) };
        if is_mirror && newest.is_some_and(|newest| !merged.covers(&newest)) {
            // Only an erasure may take a key back to an older version.
            self.remove(cx, &key.detached(), before, AfterDurable::Nothing);
            before = self.before(cx, key, None);
        }
        if is_batched {
            // The batch as a whole has been detached from its receive buffer.
            return self.append(cx, key, before, &merged, then);
        }
        self.append(cx, &key.detached(), before, &merged.detached(), then);
    }

    /// Rejects a write that would add a closed version. Repair supplies it, if it is to exist.
    fn reject_closed(
        &mut self,
        cx: &mut Context,
        key: &StoredKey,
        rejection: Rejection,
        then: Merged,
    ) {
        match (then, rejection) {
            // This kind of failure makes the sender drop its hint.
            (Merged::Reply(requester), Rejection::TooOld) => {
                cx.reject_request(requester, FailureKind::Invalid, TOO_OLD);
            }
            (Merged::Reply(requester), Rejection::MissingSibling) => {
                let why = "is missing an older sibling of that key, which it is fetching; retry";
                cx.reject_request(requester, FailureKind::Rejected, why);
                let from = requester.shard.node;
                if from != cx.me().node
                    && cx.view().replicas(key.partition()).any(|replica| replica.id == from)
                {
                    self.raise(cx, StoreEvent::Differs(from, key.partition()));
                }
            }
            (Merged::Notify(op), _) => self.raise(cx, StoreEvent::NotStored(op)),
            (Merged::NoReply, _) => {}
        }
    }
}
