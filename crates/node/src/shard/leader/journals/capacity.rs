//! Applies a keyspace's size limit to its journals, and counts their hits and evictions.

use std::collections::BTreeMap;

use kvorum_journal::{Activity, Capacity, Eviction};
use kvorum_record::KeyspaceId;
use kvorum_ring::Placement;

use super::Journals;
use crate::shard::context::Context;
use crate::strong::CacheStats;
use crate::{Cause, FailureKind, RequestError};

/// The most that one step of eviction loads with placement `tag`, and the least with `range`. It is
/// small because many journals may evict at once.
const TAG_STEP_BYTES: usize = 64 << 10;

pub(super) fn has_limit(cx: &Context, id: KeyspaceId) -> bool {
    cx.view().catalog.cache(id).limit_bytes().is_some()
}

pub(super) fn capacity(cx: &Context, storage_id: KeyspaceId) -> Capacity {
    let catalog = &cx.view().catalog;
    let settings = catalog.cache(storage_id);
    let mut capacity = Capacity::default();
    capacity.version = catalog.version();
    capacity.max_bytes = settings.limit_bytes();
    capacity.eviction = settings.eviction.unwrap_or_default();
    if capacity.max_bytes.is_none() {
        // A journal with ranges has to count its size, because the size decides when a range is
        // split. It counts only under a limit, so it gets one that is never reached.
        if catalog.ranges(storage_id).is_some() {
            capacity.max_bytes = Some(u64::MAX);
            capacity.eviction = Eviction::None;
        }
        return capacity;
    }
    // Evict nothing during a conversion to another placement: the source must not change while it
    // is copied, and the target must accept every row.
    if catalog.conversion_of(storage_id).is_some() {
        capacity.max_bytes = Some(u64::MAX);
    }
    if catalog.placement_of_storage(storage_id) == Placement::Tag {
        capacity.step_bytes = TAG_STEP_BYTES;
    } else if let Some(ranges) = catalog.ranges(storage_id) {
        // The journal with the oldest keys may have to make room for the writes to all others.
        capacity.step_bytes = TAG_STEP_BYTES.max(capacity.step_bytes / ranges.journals().len());
    }
    capacity
}

/// This shard's share of the node's memory for *sketches*, which record when each key was last
/// used. The memory is divided only among as many shards as may lead a journal with a size limit.
/// So if the only such keyspace has a single journal, its shard gets all of it.
pub(super) fn sketch_bytes(cx: &Context) -> u64 {
    let catalog = &cx.view().catalog;
    let shards = cx.config().shards as u64;
    let mut journals = 0;
    for keyspace in catalog.keyspaces() {
        if catalog.cache(keyspace.id).limit_bytes().is_some() {
            journals += match catalog.placement(keyspace.id) {
                Placement::Tag => shards,
                _ => catalog.chosen_partitions(keyspace.id).len().max(1) as u64,
            };
        }
    }
    cx.config().sketch_bytes / journals.min(shards).max(1)
}

pub(super) fn add_activity(total: &mut Activity, more: Activity) {
    total.hits += more.hits;
    total.misses += more.misses;
    total.evictions += more.evictions;
}

pub(super) fn stats(journals: &Journals) -> BTreeMap<KeyspaceId, CacheStats> {
    let mut caches = BTreeMap::new();
    for (keyspace, activity) in &journals.activity {
        caches.insert(*keyspace, CacheStats { bytes: 0, activity: *activity });
    }
    for opened in journals.open.values() {
        if let Some((keyspace, _)) = opened.owner
            && journals.activity.contains_key(&keyspace)
            && let Some(fill) = opened.journal.fill()
        {
            caches.entry(keyspace).or_default().bytes += fill.bytes;
        }
    }
    caches
}

/// The error for a write that does not fit.
pub(super) fn full(cx: &Context, storage_id: KeyspaceId) -> RequestError {
    let catalog = &cx.view().catalog;
    let name = catalog.by_storage_id(storage_id).map_or("NAME", |keyspace| &keyspace.name);
    let limit = catalog.cache(storage_id).limit_bytes().unwrap_or_default();
    let why = format!(
        "the write does not fit in keyspace `{name}`, whose max-size is {limit} bytes, and \
         eviction cannot make room; delete keys, or change --max-size or --eviction with `kvctl \
         keyspace alter {name}`"
    );
    RequestError::new(FailureKind::Overloaded, why).with_cause(Cause::KeyspaceFull)
}
