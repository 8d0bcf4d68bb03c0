//! The *pins* of a keyspace with placement `range`: the boundaries that an operator has chosen, and
//! that no automatic merge removes.
//!
//! A key is pinned before its split begins, because the nodes finish that without the operator.
//! Until then the pin is *awaited*. A pin ends with its boundary.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::RangeMap;
use kvorum_record::KeyspaceId;

use super::{Catalog, CatalogError, Keyspace};

/// So many splits never wait at once. Their operators have given up, and the pins are dropped.
const MAX_AWAITED: usize = 16;

impl Catalog {
    /// The pinned keys of a keyspace with placement `range`. `None` before the switch to peer
    /// protocol 16, when every boundary counts as pinned.
    #[must_use]
    pub fn pins(&self, id: KeyspaceId) -> Option<&Arc<BTreeSet<Bytes>>> {
        self.owner(id)?.pins.as_ref()
    }

    /// Whether a boundary at this key would stay.
    #[must_use]
    pub fn is_pinned(&self, id: KeyspaceId, key: &[u8]) -> bool {
        self.pins(id).is_none_or(|pins| pins.contains(key))
    }

    /// The pinned keys at which no range begins yet.
    #[must_use]
    pub fn awaited_pins(&self, id: KeyspaceId) -> Vec<Bytes> {
        let (Some(ranges), Some(pins)) = (self.ranges(id), self.pins(id)) else {
            return Vec::new();
        };
        pins.iter().filter(|key| !is_boundary(ranges, key)).cloned().collect()
    }

    /// Sets [`Self::pins`], within this version.
    #[must_use]
    pub fn with_pins(mut self, id: KeyspaceId, pins: Option<BTreeSet<Bytes>>) -> Self {
        if let Some(index) = self.index_of_id(id) {
            self.keyspaces[index].pins = pins.map(Arc::new);
        }
        self
    }

    /// Pins all boundaries of the keyspaces that have no record of their pins, within this version.
    /// `None` if there is no such keyspace.
    ///
    /// The boundaries of a new keyspace are the operator's. Those from before peer protocol 16 may
    /// be, and a merge could then undo a split that an application depends on.
    #[must_use]
    pub(crate) fn with_unmarked_boundaries_pinned(&self) -> Option<Self> {
        let mut pinned: Option<Self> = None;
        for keyspace in self.keyspaces.iter().filter(|keyspace| keyspace.pins.is_none()) {
            let Some(ranges) = &keyspace.ranges else { continue };
            let boundaries = ranges.ranges().skip(1).map(|(range, _)| range.start).collect();
            let catalog = pinned.unwrap_or_else(|| self.clone());
            pinned = Some(catalog.with_pins(keyspace.id, Some(boundaries)));
        }
        pinned
    }

    pub(super) fn pin(&self, name: &str, key: &Bytes) -> Result<(Self, Keyspace), CatalogError> {
        let keyspace = self.keyspaces[self.index_of(name)?].clone();
        let Some(pins) = keyspace.pins.as_deref().filter(|pins| !pins.contains(key)) else {
            return Ok((self.clone(), keyspace));
        };
        let mut pins = pins.clone();
        let awaited = self.awaited_pins(keyspace.id);
        if awaited.len() >= MAX_AWAITED {
            pins.retain(|pin| !awaited.contains(pin));
        }
        pins.insert(Bytes::copy_from_slice(key));
        Ok((self.at(self.version + 1).with_pins(keyspace.id, Some(pins)), keyspace))
    }

    pub(super) fn unpin(
        &self,
        name: &str,
        keys: &[Bytes],
    ) -> Result<(Self, Keyspace), CatalogError> {
        let keyspace = self.keyspaces[self.index_of(name)?].clone();
        let Some(before) = keyspace.pins.as_deref() else {
            let why = if keyspace.ranges.is_some() {
                "all boundaries stay until the cluster has finished its upgrade; see `kvctl status`"
            } else {
                "only placement `range` has boundaries"
            };
            return Err(CatalogError::Placement { name: name.to_owned(), why: why.to_owned() });
        };
        let mut pins = before.clone();
        for key in keys {
            pins.remove(key);
        }
        if pins.len() == before.len() {
            return Ok((self.clone(), keyspace));
        }
        Ok((self.at(self.version + 1).with_pins(keyspace.id, Some(pins)), keyspace))
    }
}

impl Keyspace {
    /// Replaces the ranges, and drops the pins of the boundaries that go.
    pub(super) fn set_ranges(&mut self, ranges: RangeMap) {
        if let (Some(before), Some(pins)) = (&self.ranges, &mut self.pins) {
            Arc::make_mut(pins)
                .retain(|key| is_boundary(&ranges, key) || !is_boundary(before, key));
        }
        self.ranges = Some(Arc::new(ranges));
    }
}

fn is_boundary(ranges: &RangeMap, key: &Bytes) -> bool {
    ranges.range_of(key).start == key
}

#[cfg(test)]
mod tests {
    use kvorum_record::Secret;
    use kvorum_ring::{PartitionId, Placement};

    use super::*;
    use crate::{KeyspaceChange, KeyspaceOptions, Mode};

    const ID: KeyspaceId = KeyspaceId(2);

    fn map(ranges: &[(&'static str, u32)], version: u64) -> Arc<RangeMap> {
        let owners = ranges.iter().map(|(start, journal)| (Bytes::from(*start), *journal));
        let versions = vec![version; ranges.len()];
        Arc::new(RangeMap::new(owners.collect()).unwrap().with_versions(&versions))
    }

    /// A keyspace with the boundary `m`, as the last release stores it.
    fn unmarked() -> Catalog {
        let create = KeyspaceChange::Create {
            replication: None,
            name: "db0".into(),
            mode: Mode::Strong,
            placement: Placement::Range(PartitionId(0)),
            ranges: Some(map(&[("", 0), ("m", 1)], 0)),
            options: KeyspaceOptions::default(),
        };
        after(&Catalog::found(Secret([7; 32])), &create)
    }

    fn after(catalog: &Catalog, change: &KeyspaceChange) -> Catalog {
        catalog.apply(change).unwrap().0
    }

    fn pin(key: impl Into<Bytes>) -> KeyspaceChange {
        KeyspaceChange::Pin { name: "db0".into(), key: key.into() }
    }

    fn pins(catalog: &Catalog) -> Vec<Bytes> {
        catalog.pins(ID).unwrap().iter().cloned().collect()
    }

    #[test]
    fn unmarked_boundaries_are_pinned_until_an_operator_releases_them() {
        let unpin = KeyspaceChange::Unpin { name: "db0".into(), keys: vec!["m".into()] };
        assert!(unmarked().is_pinned(ID, b"m") && unmarked().apply(&unpin).is_err());
        assert_eq!(after(&unmarked(), &pin("t")), unmarked());

        let marked = unmarked().with_unmarked_boundaries_pinned().unwrap();
        assert_eq!(pins(&marked), ["m"]);
        let released = after(&marked, &unpin);
        assert!(!released.is_pinned(ID, b"m"));
        assert_eq!(released.with_unmarked_boundaries_pinned(), None);
    }

    #[test]
    fn a_pin_awaits_its_boundary_outlasts_a_truncation_and_ends_with_a_merge() {
        let record = |ranges| KeyspaceChange::RecordMoves { storage_id: ID, ranges };
        let catalog = after(&unmarked().with_unmarked_boundaries_pinned().unwrap(), &pin("t"));
        let catalog = after(&catalog, &record(map(&[("", 0), ("c", 1)], 1)));
        assert_eq!(catalog.awaited_pins(ID), ["t"]);
        let catalog = after(&catalog, &record(map(&[("", 0), ("c", 1), ("t", 2)], 2)));
        assert!(catalog.awaited_pins(ID).is_empty());
        let catalog = after(&catalog, &KeyspaceChange::Truncate { names: vec!["db0".into()] });
        assert_eq!(pins(&catalog), ["t"]);
    }

    #[test]
    fn the_pins_of_splits_that_never_happen_do_not_pile_up() {
        let mut catalog = unmarked().with_unmarked_boundaries_pinned().unwrap();
        for number in 0..100 {
            catalog = after(&catalog, &pin(number.to_string()));
        }
        assert!(catalog.awaited_pins(ID).len() <= MAX_AWAITED);
        assert!(catalog.is_pinned(ID, b"m") && catalog.is_pinned(ID, b"99"));
    }

    #[test]
    fn a_conversion_to_single_leaves_no_ranges() {
        let single = Placement::Single(PartitionId(3));
        let convert = |placement| KeyspaceChange::Convert { name: "db0".into(), placement };
        let catalog = unmarked().with_unmarked_boundaries_pinned().unwrap();
        assert!(catalog.apply(&convert(Placement::Tag)).is_err());
        let mut catalog = after(&catalog, &convert(single));
        let staged = catalog.conversion().unwrap().storage_id;
        assert!(catalog.ranges(ID).is_some() && catalog.ranges(staged).is_none());
        while let Some(next) = catalog.with_next_phase() {
            catalog = next;
        }
        assert_eq!((catalog.placement(ID), catalog.storage_id(ID)), (single, Some(staged)));
        assert!(catalog.ranges(ID).is_none() && catalog.pins(ID).is_none());
    }
}
