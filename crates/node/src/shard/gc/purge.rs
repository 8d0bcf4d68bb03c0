//! One step of the purge: takes due keys from the indexes or from a scan, and removes their
//! garbage. Each key is read again like any other write's, because it may have been written
//! meanwhile.

use core::time::Duration;

use bytes::Bytes;
use kvorum_background::SLOT_BYTES;
use kvorum_cluster::{StoreError, millis};
use kvorum_merkle::Tree;
use kvorum_record::{KeyRange, KeyspaceId, Record, StoredKey};
use kvorum_ring::PartitionId;

use super::{Env, Expired, Purging};
use crate::shard::context::background::SLOT_ROWS;
use crate::shard::context::{Context, Local};
use crate::shard::io::PAGE_BYTES;
use crate::shard::leader::Leader;
use crate::shard::leader::election::would_lead;
use crate::shard::leader::partitions::request_strong_checkpoint;
use crate::shard::operation::{InFlight, LayerEnv};
use crate::shard::replica::clocks::is_clock_confirmed;
use crate::shard::store::Store;
use crate::shard::store::index::{Due, Index};
use crate::shard::store::overlay::Merged;
use crate::shard::store::rules::{Change, Rules};
use crate::{Op, RequestError, ScanPage, ScanSince, Situation};

/// The most slots of one step, for 1,024 keys. They share a sync of the log.
pub(super) const MAX_SLOTS: u32 = 1024 / SLOT_ROWS;
/// Maximum number of expired strong keys that are deleted at the same time, and the timeout of
/// each.
const MAX_EXPIRING: usize = 64;
const EXPIRY_TIMEOUT: Duration = Duration::from_secs(5);
/// An expired strong value that is not read is deleted after this long, or after the grace period
/// if that is shorter.
const MAX_EXPIRY_DELAY: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct Purge {
    op: Op,
    slots: u32,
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
#[derive(Clone, Debug)]
pub(super) struct Scan {
    since: u64,
    keyspace: KeyspaceId,
    partition: PartitionId,
    after: Option<StoredKey>,
}

/// The result of a step.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Purged {
    /// Number of entries that were scanned.
    scanned: u64,
    /// The bytes that the scan has read.
    pub(super) scanned_bytes: u64,
    pub(super) has_failed: bool,
}

impl Purge {
    /// The next step. Listed keys come first, because they are cheaper.
    pub(super) fn next(env: &mut Env<'_>, may_scan: bool, slots: u32) -> Option<Self> {
        let mut due = Vec::new();
        let complete = env.store.partitions().iter().filter(|(_, state)| state.is_complete());
        for (partition, state) in complete {
            let limits = due_in(env.cx, env.store, partition);
            if state.index().has_due(limits) {
                due.push(partition);
            } else if limits.expired_ms == 0
                && state.index().has_due(Due { expired_ms: env.cx.unix_ms(), ..limits })
            {
                env.cx.situations.insert(Situation::ExpiryByUnconfirmedClock);
            }
        }
        let mut keys = Vec::new();
        let max_keys = (slots * SLOT_ROWS) as usize;
        for partition in &due {
            let due = due_in(env.cx, env.store, *partition);
            let Some((index, _)) = env.store.index_mut(*partition) else { continue };
            keys.extend(core::iter::from_fn(|| index.pop_due(due)).take(max_keys - keys.len()));
        }
        let scan = if !keys.is_empty() {
            None
        } else if may_scan {
            Some(env.state.scan.take().or_else(|| next_scan(env, &due))?)
        } else {
            return None;
        };
        env.state.taken = (keys.clone(), scan.clone());
        Some(Self {
            op: Op::UNNAMED,
            slots,
            keys,
            scan,
            waiting: None,
            expired: Vec::new(),
            expiring: 0,
            result: Purged::default(),
        })
    }

    fn read(&self, cx: &mut Context) {
        let Some(Scan { since, keyspace, partition, after }) = &self.scan else { return };
        let after = after.as_ref().map(StoredKey::key);
        let range = KeyRange::of_partition(*keyspace, *partition, &[], after.as_deref());
        let limit_bytes = PAGE_BYTES.min(self.slots * SLOT_BYTES);
        cx.emit(ScanSince::new(range, *since, limit_bytes).effect(self.op, Duration::MAX));
    }

    fn purge_keys(&mut self, env: &mut Env<'_>) {
        self.waiting = Some(self.keys.len());
        if self.keys.is_empty() || env.store.log().failure().is_some() {
            return self.end(env);
        }
        for key in &self.keys {
            env.store.change(env.cx, key, Change::Purge, Merged::Notify(self.op));
        }
    }

    /// Deletes further expired strong keys, or ends the step.
    fn expire(&mut self, env: &mut Env<'_>) {
        let deadline = env.cx.now().elapsed.saturating_add(EXPIRY_TIMEOUT);
        while self.expiring < MAX_EXPIRING
            && let Some(key) = self.expired.pop()
        {
            self.expiring += 1;
            env.cx.send_local(Local::Settle {
                parent: self.op,
                key,
                deadline,
                is_background: true,
            });
        }
        if self.expiring == 0 {
            self.end(env);
        }
    }

    fn end(&mut self, env: &mut Env<'_>) {
        let place = |key: &StoredKey| (key.keyspace(), key.partition());
        let scanned = self.scan.as_ref().map(|scan| (scan.keyspace, scan.partition));
        let mut places: Vec<_> = self.keys.iter().map(place).chain(scanned).collect();
        places.dedup();
        if let Some((_, partition)) = scanned.filter(|_| env.state.scan.is_none()) {
            env.store.set_scanning(partition, false);
        }
        for (keyspace, partition) in places {
            if self.result.has_failed
                && let Some((index, _)) = env.store.index_mut(partition)
            {
                index.request_scan(keyspace);
            } else if env.store.log().failure().is_none() {
                env.store.note_if_clean(env.cx, partition, self.result.scanned > 0);
            }
        }
        env.state.taken = Default::default();
        env.raise(self.result);
        env.cx.end();
    }
}

/// Adds the work in progress to a copy of a partition's index, which is about to be saved.
pub(crate) fn put_back(state: &Purging, partition: PartitionId, index: &mut Index) {
    let (keys, scan) = &state.taken;
    for key in keys.iter().filter(|key| key.partition() == partition) {
        index.put_back(key);
    }
    for scan in scan.iter().chain(&state.scan).filter(|scan| scan.partition == partition) {
        index.request_scan(scan.keyspace);
    }
}

fn due_in(cx: &Context, store: &Store, partition: PartitionId) -> Due {
    let Rules { marks, grace, .. } = store.rules(cx, partition);
    let delay = grace.clamp(super::TICK, MAX_EXPIRY_DELAY);
    // A fast clock could delete nothing, and would postpone the values far into the future.
    let may_expire = cx.view().catalog.has_strong() && is_clock_confirmed(cx, store, partition);
    let now_ms = if may_expire { cx.unix_ms() } else { 0 };
    Due { floor_ms: marks.floor, expired_ms: now_ms.saturating_sub(millis(delay)) }
}

/// Handles a strong record that a purge has kept. If it is due, it waits for its leader: a value to
/// be deleted, and a tombstone for a checkpoint. It is tried again later.
pub(crate) fn postpone_purge(
    env: &mut LayerEnv<'_, Leader>,
    key: StoredKey,
    kept: &Record,
) -> Option<Expired> {
    let partition = key.partition();
    let due = due_in(env.cx, env.store, partition);
    let garbage = env.store.garbage_in(env.cx, Some(kept))?;
    let (index, limit_bytes) = env.store.index_mut(partition)?;
    if !garbage.is_due(due) {
        // The clock may have stepped back since the key left the index.
        if !kept.has_tombstone() && due.expired_ms > 0 {
            env.cx.situations.insert(Situation::PurgeNoLongerDue);
        }
        index.list(&key, garbage, limit_bytes);
        return None;
    }
    let later = Due { floor_ms: due.floor_ms + 1, expired_ms: env.cx.unix_ms() };
    index.list(&key, garbage.postponed_to(later), limit_bytes);
    if kept.has_tombstone() || !would_lead(env, partition) {
        // This also brings about an election, if each replica takes another for the leader.
        request_strong_checkpoint(env, partition);
        if !kept.has_tombstone() {
            env.cx.situations.insert(Situation::ExpiryWithoutLeading);
        }
        return None;
    }
    Some(Expired(key))
}

/// Starts scanning the partition whose unlisted garbage has waited longest.
fn next_scan(env: &mut Env<'_>, due: &[PartitionId]) -> Option<Scan> {
    let mut due = due.to_vec();
    // Verification is about to read these anyway.
    due.retain(|partition| !env.store.trees().deferred().contains(partition));
    due.sort_by_cached_key(|partition| {
        env.store.partitions().get(*partition).and_then(|state| state.index().earliest_ms())
    });
    due.into_iter().find_map(|partition| {
        // Appends that are not in a tree yet were indexed on their way.
        let is_shared = env.cx.view().replicas(partition).count() > 1;
        let is_empty = |keyspace: &KeyspaceId| {
            is_shared && env.store.trees().tree((*keyspace, partition)).is_some_and(Tree::is_empty)
        };
        let candidates: Vec<_> =
            env.cx.view().catalog.storage_ids().filter(|id| !is_empty(id)).collect();
        let due = due_in(env.cx, env.store, partition);
        let (index, _) = env.store.index_mut(partition)?;
        let keyspace = index.start_scan(due, candidates.into_iter())?;
        let since = index.clean_up_to;
        env.store.set_scanning(partition, true);
        Some(Scan { since, keyspace, partition, after: None })
    })
}

impl InFlight<Purging> for Purge {
    /// A scan waits for the log first. It would miss earlier appends, and the index has just
    /// forgotten them.
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        match &self.scan {
            None => self.purge_keys(env),
            Some(scan) if scan.after.is_some() || env.store.all_is_durable(op) => self.read(env.cx),
            Some(_) => {}
        }
    }

    fn on_page(&mut self, env: &mut Env<'_>, page: Result<ScanPage, StoreError>) {
        let (Ok(ScanPage { rows, resume_after, examined_bytes }), Some(scan)) = (page, &self.scan)
        else {
            self.result.has_failed = true;
            return self.end(env);
        };
        let Scan { since, keyspace, partition, .. } = *scan;
        self.result.scanned_bytes = examined_bytes;
        let is_wanted =
            env.cx.view().catalog.by_storage_id(keyspace).is_some() && env.cx.holds(partition);
        let mut last = resume_after.filter(|_| is_wanted);
        let due = due_in(env.cx, env.store, partition);

        for (key, record) in rows.into_iter().filter(|_| is_wanted) {
            self.result.scanned += 1;
            let Some(garbage) = env.store.garbage_in(env.cx, Some(&record)) else { continue };
            let Some((index, limit_bytes)) = env.store.index_mut(partition) else { continue };
            if !garbage.is_due(due) {
                index.add(&key, garbage, limit_bytes);
                continue;
            }
            index.count(keyspace, garbage);
            self.keys.push(key);
            if self.keys.len() == (self.slots * SLOT_ROWS) as usize {
                last = self.keys.last().cloned();
                break;
            }
        }
        env.state.scan = last.map(|after| Scan { since, keyspace, partition, after: Some(after) });
        self.purge_keys(env);
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        self.result.has_failed |= result.is_err();
        match &mut self.waiting {
            None if result.is_ok() => self.read(env.cx),
            None => self.end(env),
            Some(1) => self.expire(env),
            Some(waiting) => *waiting -= 1,
        }
    }

    fn on_child_result(&mut self, _: &mut Env<'_>, Expired(key): Expired) {
        self.expired.push(key);
    }

    fn on_settled(
        &mut self,
        env: &mut Env<'_>,
        _: Bytes,
        found: Result<Option<Record>, RequestError>,
    ) {
        self.expiring -= 1;
        if found.is_err() {
            self.expired.clear(); // They are listed for a later attempt.
        }
        self.expire(env);
    }
}
