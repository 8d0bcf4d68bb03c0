//! Cleanup: removes the partitions that this node no longer replicates. It waits until the cluster
//! has agreed on the new replicas and they are all up and fully synced, because after recovery from
//! an older cluster state this node may have the last copy.
//!
//! It uses one range delete per keyspace if the I/O layer supports them (`range_delete.rs`).
//! Otherwise it erases page by page; if the node becomes a replica again, new writes are appended
//! after the erasures.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_ring::PartitionId;

use super::{Outcome, Turn};
use crate::shard::common::{Common, Next};
use crate::shard::in_flight::{InFlight, Pending};
use crate::shard::store::log::AfterDurable;
use crate::shard::{Effect, Page, StoreError};
use crate::{KeyRange, KeyspaceId, Op, Replica, RowVersion, row_weight};

use core::time::Duration;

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
pub(in crate::shard) struct Cleared {
    /// Number of bytes erased.
    pub(super) bytes: u64,
    /// The resume position; `None` if the keyspace is finished.
    next: Option<Cursor>,
    is_left: bool,
}

impl Cleanup {
    /// Updates the partitions to erase for the current view.
    pub(super) fn adopt(&mut self, common: &Common) {
        let me = common.me.node;
        // A removed node keeps its data while the others rebuild its replicas from each other.
        let layout = common.view.layout.as_ref();
        let Some(layout) = layout.filter(|layout| !layout.is_removed(me)) else { return };
        let mine = || layout.partitions().iter().filter(|partition| common.owns(*partition));
        let held: BTreeSet<PartitionId> = mine().filter(|it| common.holds(*it)).collect();
        let before = self.held.as_ref();
        let was_held = |it: &PartitionId| before.is_none_or(|before| before.contains(it));
        let (now, row) = (common.now.elapsed, |it: PartitionId| common.view.row_version(it));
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
            round.partitions.retain(|it| !stays(it) && others_have(common, *it));
        }
        self.held = Some(held);
    }

    /// Starts the next step.
    pub(super) fn advance(&mut self, common: &mut Common) -> Turn {
        let is_new = self.round.is_none();
        if is_new {
            let settled_at = |(partition, (_, since)): (&PartitionId, &(_, Duration))| {
                others_have(common, *partition).then(|| (*partition, since.saturating_add(SETTLED)))
            };
            let settled: Vec<_> = self.partitions.iter().filter_map(settled_at).collect();
            let now = common.now.elapsed;
            let partitions: BTreeSet<PartitionId> =
                settled.iter().filter(|(_, at)| *at <= now).map(|(it, _)| *it).collect();
            if partitions.is_empty() || common.view.fitness().bar.is_some() {
                let next = settled.iter().map(|(_, at)| *at).filter(|at| *at > now).min();
                return Turn::Wait(next.unwrap_or(Duration::MAX));
            }
            let keyspaces = common.view.catalog.storage_ids();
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
                let count = if common.range_deletes.are_enabled { usize::MAX } else { 1 };
                let rows = round.partitions.range(partition..).take(count);
                let rows = rows.map(|it| (*it, common.view.row_version(*it))).collect();
                let (op, cursor) = (Op::UNNAMED, (partition, after));
                let clear = Clear { op, keyspace, cursor, rows, is_first: is_new, step };
                common.spawn(Pending::Clear(clear));
                return Turn::Started;
            }
            (_, round.next) = (round.keyspaces.pop(), START);
        }
        let Some(round) = self.round.take() else { return Turn::Wait(Duration::MAX) };
        if !round.is_left {
            self.partitions.retain(|partition, _| !round.partitions.contains(partition));
        }
        Turn::Wait(common.now.elapsed.saturating_add(POLL_INTERVAL))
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
fn others_have(common: &Common, partition: PartitionId) -> bool {
    let has_it = |it: Replica| it.up && !(it.silent || it.joins || it.leaves || it.removed);
    common.view.replicas(partition).all(has_it)
}

/// Removes the next page of leftover data, or all of it in one keyspace.
#[derive(Debug)]
pub(in crate::shard) struct Clear {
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
    /// The end of a range delete.
    Dropping,
}

impl Clear {
    fn read(&self, common: &mut Common) {
        let (partition, after) = &self.cursor;
        let (range, limit_bytes) = match self.step == Step::Searching {
            true => (KeyRange::from_partition(self.keyspace, *partition), 1),
            false => {
                let after = after.as_deref();
                let range = KeyRange::of_partition(self.keyspace, *partition, &[], after);
                (range, common.repair_page)
            }
        };
        common.emit(Effect::Scan { op: self.op, range, limit_bytes, until: Duration::MAX });
    }

    /// Whether the data can still be removed. This node may have become a replica since the step
    /// started, and even stopped being one again.
    fn may_remove(&self, common: &Common) -> bool {
        let is_left_over = |&(partition, row): &(PartitionId, RowVersion)| {
            common.view.row_version(partition) == row
                && !common.holds(partition)
                && others_have(common, partition)
        };
        common.log.failure().is_none() && self.rows.iter().all(is_left_over)
    }

    fn drop_partitions(&mut self, common: &mut Common) {
        if !self.may_remove(common) {
            return self.end(common, None);
        }
        self.step = Step::Dropping;
        let partitions = self.rows.iter().map(|(partition, _)| *partition).collect();
        // This also makes new writes load their base, which rejects them until the delete is done.
        common.versions.clear();
        common.range_deletes.start(self.op, self.keyspace, partitions);
    }

    fn end(&self, common: &mut Common, cleared: Option<Cleared>) {
        common.then(Next::Repair(Outcome::Cleared(cleared)));
        common.end();
    }
}

impl InFlight for Clear {
    fn on_start(&mut self, common: &mut Common, op: Op) {
        self.op = op;
        if !self.is_first || common.all_is_durable(op) {
            self.read(common);
        }
    }

    fn on_stored(&mut self, common: &mut Common, result: Result<(), StoreError>) {
        match result {
            Ok(()) => self.read(common),
            Err(_) => self.end(common, None),
        }
    }

    fn on_scanned(&mut self, common: &mut Common, page: Result<Page, StoreError>) {
        if self.step == Step::Dropping {
            common.range_deletes.finish();
            let cleared = Cleared { bytes: 0, next: None, is_left: false };
            return self.end(common, page.is_ok().then_some(cleared));
        }
        let Ok(Page { rows, more }) = page else { return self.end(common, None) };
        let partition = self.cursor.0;
        if self.step == Step::Searching {
            let found = rows.first().map(|(key, _)| key.partition());
            if found == Some(partition) {
                if common.range_deletes.are_enabled {
                    return self.drop_partitions(common);
                }
                self.step = Step::Erasing;
                return self.read(common);
            }
            let next = found.map(|found| (found, None));
            return self.end(common, Some(Cleared { bytes: 0, next, is_left: false }));
        }
        if !self.may_remove(common) {
            return self.end(common, None);
        }
        let next = match rows.last().filter(|_| more) {
            Some((key, _)) => Some((partition, Some(key.key().to_vec()))),
            None => partition.0.checked_add(1).map(|next| (PartitionId(next), None)),
        };
        let (mut bytes, mut is_left) = (0, false);
        for (key, record) in rows {
            bytes += row_weight(&key, &record) as u64;
            if common.overlay.can_erase(&key) {
                common.erase(&key.detached(), AfterDurable::Nothing);
            } else {
                is_left = true; // The key is in use.
            }
        }
        self.end(common, Some(Cleared { bytes, next, is_left }));
    }
}
