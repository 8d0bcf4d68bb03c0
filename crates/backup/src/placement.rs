//! The partitions that a keyspace uses, and how a manifest stores its placement.

use kvorum_ring::Placement;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serializer};

/// How many of a cluster's partitions the keyspace uses.
pub(crate) fn count(placement: Placement, partitions: u32) -> u32 {
    if matches!(placement, Placement::Single(_)) { 1 } else { partitions }
}

/// The number of one of those partitions, given an index below [`count`].
pub(crate) fn nth(placement: Placement, index: u32) -> u32 {
    if let Placement::Single(partition) = placement { partition.0.into() } else { index }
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
