//! Which journals a partition has, and their settings.

use core::time::Duration;

use kvorum_journal::{Config, Mutant};
use kvorum_record::KeyspaceId;
use kvorum_ring::{PartitionId, Placement};
use kvorum_vclock::Timestamp;

use super::Context;

/// A `tag` keyspace has many journals, whose tombstones add up while a replica is down.
const SINGLE_SLOTS: u32 = 1 << 18;
const TAG_SLOTS: u32 = 1 << 15;
/// The journals of a `tag` keyspace save the uses of keys seldom, since each save is a commit.
const TAG_SAVE_USES_AFTER: Duration = Duration::from_secs(30);
/// What a large commit, and its flush, send in one round trip.
const BULK_BYTES: usize = 2 << 20;
/// The rows of a large commit that one turn handles. That takes up to a millisecond.
const SLICE_ROWS: usize = 1024;

/// A journal's partition and storage id.
pub(crate) type Name = (PartitionId, KeyspaceId);

pub(crate) fn config(cx: &Context, name @ (_, storage_id): Name) -> Config {
    let is_tag = cx.view().catalog.placement_of_storage(storage_id) == Placement::Tag;
    let mut config = Config::default();
    config.bulk_bytes = BULK_BYTES;
    config.slice_rows = SLICE_ROWS;
    config.slots = if is_tag { TAG_SLOTS } else { SINGLE_SLOTS };
    if is_tag {
        config.save_uses_after = TAG_SAVE_USES_AFTER;
    }
    config = cx.journal_override().unwrap_or(config);
    // A conversion also opens the empty journals in the other partitions of a `single` keyspace.
    // No pull takes their chains, so a floor would pass their links.
    config.adds_link = is_stamped(cx, name);
    config.paged_bytes = cx.config().paged_bytes;
    config.time_of_version = |version| Timestamp::from_bits(version).millis();
    config.discard = cx.config().discard;
    config
}

pub(crate) fn mutant(cx: &Context) -> Option<Mutant> {
    cx.journal_override()?.mutant()
}

/// Whether this is a journal whose registers travel with a stamp.
pub(crate) fn is_stamped(cx: &Context, (partition, storage_id): Name) -> bool {
    let catalog = &cx.view().catalog;
    catalog.has_journals(storage_id) && catalog.uses_partition(storage_id, partition)
}

/// All such journals of a partition.
pub(crate) fn stamped_in(cx: &Context, partition: PartitionId) -> Vec<Name> {
    let all = cx.view().catalog.storage_ids().map(|storage_id| (partition, storage_id));
    all.filter(|name| is_stamped(cx, *name)).collect()
}
