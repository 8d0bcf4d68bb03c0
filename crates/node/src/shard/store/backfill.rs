//! Backfills, with which an incomplete replica stores the new keys of a stream as one table.
//!
//! They bypass the log and the merge. The engine therefore leaves out every key that it has, and a
//! write to any of the keys waits for the result before it loads its base.

use std::sync::Arc;

use kvorum_cluster::StoreError;
use kvorum_merkle::Item;
use kvorum_record::{Record, StoredKey};

use super::rules::Change;
use super::trees::TreeName;
use super::{Store, StoreEvent};
use crate::shard::context::Context;
use crate::{Op, Rows, ShardEffect};

/// A row that would be stored as it is, if its key is absent.
#[derive(Debug)]
pub(crate) struct NewRow {
    pub(crate) key: StoredKey,
    pub(crate) record: Record,
    item: Item,
}

/// The backfill in flight. No step of repair starts before it ends, even if its stream has.
#[derive(Debug)]
pub(super) struct Backfill {
    op: Op,
    pub(super) place: TreeName,
    rows: Arc<Rows>,
    items: Vec<Item>,
    /// The keys whose base is to be loaded afterwards.
    delayed: Vec<StoredKey>,
}

/// Returns the row that a change would add for an absent key, if a backfill can store it. The
/// marks that must precede it are appended now.
pub(crate) fn prepare_row(
    store: &mut Store,
    cx: &mut Context,
    key: &StoredKey,
    change: &Change,
) -> Option<NewRow> {
    if store.needs_marks(cx, key.partition()) || cx.view().catalog.is_staged(key.keyspace()) {
        return None;
    }
    let (record, _) = store.rules_for(cx, key).apply(None, change.clone()).ok()?;
    let record = record.filter(|record| Some(record) == change.record())?;
    let item = store.trees.expect(key, &record)?;
    store.track_garbage(cx, key, None, Some(&record));
    if record.is_strong() {
        store.cover_version(cx, key.partition(), &record);
    }
    Some(NewRow { key: key.clone(), record, item })
}

/// Starts a backfill, once the appends of [`prepare_row`] are durable. Returns the rows
/// whose keys are being written, which the engine might not see yet.
pub(crate) fn start(
    store: &mut Store,
    cx: &mut Context,
    op: Op,
    place: TreeName,
    new: Vec<NewRow>,
) -> Rows {
    assert!(store.backfill.is_none(), "only one backfill is in flight");
    // The rows get an old sequence number, so they could lie behind a peer's cursor.
    assert!(!cx.is_complete(place.1, cx.me().node), "no peer has a cursor for this replica");
    let mut rows = Rows::with_capacity(new.len());
    let mut items = Vec::with_capacity(new.len());
    let mut in_use = Rows::new();
    for NewRow { key, record, item } in new {
        if store.overlay.contains(&key) {
            in_use.push((key, record));
        } else {
            rows.push((key, record));
            items.push(item);
        }
    }
    // A replay might take the rows for changes, and count them twice.
    store.trees.stop_replay(place, cx.now().elapsed);
    let rows = Arc::new(rows);
    cx.emit(ShardEffect::Backfill(Arc::clone(&rows)));
    store.backfill = Some(Backfill { op, place, rows, items, delayed: Vec::new() });
    in_use
}

/// Returns whether the load of a base has to wait, in which case it is raised again later. A
/// write that found no base would hide the row, even if that is newer or a tombstone.
pub(crate) fn delays_load(store: &mut Store, key: &StoredKey) -> bool {
    let Some(backfill) = &mut store.backfill else { return false };
    let is_covered = backfill.rows.binary_search_by(|(row, _)| row.cmp(key)).is_ok();
    if is_covered {
        backfill.delayed.push(key.clone());
    }
    is_covered
}

/// Accounts for the stored rows. Returns the operation, and the rows that it has to merge.
pub(crate) fn finish(
    store: &mut Store,
    cx: &mut Context,
    left_out: Result<Vec<usize>, StoreError>,
) -> Option<(Op, Result<Rows, StoreError>)> {
    let Backfill { op, place, rows, items, delayed } = store.backfill.take()?;
    store.gaps.backfilled();
    for key in delayed {
        store.raise(cx, StoreEvent::Load { key, in_background: true });
    }
    match &left_out {
        Ok(left_out) => {
            let stored = (0..rows.len()).filter(|at| left_out.binary_search(at).is_err());
            store.trees.backfilled(place, stored.map(|at| (&rows[at].0, items[at])));
        }
        Err(_) => store.trees.give_up(place, cx.now().elapsed),
    }
    Some((op, left_out.map(|left_out| left_out.iter().map(|at| rows[*at].clone()).collect())))
}
