//! Converts the ranges of a keyspace to and from protobuf.

use std::collections::BTreeSet;
use std::iter;

use bytes::Bytes;
use kvorum_cluster::{Catalog, CatalogError, MAX_RANGES};
use kvorum_journal::RangeMap;
use kvorum_record::KeyspaceId;
use kvorum_wire::v1;

use super::BadCatalog;

pub(crate) fn ranges_to_wire(ranges: &RangeMap) -> v1::Ranges {
    v1::Ranges {
        split_at: ranges.ranges().skip(1).map(|(range, _)| range.start).collect(),
        partitions: ranges.ranges().map(|(_, journal)| journal).collect(),
        versions: ranges.versions().collect(),
    }
}

/// Decodes the ranges of a catalog, which a keyspace with placement `range` must have.
pub(super) fn ranges_from_wire(ranges: Option<&v1::Ranges>) -> Result<RangeMap, CatalogError> {
    let invalid = || CatalogError::Unfit { what: "the ranges of a keyspace are invalid" };
    let v1::Ranges { split_at, partitions, versions } = ranges.ok_or_else(invalid)?;
    if partitions.len() != split_at.len() + 1 {
        return Err(invalid());
    }
    let starts = iter::once(Bytes::new()).chain(split_at.iter().cloned());
    let ranges = RangeMap::new(starts.zip(partitions.iter().copied()).collect());
    Ok(ranges.ok_or_else(invalid)?.with_versions(versions))
}

/// Names the pinned boundaries by flags, so that the catalog has no key twice.
pub(super) fn pins_to_wire(catalog: &Catalog, id: KeyspaceId) -> Option<v1::Pins> {
    let pins = catalog.pins(id)?;
    let boundaries = catalog.ranges(id)?.ranges().skip(1);
    Some(v1::Pins {
        is_pinned: boundaries.map(|(range, _)| pins.contains(&range.start)).collect(),
        awaited: catalog.awaited_pins(id),
    })
}

pub(super) fn pins_from_wire(
    pins: &v1::Pins,
    ranges: &RangeMap,
) -> Result<BTreeSet<Bytes>, CatalogError> {
    if pins.is_pinned.len() + 1 != ranges.ranges().count() {
        return Err(CatalogError::Unfit { what: "the pins do not fit the ranges" });
    }
    let mut keys: BTreeSet<_> =
        pins.awaited.iter().map(|key| Bytes::copy_from_slice(key)).collect();
    for ((range, _), is_pinned) in ranges.ranges().skip(1).zip(&pins.is_pinned) {
        if *is_pinned {
            keys.insert(range.start);
        }
    }
    Ok(keys)
}

/// Decodes the boundaries that a request asks for.
pub(crate) fn boundaries_from_wire(
    ranges: Option<&v1::Ranges>,
) -> Result<BTreeSet<Bytes>, BadCatalog> {
    let mut boundaries = BTreeSet::new();
    for key in ranges.iter().flat_map(|ranges| &ranges.split_at) {
        if key.is_empty() || key.len() > RangeMap::MAX_KEY_BYTES {
            return Err(BadCatalog::BoundaryLength(key.len()));
        }
        boundaries.insert(Bytes::copy_from_slice(key));
    }
    if boundaries.len() >= MAX_RANGES {
        return Err(BadCatalog::BoundaryCount(boundaries.len()));
    }
    Ok(boundaries)
}
