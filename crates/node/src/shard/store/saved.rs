//! The state that a shard saves, so that the next start reads no old data: each partition's Merkle
//! trees and its index of garbage. `Openings` checks that it fits the store.

use bytes::{Buf, BufMut, Bytes};
use kvorum_cluster::millis;
use kvorum_record::{KeyspaceId, RowVersion, put_bytes, take_bytes};
use kvorum_ring::PartitionId;

use super::Store;
use super::index::Index;
use crate::LogSeq;
use crate::shard::context::Context;

/// Returns whether the state would be complete, and would account for all changes to the store.
pub(crate) fn prepare(store: &mut Store) -> bool {
    store.backfill.is_none()
        && store.range_deletes.is_idle()
        && store.log.failure().is_none()
        && store.trees.prepare_save()
}

/// `put_back` returns the purge in progress to a copy of its partition's index.
pub(crate) fn save(
    cx: &Context,
    store: &Store,
    put_back: impl Fn(PartitionId, &mut Index),
) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u64(grace_ms(cx));
    store.trees.save_keyspaces(&mut out);
    for partition in cx.held() {
        out.put_u16(partition.0);
        out.put_u64(cx.view().row_version(partition).0);
        put_bytes(&mut out, &store.trees.save(partition));
        let index = store.partitions.index_to_save(partition);
        let mut index = index.filter(|_| !store.trees.is_behind(partition)).cloned();
        if let Some(index) = &mut index {
            put_back(partition, index);
        }
        put_bytes(&mut out, &index.as_ref().map_or_default(Index::encode));
    }
    out
}

/// Applies a view to the trees. The first one restores them, or leaves them to the paced rebuild.
pub(crate) fn adopt_trees(cx: &mut Context, store: &mut Store) {
    let is_first = !store.trees.are_kept();
    let shared = cx.held().filter(|partition| cx.peers_in(*partition).next().is_some());
    store.trees.adopt(cx.view(), shared.collect());
    if !is_first || !store.trees.are_kept() {
        return;
    }
    let mut old_ids: Vec<_> = cx.view().catalog.storage_ids().collect();
    let mut new_ids = Vec::new();
    if let Some(mut saved) = cx.config_mut().saved.take()
        && store.log.appended() == LogSeq(0)
        && let Ok(saved_grace_ms) = saved.try_get_u64()
        && let Some(saved_ids) = store.trees.restore_keyspaces(&mut saved)
    {
        // The times in an index depend on the grace period.
        let has_indexes = saved_grace_ms == grace_ms(cx) && cx.view().gc().is_some();
        restore(cx, store, saved, &saved_ids, has_indexes);
        // These were created or truncated since the savepoint, so they are quickly read.
        let is_new = |id: &mut _| cx.config().unsaved.is_some() && !saved_ids.contains(id);
        new_ids.extend(old_ids.extract_if(.., is_new));
    }
    let may_have_data = cx.openings().is_some_and(|openings| openings.start().sequence > 0);
    if may_have_data && cx.config().verify_rate > 0 {
        store.trees.defer_missing(&old_ids);
    }
    if cx.config().unsaved.is_some() {
        // An index gets the changes that its partition's trees get.
        store.partitions.restored.retain(|partition, _| store.trees.has_all(&old_ids, *partition));
        for (_, index) in store.partitions.restored.values_mut() {
            for id in &new_ids {
                index.request_scan(*id);
            }
        }
        store.trees.fall_behind();
    }
}

fn restore(
    cx: &Context,
    store: &mut Store,
    mut input: Bytes,
    keyspaces: &[KeyspaceId],
    has_indexes: bool,
) -> Option<()> {
    loop {
        let partition = PartitionId(input.try_get_u16().ok()?);
        let row = RowVersion(input.try_get_u64().ok()?);
        let trees = take_bytes(&mut input)?;
        let index = take_bytes(&mut input)?;
        if cx.owns(partition) && cx.holds(partition) && cx.view().row_version(partition) == row {
            store.trees.restore(partition, keyspaces, trees);
            let index = Index::decode(index).filter(|_| has_indexes);
            store.partitions.restored.extend(index.map(|index| (partition, (row, index))));
        }
    }
}

fn grace_ms(cx: &Context) -> u64 {
    cx.view().gc().map_or(u64::MAX, |times| millis(times.grace))
}
