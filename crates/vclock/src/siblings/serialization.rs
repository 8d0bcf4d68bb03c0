//! `serde` for a record.

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Siblings;
use super::entry::Entry;
use crate::serialization::by_actor;

/// A list of `{"actor": actor, "discard": timestamp, "live": [[timestamp, value], ...]}`, ascending
/// by actor.
impl<A: Serialize, V: Serialize> Serialize for Siblings<A, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.entries.serialize(serializer)
    }
}

/// Accepts actors in any order and ignores empty entries. Rejects a repeated actor, and live values
/// that are not strictly ascending and above their actor's discard timestamp.
impl<'de, A, V> Deserialize<'de> for Siblings<A, V>
where
    A: Deserialize<'de> + Ord + Clone,
    V: Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut entries = by_actor(deserializer, |entry: &Entry<A, V>| &entry.actor)?;
        entries.retain(|entry| !entry.is_vacant());
        let record = Self { entries };
        if !record.is_canonical() {
            return Err(D::Error::custom(
                "the times of an actor's live values must be strictly ascending, and above its \
                 discard timestamp",
            ));
        }
        Ok(record)
    }
}
