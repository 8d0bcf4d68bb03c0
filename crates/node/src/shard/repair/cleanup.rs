//! Cleanup: removes the partitions that this node no longer replicates. It waits until the cluster
//! has agreed on the new replicas and they are all up and fully synced, because after recovery from
//! an older cluster state this node may have the last copy.
//!
//! It uses one range delete per keyspace that has leftover data.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use kvorum_cluster::{Replica, StoreError};
use kvorum_record::{KeyRange, KeyspaceId, RowVersion};
use kvorum_ring::PartitionId;

use super::steps::{Permit, Shape, Subject, Turn, finish};
use super::{Env, Outcome, Steps};
use crate::shard::context::Context;
use crate::shard::operation::InFlight;
use crate::shard::store::histories::stamps;
use crate::{Op, Page, ShardEffect};

/// How long a replica set must be unchanged before cleanup. By then it is known which replicas may
/// be missing data.
const SETTLED: Duration = Duration::from_secs(5);
/// The pause after a round.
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
    /// The current keyspace has no leftover data below this partition.
    next: PartitionId,
}

const START: PartitionId = PartitionId(0);

/// The result of a cleanup step.
#[derive(Debug)]
pub(crate) struct Cleared {
    /// The resume position; `None` if the keyspace is finished.
    next: Option<PartitionId>,
}

impl Cleanup {
    /// Updates the partitions to erase for the current view.
    pub(super) fn adopt(&mut self, cx: &Context) {
        let me = cx.me().node;
        // A removed node keeps its data while the others rebuild its replicas from each other.
        let layout = cx.view().layout.as_ref();
        let Some(layout) = layout.filter(|layout| !layout.is_removed(me)) else { return };
        let mine = || layout.all_partitions().filter(|partition| cx.owns(*partition));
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

    /// The partitions that may have leftover data; `None` before the first layout.
    pub(super) fn leftovers(&self) -> Option<impl Iterator<Item = PartitionId>> {
        self.held.as_ref()?;
        Some(self.partitions.keys().copied())
    }

    /// Starts the next step.
    pub(super) fn advance(&mut self, env: &mut Env<'_>, permit: Permit) -> Turn {
        // A step on a partition that has moved away may still store records, which would be missed.
        if env.state.has_exclusive() || !self.partitions.keys().all(|id| env.state.is_free(*id)) {
            return Turn::IDLE;
        }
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
            self.round = Some(Round { partitions, keyspaces, next: START });
        }
        while let Some(round) = &mut self.round
            && let Some(keyspace) = round.keyspaces.last().copied()
        {
            let remaining = round.partitions.range(round.next..);
            let rows: Vec<_> = remaining.map(|id| (*id, env.cx.view().row_version(*id))).collect();
            if let Some(&(first, _)) = rows.first() {
                let clear = Clear { op: Op::UNNAMED, keyspace, first, rows, is_first: is_new };
                return permit.start(env, Subject::Shard, Shape::Local, clear);
            }
            (_, round.next) = (round.keyspaces.pop(), START);
        }
        let Some(round) = self.round.take() else { return Turn::IDLE };
        self.partitions.retain(|partition, _| !round.partitions.contains(partition));
        stamps::forget(env.cx, env.store, |_, name| round.partitions.contains(&name.0));
        Turn::Wait(env.cx.now().elapsed.saturating_add(POLL_INTERVAL))
    }

    /// Handles the result of a step.
    pub(super) fn done(&mut self, cleared: Cleared) {
        let Some(round) = &mut self.round else { return };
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

/// Removes the leftover data of one keyspace, or finds the next partition that has data.
#[derive(Debug)]
pub(crate) struct Clear {
    op: Op,
    keyspace: KeyspaceId,
    /// The first of `rows`.
    first: PartitionId,
    /// The partitions that the step may remove, with their replica set
    /// versions when it started.
    rows: Vec<(PartitionId, RowVersion)>,
    /// Whether to wait for the WAL first, because the scan would miss appends that are not yet
    /// durable.
    is_first: bool,
}

impl Clear {
    fn read(&self, env: &mut Env<'_>) {
        let range = KeyRange::from_partition(self.keyspace, self.first);
        env.cx.emit(ShardEffect::Scan { op: self.op, range, limit_bytes: 1, until: Duration::MAX });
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
        finish(env, Subject::Shard, Outcome::Cleared(cleared));
    }
}

impl InFlight<Steps> for Clear {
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
        self.end(env, result.ok().map(|()| Cleared { next: None }));
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        let Ok(page) = page else { return self.end(env, None) };
        let found = page.rows.first().map(|(key, _)| key.partition());
        if found == Some(self.first) {
            return self.drop_partitions(env);
        }
        self.end(env, Some(Cleared { next: found }));
    }
}
