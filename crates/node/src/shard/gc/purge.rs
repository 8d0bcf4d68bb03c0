//! One step of the purge: takes due keys from the indexes or from a scan, and removes their
//! garbage. Each key is read again like any other write's, because it may have been written
//! meanwhile.

use core::time::Duration;

use kvorum_merkle::Tree;
use kvorum_ring::PartitionId;

use super::index::Due;
use super::rules::{Change, Rules};
use crate::gc::millis;
use crate::shard::common::Next;
use crate::shard::coordinator::scan::PAGE_BYTES;
use crate::shard::in_flight::{ChildResult, InFlight};
use crate::shard::store::overlay::Merged;
use crate::shard::strong::Parent;
use crate::shard::{Common, Effect, Page, StoreError};
use crate::{KeyRange, KeyspaceId, Op, Record, StoredKey};

/// Maximum number of keys in one step. They share a sync of the log.
const MAX_KEYS: usize = 1024;
/// Maximum number of expired strong keys that are deleted at the same time, and the timeout of
/// each.
const MAX_EXPIRING: usize = 64;
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(5);
/// An expired strong value that is not read is deleted after this long, or after the grace period
/// if that is shorter.
const MAX_EXPIRY_DELAY: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(in crate::shard) struct Purge {
    op: Op,
    keys: Vec<StoredKey>,
    /// The scan that finds the keys, if they were not listed.
    scan: Option<Scan>,
    /// Number of keys whose change is not durable yet; `None` until they are known.
    waiting: Option<usize>,
    /// The expired strong keys that remain to be deleted through their leader.
    expired: Vec<StoredKey>,
    /// Number of those deletes in progress.
    expiring: usize,
    result: Purged,
}

/// The position of a scan through one keyspace of a partition.
#[derive(Debug)]
pub(super) struct Scan {
    keyspace: KeyspaceId,
    partition: PartitionId,
    after: Option<StoredKey>,
}

/// The result of a step.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::shard) struct Purged {
    /// Number of entries that were scanned.
    pub(super) scanned: u64,
    /// Number of keys that were due.
    pub(super) found: u64,
    pub(super) has_failed: bool,
}

impl Purge {
    /// The next step. Listed keys come first, because they are cheaper.
    pub(super) fn next(common: &mut Common, may_scan: bool) -> Option<Self> {
        let due = common.gc.iter().filter(|(partition, state)| {
            state.is_complete && state.index.has_due(common.due(*partition))
        });
        let due: Vec<PartitionId> = due.map(|(partition, _)| partition).collect();
        let mut keys = Vec::new();
        for partition in &due {
            let due = common.due(*partition);
            let Some(state) = common.gc.get_mut(*partition) else { continue };
            keys.extend(
                core::iter::from_fn(|| state.index.pop_due(due)).take(MAX_KEYS - keys.len()),
            );
        }
        let scan = match keys.is_empty() {
            false => None,
            true if may_scan => Some(common.gc.scan.take().or_else(|| next_scan(common, &due))?),
            true => return None,
        };
        Some(Self {
            op: Op::UNNAMED,
            keys,
            scan,
            waiting: None,
            expired: Vec::new(),
            expiring: 0,
            result: Purged::default(),
        })
    }

    fn read(&self, common: &mut Common) {
        let Some(Scan { keyspace, partition, after }) = &self.scan else { return };
        let after = after.as_ref().map(StoredKey::key);
        let range = KeyRange::of_partition(*keyspace, *partition, &[], after.as_deref());
        let (op, until) = (self.op, Duration::MAX);
        common.emit(Effect::Scan { op, range, limit_bytes: PAGE_BYTES, until });
    }

    fn purge_keys(&mut self, common: &mut Common) {
        self.result.found = self.keys.len() as u64;
        self.waiting = Some(self.keys.len());
        if self.keys.is_empty() || common.log.failure().is_some() {
            return self.end(common);
        }
        for key in &self.keys {
            common.change(key, Change::Purge, Merged::Notify(self.op));
        }
    }

    /// Deletes further expired strong keys, or ends the step.
    fn expire(&mut self, common: &mut Common) {
        let deadline = common.now.elapsed.saturating_add(EXPIRY_TIMEOUT);
        while self.expiring < MAX_EXPIRING
            && let Some(key) = self.expired.pop()
        {
            self.expiring += 1;
            common.settle(Parent::Purge(self.op), &key, deadline);
        }
        if self.expiring == 0 {
            self.end(common);
        }
    }

    fn end(&mut self, common: &mut Common) {
        let place = |key: &StoredKey| (key.keyspace(), key.partition());
        let scanned = self.scan.as_ref().map(|scan| (scan.keyspace, scan.partition));
        let mut places: Vec<_> = self.keys.iter().map(place).chain(scanned).collect();
        places.dedup();
        let finished = scanned.filter(|_| common.gc.scan.is_none());
        if let Some(state) = finished.and_then(|(_, partition)| common.gc.get_mut(partition)) {
            state.is_scanning = false;
        }
        for (keyspace, partition) in places {
            match common.gc.get_mut(partition) {
                Some(state) if self.result.has_failed => state.index.request_scan(keyspace),
                _ if common.log.failure().is_some() => {}
                _ => common.note_if_clean(partition, self.result.scanned > 0),
            }
        }
        common.then(Next::Purged(self.result));
        common.end();
    }
}

impl Common {
    fn due(&self, partition: PartitionId) -> Due {
        let Rules { marks, grace, .. } = self.rules(partition);
        let delay = grace.clamp(super::TICK, MAX_EXPIRY_DELAY);
        // A fast clock could delete nothing, and would postpone the values far into the future.
        let may_expire = self.view.catalog.has_strong() && self.is_clock_confirmed(partition);
        let now_ms = if may_expire { self.unix_ms() } else { 0 };
        Due { floor_ms: marks.floor, expired_ms: now_ms.saturating_sub(millis(delay)) }
    }

    /// Handles a strong record that a purge has kept. If it is due, it waits for its leader: a
    /// value to be deleted, and a tombstone for a checkpoint. It is tried again later.
    pub(in crate::shard) fn postpone_purge(
        &mut self,
        key: &StoredKey,
        kept: &Record,
        purge: Merged,
    ) {
        let (partition, limit_bytes) = (key.partition(), self.gc.index_bytes);
        let due = self.due(partition);
        let later = Due { floor_ms: due.floor_ms + 1, expired_ms: self.unix_ms() };
        let garbage = self.garbage_in(Some(kept));
        let (Some(garbage), Some(state)) = (garbage, self.gc.get_mut(partition)) else { return };
        if !garbage.is_due(due) {
            // The clock may have stepped back since the key left the index.
            return state.index.list(key, garbage, limit_bytes);
        }
        state.index.list(key, garbage.postponed_to(later), limit_bytes);
        if kept.has_tombstone() || !self.would_lead(partition) {
            // This also brings about an election, if each replica takes another for the leader.
            self.request_strong_checkpoint(partition);
        } else if let Merged::Notify(op) = purge {
            self.then(Next::Notify(op, ChildResult::Expired(key.clone())));
        }
    }
}

/// Starts scanning the partition whose unlisted garbage has waited longest.
fn next_scan(common: &mut Common, due: &[PartitionId]) -> Option<Scan> {
    let mut due = due.to_vec();
    due.sort_by_cached_key(|it| common.gc.get(*it).and_then(|state| state.index.earliest_ms()));
    due.into_iter().find_map(|partition| {
        // Appends that are not in a tree yet were indexed on their way.
        let is_shared = common.view.replicas(partition).count() > 1;
        let is_empty = |keyspace: &KeyspaceId| {
            is_shared && common.trees.tree((*keyspace, partition)).is_some_and(Tree::is_empty)
        };
        let candidates = common.view.catalog.storage_ids().filter(|it| !is_empty(it));
        let due = common.due(partition);
        let state = common.gc.get_mut(partition)?;
        let keyspace = state.index.start_scan(due, candidates)?;
        state.is_scanning = true;
        Some(Scan { keyspace, partition, after: None })
    })
}

impl InFlight for Purge {
    /// A scan waits for the log first. It would miss earlier appends, and the index has just
    /// forgotten them.
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        match &self.scan {
            None => self.purge_keys(common),
            Some(scan) if scan.after.is_some() || common.all_is_durable(op) => self.read(common),
            Some(_) => {}
        }
    }

    fn on_scanned(&mut self, common: &mut Common, page: Result<Page, StoreError>) {
        let (Ok(Page { rows, more }), Some(scan)) = (page, &self.scan) else {
            self.result.has_failed = true;
            return self.end(common);
        };
        let Scan { keyspace, partition, .. } = *scan;
        let is_wanted =
            common.view.catalog.by_storage_id(keyspace).is_some() && common.holds(partition);
        let mut last = rows.last().filter(|_| more && is_wanted).map(|(key, _)| key.clone());
        let due = common.due(partition);
        let limit_bytes = common.gc.index_bytes;
        for (key, record) in rows.into_iter().filter(|_| is_wanted) {
            self.result.scanned += 1;
            let garbage = common.garbage_in(Some(&record));
            let (Some(garbage), Some(state)) = (garbage, common.gc.get_mut(partition)) else {
                continue;
            };
            if !garbage.is_due(due) {
                state.index.add(&key, garbage, limit_bytes);
                continue;
            }
            state.index.count(keyspace, garbage);
            self.keys.push(key);
            if self.keys.len() == MAX_KEYS {
                last = self.keys.last().cloned();
                break;
            }
        }
        common.gc.scan = last.map(|after| Scan { keyspace, partition, after: Some(after) });
        self.purge_keys(common);
    }

    fn on_stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        self.result.has_failed |= result.is_err();
        match &mut self.waiting {
            None if result.is_ok() => self.read(common),
            None => self.end(common),
            Some(1) => self.expire(common),
            Some(waiting) => *waiting -= 1,
        }
    }

    fn on_child_result(&mut self, common: &mut Common, result: ChildResult) {
        match result {
            ChildResult::Expired(key) => self.expired.push(key),
            ChildResult::Settled(_, result) => {
                self.expiring -= 1;
                if result.is_err() {
                    self.expired.clear(); // They are listed for a later attempt.
                    self.result.found = 0; // The scan was in vain, so it is not free.
                }
                self.expire(common);
            }
            _ => {}
        }
    }
}
