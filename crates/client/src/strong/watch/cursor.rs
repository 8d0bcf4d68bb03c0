//! The cursor of a watch.

use core::fmt;
use core::str::FromStr;
use std::collections::BTreeMap;

use kvorum_wire::v1;

use crate::Error;

/// A position in the changes of some partitions of a keyspace. It is valid on any node for up to
/// five minutes of changes, or until a truncation or conversion. Its text needs no shell quoting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatchCursor {
    storage_id: u32,
    /// The entry and offset, by partition.
    positions: BTreeMap<u32, (u64, u32)>,
}

impl WatchCursor {
    /// Whether this cursor is at or after `other` in all partitions of `other`.
    #[must_use]
    pub fn has_reached(&self, other: &WatchCursor) -> bool {
        let mut targets = other.positions.iter();
        self.storage_id == other.storage_id
            && targets.all(|(partition, target)| self.positions.get(partition) >= Some(target))
    }

    /// Adds the partitions that this cursor lacks. Merging the snapshots of a scan's pages in order
    /// gives a cursor from which a watch misses nothing.
    pub fn merge(&mut self, other: &WatchCursor) {
        for (&partition, &position) in &other.positions {
            self.positions.entry(partition).or_insert(position);
        }
    }

    /// The partitions whose changes it covers, in ascending order.
    pub fn partitions(&self) -> impl Iterator<Item = u32> {
        self.positions.keys().copied()
    }

    pub(crate) fn from_wire(wire: v1::WatchCursor) -> WatchCursor {
        let positions = wire.positions.iter().map(|at| (at.partition, (at.entry, at.offset)));
        WatchCursor { storage_id: wire.storage_id, positions: positions.collect() }
    }

    pub(super) fn into_wire(self) -> v1::WatchCursor {
        let wire = |(partition, (entry, offset))| v1::WatchPosition { partition, entry, offset };
        let positions = self.positions.into_iter().map(wire).collect();
        v1::WatchCursor { storage_id: self.storage_id, positions }
    }

    pub(super) fn advance(&mut self, to: v1::WatchPosition) {
        self.positions.insert(to.partition, (to.entry, to.offset));
    }
}

impl fmt::Display for WatchCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.clone().into_wire().fmt(f)
    }
}

impl FromStr for WatchCursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<WatchCursor, Error> {
        let why = "not a watch cursor; use that of an event, a range, a scan or a transaction";
        v1::WatchCursor::parse(text)
            .map(WatchCursor::from_wire)
            .ok_or_else(|| Error::Config(why.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursors_are_parsed_merged_and_compared() {
        let mut cursor: WatchCursor = "7_5_9:3.2".parse().unwrap();
        cursor.merge(&"7_9:4_8".parse().unwrap());
        assert_eq!(cursor.to_string(), "7_5_9:3.2_8");
        assert!(cursor.has_reached(&"7_4.9_10:8".parse().unwrap()));
        for ahead in ["7_9:3.3", "7_1:0", "8_5"] {
            assert!(!cursor.has_reached(&ahead.parse().unwrap()), "{ahead}");
        }
        for bad in ["", "7", "7_", "17.6b", "7_1.", "7_2:1_2:1", "7_4294967295:1_1"] {
            assert!(bad.parse::<WatchCursor>().is_err(), "{bad}");
        }
    }
}
