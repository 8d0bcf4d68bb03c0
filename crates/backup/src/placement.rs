//! The partitions that a keyspace uses, and how a manifest stores its placement.

use kvorum_client::Cursor;
use kvorum_ring::Placement;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

/// How many partitions the keyspace has in a backup or a scan. With placement `range`, the first
/// range's partition stands for all keys, so a backup does not depend on the boundaries.
pub(crate) fn count(placement: Placement, partitions: u32) -> u32 {
    if placement.first_partition().is_some() { 1 } else { partitions }
}

/// The number of one of those partitions, given an index below [`count`].
pub(crate) fn nth(placement: Placement, index: u32) -> u32 {
    placement.first_partition().map_or(index, |first| first.0.into())
}

/// Whether `next` continues the partition of a scan that has read a page of `previous`. The only
/// partition of a `single` or `range` keyspace gets another number when its replication changes.
pub(crate) fn continues(placement: Placement, previous: u32, next: &Cursor) -> bool {
    next.partition == previous || placement.first_partition().is_some() && next.after.is_some()
}

pub(crate) fn is_key(placement: &Placement) -> bool {
    *placement == Placement::Key
}

pub(crate) fn serialize<S: Serializer>(placement: &Placement, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_u32(placement.to_number())
}

pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Placement, D::Error> {
    Placement::from_number(u32::deserialize(from)?).ok_or_else(|| D::Error::custom("no placement"))
}
