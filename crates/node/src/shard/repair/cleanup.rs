//! Cleanup: removes the partitions that this node no longer replicates. It waits until the cluster
//! has agreed on the new replicas and they are all up and fully synced, because after recovery from
//! an older cluster state this node may have the last copy.
//!
//! It uses one range delete per keyspace if the I/O layer supports them .
//! Otherwise it erases page by page; if the node becomes a replica again, new writes are appended
//! after the erasures.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_ring::PartitionId;

use super::{Env, Outcome, Pace, Turn};
use crate::shard::context::Context;
use crate::shard::operation::InFlight;
use crate::shard::store::histories::stamps;
use crate::shard::store::log::AfterDurable;
use crate::{
    KeyRange, KeyspaceId, Op, Page, Replica, RowVersion, ShardEffect, StoreError, row_weight,
};

/// How long a replica set must be unchanged before cleanup. By then it is known which replicas may
/// be missing data.
const SETTLED: Duration = Duration::from_secs(5);
/// Delay before retrying keys that were in use.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The cleanup that remains to be done.
#[derive(Debug, Default)]
pub(super) struct Cleanup {
    /// The partitions replicated here. `None` before the first layout, when any partition may have
    /// data left by an earlier process.
    held: Option<BTreeSet<PartitionId>>,
    /// Partitions that may have leftover data, with their replica set version and the time it was
    /// first seen.
    partitions: BTreeMap<PartitionId, (RowVersion, Duration)>,
    round: Option<Round>,
}

/// One pass over the store in key order. It skips empty ranges, because there may be many
/// keyspaces.
#[derive(Debug)]
struct Round {
    /// The partitions that this pass erases.
    partitions: BTreeSet<PartitionId>,
    /// The remaining keyspaces. The last one is being scanned.
    keyspaces: Vec<KeyspaceId>,
    /// The resume position in the current keyspace.
    next: Cursor,
    /// Whether a key was skipped because it was in use.
    is_left: bool,
}

/// A partition and the last key scanned in it. Each page resumes after the previous one, because
/// the engine would otherwise have to skip all erased keys again.
type Cursor = (PartitionId, Option<Vec<u8>>);

const START: Cursor = (PartitionId(0), None);

/// The result of a cleanup step.
#[derive(Debug)]
pub(crate) struct Cleared {
    /// Number of bytes erased.
    pub(super) bytes: u64,
    /// The resume position; `None` if the keyspace is finished.
    next: Option<Cursor>,
    is_left: bool,
}

impl Cleanup {
    /// Updates the partitions to erase for the current view.
    pub(super) fn adopt(&mut self, cx: &Context) {
        let me = cx.me().node;
        // A removed node keeps its data while the others rebuild its replicas from each other.
        let layout = cx.view().layout.as_ref();
        let Some(layout) = layout.filter(|layout| !layout.is_removed(me)) else { return };
        let mine = || layout.partitions().iter().filter(|partition| cx.owns(*partition));
        let held: BTreeSet<PartitionId> = mine().filter(|id| cx.holds(*id)).collect();
        let before = self.held.as_ref();
        let was_held = |it: &PartitionId| before.is_none_or(|before| before.contains(it));
        let now = cx.now().elapsed;
        let row = |id: PartitionId| cx.view().row_version(id);
        let left = mine().filter(|it| !held.contains(it) && was_held(it));
        self.partitions.extend(left.map(|it| (it, (row(it), now))));
        // A node that was removed as lost may hold the last copy of some writes.
        let stays =
            |partition: &PartitionId| held.contains(partition) || layout.must_keep(me, *partition);
        self.partitions.retain(|partition, _| !stays(partition));
        for (partition, it) in &mut self.partitions {
            if it.0 != row(*partition) {
                *it = (row(*partition), now);
            }
        }
        if let Some(round) = &mut self.round {
            round.partitions.retain(|id| !stays(id) && others_have(cx, *id));
        }
        self.held = Some(held);
    }

    /// Starts the next step.
    pub(super) fn advance(&mut self, env: &mut Env<'_>) -> Turn {
        let is_new = self.round.is_none();
        if is_new {
            // A foreign copy of a journal is set aside first.
            for (partition, _) in env.store.histories.foreign() {
                if let Some((_, since)) = self.partitions.get_mut(&partition) {
                    *since = env.cx.now().elapsed;
                }
            }
            let settled_at = |(partition, (_, since)): (&PartitionId, &(_, Duration))| {
                others_have(env.cx, *partition).then(|| (*partition, since.saturating_add(SETTLED)))
            };
            let settled: Vec<_> = self.partitions.iter().filter_map(settled_at).collect();
            let now = env.cx.now().elapsed;
            let partitions: BTreeSet<PartitionId> =
                settled.iter().filter(|(_, at)| *at <= now).map(|(it, _)| *it).collect();
            if partitions.is_empty() || env.cx.view().fitness().bar.is_some() {
                let next = settled.iter().map(|(_, at)| *at).filter(|at| *at > now).min();
                return Turn::Wait(next.unwrap_or(Duration::MAX));
            }
            let keyspaces = env.cx.view().catalog.storage_ids();
            let keyspaces = keyspaces.collect();
            self.round = Some(Round { partitions, keyspaces, next: START, is_left: false });
        }
        while let Some(round) = &mut self.round
            && let Some(keyspace) = round.keyspaces.last().copied()
        {
            let (from, after) = &mut round.next;
            if let Some(partition) = round.partitions.range(*from..).next().copied() {
                let after = after.take().filter(|_| partition == *from);
                let step = if after.is_none() { Step::Searching } else { Step::Erasing };
                let count = if env.cx.options().range_deletes { usize::MAX } else { 1 };
                let rows = round.partitions.range(partition..).take(count);
                let rows = rows.map(|id| (*id, env.cx.view().row_version(*id))).collect();
                let (op, cursor) = (Op::UNNAMED, (partition, after));
                let clear = Clear { op, keyspace, cursor, rows, is_first: is_new, step };
                env.spawn(clear);
                return Turn::Started;
            }
            (_, round.next) = (round.keyspaces.pop(), START);
        }
        let Some(round) = self.round.take() else { return Turn::Wait(Duration::MAX) };
        if !round.is_left {
            self.partitions.retain(|partition, _| !round.partitions.contains(partition));
            stamps::forget(env.cx, env.store, |_, name| round.partitions.contains(&name.0));
        }
        Turn::Wait(env.cx.now().elapsed.saturating_add(POLL_INTERVAL))
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, cleared: Cleared) {
        let Some(round) = &mut self.round else { return };
        round.is_left |= cleared.is_left;
        round.next = cleared.next.unwrap_or_else(|| {
            round.keyspaces.pop();
            START
        });
    }
}

/// Whether all replicas of a partition are up and fully synced, and none is joining or leaving.
fn others_have(cx: &Context, partition: PartitionId) -> bool {
    let has_it = |it: Replica| it.up && !(it.silent || it.joins || it.leaves || it.removed);
    cx.view().replicas(partition).all(has_it)
}

/// Removes the next page of leftover data, or all of it in one keyspace.
#[derive(Debug)]
pub(crate) struct Clear {
    op: Op,
    keyspace: KeyspaceId,
    cursor: Cursor,
    /// The partitions that the step may remove, from the cursor's on, with their replica set
    /// versions when it started.
    rows: Vec<(PartitionId, RowVersion)>,
    /// Whether to wait for the WAL first, because the scan would miss appends that are not yet
    /// durable.
    is_first: bool,
    step: Step,
}

/// The result that a [`Clear`] is waiting for.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Step {
    /// The next non-empty partition.
    Searching,
    /// A page to erase.
    Erasing,
}

impl Clear {
    fn read(&self, env: &mut Env<'_>) {
        let (partition, after) = &self.cursor;
        let (range, limit_bytes) = match self.step == Step::Searching {
            true => (KeyRange::from_partition(self.keyspace, *partition), 1),
            false => {
                let after = after.as_deref();
                let range = KeyRange::of_partition(self.keyspace, *partition, &[], after);
                (range, env.state.page_bytes())
            }
        };
        env.cx.emit(ShardEffect::Scan { op: self.op, range, limit_bytes, until: Duration::MAX });
    }

    /// Whether the data can still be removed. This node may have become a replica since the step
    /// started, and even stopped being one again.
    fn may_remove(&self, env: &Env<'_>) -> bool {
        let is_left_over = |&(partition, row): &(PartitionId, RowVersion)| {
            env.cx.view().row_version(partition) == row
                && !env.cx.holds(partition)
                && others_have(env.cx, partition)
        };
        env.store.log().failure().is_none() && self.rows.iter().all(is_left_over)
    }

    fn drop_partitions(&mut self, env: &mut Env<'_>) {
        if !self.may_remove(env) {
            return self.end(env, None);
        }

        let partitions = self.rows.iter().map(|(partition, _)| *partition).collect();
        env.store.delete_ranges(env.cx, self.op, self.keyspace, partitions);
    }

    fn end(&self, env: &mut Env<'_>, cleared: Option<Cleared>) {
        env.raise(Outcome::Cleared(cleared));
        env.cx.end();
    }
}

impl InFlight<Pace> for Clear {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        if !self.is_first || env.store.all_is_durable(op) {
            self.read(env);
        }
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        match result {
            Ok(()) => self.read(env),
            Err(_) => self.end(env, None),
        }
    }

    fn on_ranges_deleted(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        env.store.range_deletes().finish();
        self.end(env, result.ok().map(|()| Cleared { bytes: 0, next: None, is_left: false }));
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        let Ok(Page { rows, more }) = page else { return self.end(env, None) };
        let partition = self.cursor.0;
        if self.step == Step::Searching {
            let found = rows.first().map(|(key, _)| key.partition());
            if found == Some(partition) {
                if env.cx.options().range_deletes {
                    return self.drop_partitions(env);
                }
                self.step = Step::Erasing;
                return self.read(env);
            }
            let next = found.map(|found| (found, None));
            return self.end(env, Some(Cleared { bytes: 0, next, is_left: false }));
        }
        if !self.may_remove(env) {
            return self.end(env, None);
        }
        let next = match rows.last().filter(|_| more) {
            Some((key, _)) => Some((partition, Some(key.key().to_vec()))),
            None => partition.0.checked_add(1).map(|next| (PartitionId(next), None)),
        };
        let (mut bytes, mut is_left) = (0, false);
        for (key, record) in rows {
            bytes += row_weight(&key, &record) as u64;
            if env.store.overlay().can_erase(&key) {
                env.store.erase(env.cx, &key.detached(), AfterDurable::Nothing);
            } else {
                is_left = true; // The key is in use.
            }
        }
        self.end(env, Some(Cleared { bytes, next, is_left }));
    }
}
