//! Finds out whether a shard still has copies that a change of a keyspace's replicas must delete.
//! Cleanup, hinted handoff and the deletion of retired storage ids do the deleting.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{Catalog, ClearedPools, Layout, PoolId, Relocation, StoreError, View};
use kvorum_journal::Row;
use kvorum_record::{KeyRange, KeyspaceId};
use kvorum_ring::PartitionId;

use crate::shard::context::Context;
use crate::shard::coordinator::{Coordinator, Env, FormerData};
use crate::shard::operation::InFlight;
use crate::{Op, Page, PlacementMutant, ShardEffect};

/// The size of one read among the tombstones of a journal's rows.
const PAGE_BYTES: u32 = 64 << 10;

/// The pools in which a shard has work left.
#[derive(Debug)]
pub(crate) struct Leftovers {
    /// Those with partitions that it no longer replicates, and has yet to erase.
    partitions: BTreeSet<PoolId>,
    hints: BTreeSet<PoolId>,
}

impl Leftovers {
    /// `None` if no keyspace has a relocation, or while one of the two is unknown.
    pub(crate) fn of(
        view: &View,
        partitions: Option<impl Iterator<Item = PartitionId>>,
        hints: Option<impl Iterator<Item = PartitionId>>,
    ) -> Option<Self> {
        view.catalog.relocations().next()?;
        let layout = view.layout.as_ref()?;
        Some(Self {
            partitions: partitions?.map(|partition| layout.pool_of(partition)).collect(),
            hints: hints?.map(|partition| layout.pool_of(partition)).collect(),
        })
    }
}

/// This shard's report; `None` if no keyspace has a relocation.
pub(super) fn cleared_pools(
    env: &mut Env<'_>,
    leftovers: Option<&Leftovers>,
) -> Option<ClearedPools> {
    let catalog = Arc::clone(&env.cx.view().catalog);
    let is_awaited = |id: &KeyspaceId| {
        catalog.relocations().any(|(keyspace, relocation)| {
            awaited_storage_id(&catalog, keyspace, relocation) == Some(*id)
        })
    };
    env.state.former_data.retain(|id, _| is_awaited(id));
    let since = catalog.relocations().map(|(_, relocation)| relocation.since).max()?;
    let mut pools = 0;
    for (keyspace, relocation) in catalog.relocations() {
        if leftovers.is_some_and(|leftovers| is_cleared(env, keyspace, relocation, leftovers)) {
            pools |= 1 << catalog.pool(keyspace).0;
        }
    }
    Some(ClearedPools { since, pools })
}

fn is_cleared(
    env: &mut Env<'_>,
    keyspace: KeyspaceId,
    relocation: Relocation,
    leftovers: &Leftovers,
) -> bool {
    let view = Arc::clone(env.cx.view());
    let Some(layout) = &view.layout else { return false };
    let pool = view.catalog.pool(keyspace);
    // A leaving replica goes on storing writes until its move has finished.
    if view.catalog.conversion_of(keyspace).is_some() || layout.is_pool_moving(pool) {
        return false;
    }
    if relocation.awaits_ranges {
        return false;
    }
    if env.cx.omits_placement(PlacementMutant::OldCopiesIgnored) {
        return true;
    }
    if leftovers.partitions.contains(&pool) {
        return false;
    }
    // Hints are counted by partition, so any one in the shared pool may be of the former storage
    // id. Inside the keyspace's data centres, hints are ordinary copies that may stay.
    let has_hints = leftovers.hints.contains(&pool)
        || relocation.former_storage_id.is_some() && leftovers.hints.contains(&PoolId::SHARED);
    if has_hints && !view.may_store(pool.counterpart(PartitionId(0), layout.hash_space())) {
        return false;
    }
    let Some(storage_id) = awaited_storage_id(&view.catalog, keyspace, relocation) else {
        return true;
    };
    let is_retired = relocation.former_storage_id.is_some();
    let unchecked = match env.state.former_data.get_mut(&storage_id) {
        Some(FormerData::Deleted) => return true,
        Some(FormerData::Checking) => return false,
        Some(FormerData::Found(unchecked)) => core::mem::take(unchecked),
        None if is_retired => vec![KeyRange::from_partition(storage_id, PartitionId(0))],
        None => rows_in_shared_pool(env.cx, layout, storage_id),
    };
    env.state.former_data.insert(storage_id, FormerData::Checking);
    env.spawn(FormerDataCheck { op: Op::UNNAMED, storage_id, is_retired, unchecked });
    false
}

/// The storage id under which a keyspace may have left data in the shared pool.
fn awaited_storage_id(
    catalog: &Catalog,
    keyspace: KeyspaceId,
    relocation: Relocation,
) -> Option<KeyspaceId> {
    if relocation.former_storage_id.is_some() {
        return relocation.former_storage_id;
    }
    catalog.ranges(keyspace)?;
    catalog.storage_id(keyspace)
}

/// The rows of this shard's journals in the shared pool. A journal reports its rows as deleted once
/// that is committed. But they stay in each replica until a flush has reached it.
///
/// Pages are not waited for, because those of an abandoned upload stay for an hour.
fn rows_in_shared_pool(cx: &Context, layout: &Layout, storage_id: KeyspaceId) -> Vec<KeyRange> {
    let mut ranges = Vec::new();
    for partition in layout.partitions_of(PoolId::SHARED) {
        if cx.owns(partition) && cx.view().catalog.may_have_used(storage_id, partition) {
            ranges.push(KeyRange::of_partition(storage_id, partition, &Row::register(&[]), None));
        }
    }
    ranges
}

/// Looks for data that a keyspace has left in the shared pool. If it finds some, the next report
/// looks again from there.
#[derive(Debug)]
struct FormerDataCheck {
    op: Op,
    storage_id: KeyspaceId,
    /// Whether the storage id is retired, so that its tombstones must be gone too.
    is_retired: bool,
    /// The last of these is being scanned.
    unchecked: Vec<KeyRange>,
}

impl FormerDataCheck {
    fn scan_next(&self, env: &mut Env<'_>) {
        let Some(range) = self.unchecked.last().cloned() else {
            return self.finish(env, FormerData::Deleted);
        };
        let limit_bytes = if self.is_retired { 1 } else { PAGE_BYTES };
        env.cx.emit(ShardEffect::Scan { op: self.op, range, limit_bytes, until: Duration::MAX });
    }

    fn finish(&self, env: &mut Env<'_>, result: FormerData) {
        env.state.former_data.insert(self.storage_id, result);
        env.cx.end();
    }
}

impl InFlight<Coordinator> for FormerDataCheck {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        self.op = op;
        self.scan_next(env);
    }

    fn is_background(&self) -> bool {
        true
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        let is_clear = |page: &Page| {
            page.rows.iter().all(|(_, record)| !self.is_retired && !record.is_live(0))
        };
        let Some(page) = page.ok().filter(is_clear) else {
            let unchecked = core::mem::take(&mut self.unchecked);
            return self.finish(env, FormerData::Found(unchecked));
        };
        let scanned = self.unchecked.pop().expect("a page comes from the last range");
        if page.more {
            self.unchecked.push(match page.rows.last() {
                Some((last, _)) => {
                    KeyRange { start: last.as_bytes().clone(), after_start: true, ..scanned }
                }
                None => scanned,
            });
        }
        self.scan_next(env);
    }
}
