//! The ranges of keyspaces with placement `range`. Each journal is named by its partition.

use std::sync::Arc;

use kvorum_journal::{Range, RangeMap};
use kvorum_ring::{PartitionId, Placement};

use super::{Catalog, CatalogError, Keyspace, KeyspaceChange};
use crate::{KeyspaceId, Layout};

/// The first peer protocol with placement `range`.
pub const RANGES_PROTOCOL: u32 = 15;
/// The most ranges of one keyspace.
pub const MAX_RANGES: usize = 1024;
/// The most journals that own the ranges of one keyspace.
pub const MAX_RANGE_JOURNALS: usize = 64;
/// Limits on the boundaries of all keyspaces together, because a catalog travels in one message.
const MAX_CATALOG_BOUNDARIES: usize = 16_384;
const MAX_CATALOG_BOUNDARY_BYTES: usize = 1 << 20;

impl Catalog {
    /// The ranges of the keyspace with this id or storage id, if its placement is `range`.
    #[must_use]
    pub fn ranges(&self, id: KeyspaceId) -> Option<&Arc<RangeMap>> {
        self.entry(id)?.ranges.as_ref()
    }

    /// With placement `range`, the partition whose journal owns a key.
    pub(crate) fn owner_of_key(&self, id: KeyspaceId, key: &[u8]) -> Option<PartitionId> {
        Some(PartitionId(self.ranges(id)?.owner(key) as u16))
    }

    /// The same for the next page of a range.
    pub(crate) fn owner_of_page(&self, id: KeyspaceId, range: &Range) -> Option<PartitionId> {
        Some(PartitionId(self.ranges(id)?.first_portion(range).journal as u16))
    }

    /// Whether the data under a keyspace's id or storage id can have keys in a partition.
    #[must_use]
    pub fn uses_partition(&self, id: KeyspaceId, partition: PartitionId) -> bool {
        match self.placement_of_storage(id) {
            Placement::Single(only) => only == partition,
            Placement::Range(_) => {
                self.ranges(id).is_some_and(|ranges| ranges.has_journal(partition.0.into()))
            }
            _ => true,
        }
    }

    /// The partitions that were chosen for a `single` or `range` keyspace, in ascending order.
    /// Other placements have none, because they use all.
    #[must_use]
    pub fn chosen_partitions(&self, keyspace: KeyspaceId) -> Vec<PartitionId> {
        match self.ranges(keyspace) {
            Some(ranges) => {
                ranges.journals().into_iter().map(|journal| PartitionId(journal as u16)).collect()
            }
            None => self.placement(keyspace).first_partition().into_iter().collect(),
        }
    }

    /// Explains how to spread a `range` keyspace whose load is in one journal, if the layout has
    /// nodes that this journal cannot use.
    pub(crate) fn range_warning(&self, keyspace: KeyspaceId, layout: &Layout) -> Option<String> {
        let partition = self.placement(keyspace).first_partition()?;
        let nodes = layout.members().iter().filter(|member| member.weight > 0).count();
        if nodes <= layout.wanted(partition).len() {
            return None;
        }
        Some(range_remedy(&self.by_id(keyspace)?.name))
    }

    /// Adds the received or stored ranges of a keyspace, after [`Self::with_placements`].
    ///
    /// # Errors
    ///
    /// Fails if they do not fit its placement.
    pub fn with_ranges(mut self, id: KeyspaceId, ranges: RangeMap) -> Result<Self, CatalogError> {
        let invalid = || CatalogError::Unfit { what: "the ranges do not fit the placement" };
        let index = self.index_of_id(id).ok_or_else(invalid)?;
        if self.entries[index].placement != placement_of(&ranges)? {
            return Err(invalid());
        }
        self.entries[index].ranges = Some(Arc::new(ranges));
        Ok(self)
    }

    pub(super) fn place_in_ranges(
        &self,
        create: &KeyspaceChange,
        ranges: &Arc<RangeMap>,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let (mut next, keyspace) = self.place(create, placement_of(ranges)?)?;
        if !next.is_strong(keyspace.id) {
            let why = "placement `range` needs `--mode strong`".to_owned();
            return Err(CatalogError::Placement { name: keyspace.name.to_string(), why });
        }
        let index = next.index_of(&keyspace.name)?;
        let stored = next.entries[index].ranges.get_or_insert_with(|| Arc::clone(ranges));
        if !stored.ranges().map(|(range, _)| range).eq(ranges.ranges().map(|(range, _)| range)) {
            return Err(CatalogError::Exists { name: keyspace.name.to_string() });
        }
        if !next.has_room_for_ranges() {
            let why = "all keyspaces together may have 16,384 boundaries of 1 MiB in total; use \
                       fewer or shorter keys for `--split-at`";
            let name = keyspace.name.to_string();
            return Err(CatalogError::Placement { name, why: why.to_owned() });
        }
        Ok((next, keyspace))
    }

    fn has_room_for_ranges(&self) -> bool {
        let mut boundaries = 0;
        let mut bytes = 0;
        for ranges in self.entries.iter().filter_map(|entry| entry.ranges.as_ref()) {
            for (range, _) in ranges.ranges().skip(1) {
                boundaries += 1;
                bytes += range.start.len();
            }
        }
        boundaries <= MAX_CATALOG_BOUNDARIES && bytes <= MAX_CATALOG_BOUNDARY_BYTES
    }
}

/// What to do about a range that is far larger or busier than the others.
pub(crate) fn range_remedy(keyspace: &str) -> String {
    format!(
        "a range uses one replica set and one thread; see `kvctl keyspace ranges {keyspace}`, and \
         copy the keys into a keyspace whose `--split-at` divides that range"
    )
}

fn placement_of(ranges: &RangeMap) -> Result<Placement, CatalogError> {
    let journals = ranges.journals();
    if ranges.ranges().count() > MAX_RANGES || journals.len() > MAX_RANGE_JOURNALS {
        return Err(CatalogError::Unfit {
            what: "at most 1,024 ranges in 64 journals are allowed",
        });
    }
    if journals.last() > Some(&u16::MAX.into()) {
        return Err(CatalogError::Unfit { what: "a placement names no partition" });
    }
    Ok(Placement::Range(PartitionId(ranges.owner(&[]) as u16)))
}
