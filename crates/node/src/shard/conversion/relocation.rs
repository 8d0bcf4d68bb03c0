//! Finds out whether a shard still has copies that a change of a keyspace's replicas must delete.
//! Cleanup, hinted handoff and the deletion of retired storage ids do the deleting.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use kvorum_cluster::{ClearedPools, PoolId, Relocation, StoreError, View};
use kvorum_record::{KeyRange, KeyspaceId};
use kvorum_ring::PartitionId;

use crate::shard::coordinator::{Coordinator, Env, FormerData};
use crate::shard::operation::InFlight;
use crate::{Op, Page, PlacementMutant, ShardEffect};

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
        catalog.relocations().any(|(_, relocation)| relocation.former_storage_id == Some(*id))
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
    let Some(former) = relocation.former_storage_id else { return true };
    match env.state.former_data.get(&former) {
        Some(state) => *state == FormerData::Deleted,
        None => {
            env.state.former_data.insert(former, FormerData::Checking);
            env.spawn(FormerDataCheck { storage_id: former });
            false
        }
    }
}

/// Looks for any record under a retired storage id. If it finds one, the next report looks again.
#[derive(Debug)]
struct FormerDataCheck {
    storage_id: KeyspaceId,
}

impl InFlight<Coordinator> for FormerDataCheck {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        let range = KeyRange::from_partition(self.storage_id, PartitionId(0));
        env.cx.emit(ShardEffect::Scan { op, range, limit_bytes: 1, until: Duration::MAX });
    }

    fn is_background(&self) -> bool {
        true
    }

    fn on_scanned(&mut self, env: &mut Env<'_>, page: Result<Page, StoreError>) {
        if page.is_ok_and(|page| page.rows.is_empty() && !page.more) {
            env.state.former_data.insert(self.storage_id, FormerData::Deleted);
        } else {
            env.state.former_data.remove(&self.storage_id);
        }
        env.cx.end();
    }
}
