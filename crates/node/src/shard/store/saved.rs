//! The state that a clean stop saves, so that the next start reads no data: each partition's Merkle
//! trees and its index of garbage. `Openings` checks that it fits the store.

use bytes::{Buf, BufMut, Bytes};
use kvorum_ring::PartitionId;

use super::Store;
use super::index::Index;
use crate::data::openings::{put_bytes, take_bytes};
use crate::gc::millis;
use crate::shard::context::Context;
use crate::{LogSeq, RowVersion};

pub(crate) fn save(cx: &Context, store: &Store) -> Vec<u8> {
    let mut out = Vec::new();
    out.put_u64(grace_ms(cx));
    store.trees.save_keyspaces(&mut out);
    for partition in cx.held() {
        out.put_u16(partition.0);
        out.put_u64(cx.view().row_version(partition).0);
        put_bytes(&mut out, &store.trees.save(partition));
        let index = store.partitions.index_to_save(partition);
        put_bytes(&mut out, &index.map(Index::encode).unwrap_or_default());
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
    if let Some(saved) = cx.options_mut().saved.take()
        && store.log.appended() == LogSeq(0)
    {
        restore(cx, store, saved);
    }
    let may_have_data = cx.openings().is_some_and(|openings| openings.start().sequence > 0);
    if may_have_data && cx.options().verify_rate > 0 {
        store.trees.defer_missing();
    }
}

fn restore(cx: &Context, store: &mut Store, mut input: Bytes) -> Option<()> {
    // The times in an index depend on the grace period.
    let has_indexes = input.try_get_u64().ok()? == grace_ms(cx) && cx.view().gc().is_some();
    let keyspaces = store.trees.restore_keyspaces(&mut input)?;
    loop {
        let partition = PartitionId(input.try_get_u16().ok()?);
        let row = RowVersion(input.try_get_u64().ok()?);
        let trees = take_bytes(&mut input)?;
        let index = take_bytes(&mut input)?;
        if cx.owns(partition) && cx.holds(partition) && cx.view().row_version(partition) == row {
            store.trees.restore(partition, &keyspaces, trees);
            let index = Index::decode(index).filter(|_| has_indexes);
            store.partitions.restored.extend(index.map(|index| (partition, (row, index))));
        }
    }
}

fn grace_ms(cx: &Context) -> u64 {
    cx.view().gc().map_or(u64::MAX, |times| millis(times.grace))
}
