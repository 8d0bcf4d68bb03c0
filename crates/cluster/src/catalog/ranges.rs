//! The ranges of keyspaces with placement `range`. Each journal is named by its partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::{Range, RangeMap};
use kvorum_record::KeyspaceId;
use kvorum_ring::{PartitionId, Placement};

use super::{Catalog, CatalogError, Keyspace, Mode};
use crate::{Layout, PoolId};

/// The most ranges of one keyspace.
pub const MAX_RANGES: usize = 1024;
/// The most journals that own the ranges of one keyspace.
pub const MAX_RANGE_JOURNALS: usize = 64;
/// The gossip label that names the journals which cannot be split although they should be. Each
/// word is `KEYSPACE_ID:PARTITION:CAUSE`. The cause `busy` is the lack of an idle thread.
#[doc(hidden)]
pub const UNSPLIT_LABEL: &str = "unsplit";
const DEFAULT_SPLIT_BYTES: u64 = 1 << 30;
const MIN_SPLIT_BYTES: u64 = 64 << 10;
/// Limits on the boundaries of all keyspaces together, because a catalog travels in one message.
const MAX_CATALOG_BOUNDARIES: usize = 16_384;
const MAX_CATALOG_BOUNDARY_BYTES: usize = 1 << 20;

impl Catalog {
    /// The ranges of the keyspace with this id or storage id, if its placement is `range`. The
    /// storage id that a conversion is filling has none.
    #[must_use]
    pub fn ranges(&self, id: KeyspaceId) -> Option<&Arc<RangeMap>> {
        self.owner(id)?.ranges.as_ref().filter(|_| !self.is_staged(id))
    }

    /// The size at which a journal of a keyspace with placement `range` gives a range away; `None`
    /// if no range moves by itself.
    #[must_use]
    pub fn split_bytes(&self, id: KeyspaceId) -> Option<u64> {
        let keyspace = self.owner(id).filter(|keyspace| keyspace.ranges.is_some())?;
        Some(keyspace.split_bytes.unwrap_or(DEFAULT_SPLIT_BYTES)).filter(|bytes| *bytes > 0)
    }

    /// With placement `range`, the partition whose journal owns a key.
    pub(crate) fn owner_of_key(&self, id: KeyspaceId, key: &[u8]) -> Option<PartitionId> {
        Some(PartitionId(self.ranges(id)?.owner(key) as u16))
    }

    /// The same for the next page of a range.
    pub fn owner_of_page(&self, id: KeyspaceId, range: &Range) -> Option<PartitionId> {
        Some(PartitionId(self.ranges(id)?.first_portion(range).journal as u16))
    }

    /// Whether the data under a keyspace's id or storage id can have keys in a partition.
    pub fn uses_partition(&self, id: KeyspaceId, partition: PartitionId) -> bool {
        match self.placement_of_storage(id) {
            Placement::Single(only) => only == partition,
            // The map names the target of a move only afterwards.
            Placement::Range(_) => {
                self.is_in_pool(id, partition) || self.may_have_used(id, partition)
            }
            _ => self.is_in_pool(id, partition),
        }
    }

    /// Whether requests to a keyspace may need a partition. That excludes the journals which its
    /// ranges have left for its own pool.
    #[must_use]
    pub(crate) fn needs_partition(&self, id: KeyspaceId, partition: PartitionId) -> bool {
        match self.ranges(id) {
            Some(ranges) if !self.is_in_pool(id, partition) => {
                ranges.ranges().any(|(_, journal)| journal == u32::from(partition.0))
            }
            _ => self.uses_partition(id, partition),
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

    /// The partitions that a `range` keyspace began with, and those that were claimed as targets
    /// of its moves. `None` if that is unknown, as for a keyspace from before peer protocol 16.
    #[must_use]
    pub fn claims(&self, id: KeyspaceId) -> Option<&BTreeSet<PartitionId>> {
        self.owner(id)?.claims.as_ref()
    }

    /// Sets [`Self::claims`], within this version.
    #[must_use]
    pub fn with_claims(mut self, id: KeyspaceId, claims: Option<BTreeSet<PartitionId>>) -> Self {
        if let Some(index) = self.index_of_id(id) {
            self.keyspaces[index].claims = claims;
        }
        self
    }

    /// Whether a partition may ever have held keys of the keyspace with this id or storage id,
    /// under its current placement. No range can move to another until it is
    /// [claimed](crate::KeyspaceChange::ClaimPartition).
    #[must_use]
    pub fn may_have_used(&self, id: KeyspaceId, partition: PartitionId) -> bool {
        let Some(keyspace) = self.owner(id) else { return true };
        let pool = self.pool_of(partition);
        if let Some(running) = self.conversion_of(keyspace.id) {
            return pool == PoolId::SHARED || pool == running.pool;
        }
        match (keyspace.placement, &keyspace.claims) {
            (Placement::Single(only), _) => only == partition,
            (Placement::Range(_), Some(claims)) => claims.contains(&partition),
            // Without claims, it is older than pools, and has begun in the shared one.
            (Placement::Range(_), None) => pool == PoolId::SHARED || pool == keyspace.pool,
            _ => pool == keyspace.pool,
        }
    }

    pub(super) fn claim_partition(
        &self,
        storage_id: KeyspaceId,
        partition: PartitionId,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let Some(keyspace) = self.by_storage_id(storage_id).cloned() else {
            let what = "the keyspace of a move was truncated or dropped";
            return Err(CatalogError::Unfit { what });
        };
        if !self.is_in_pool(keyspace.id, partition) {
            return Err(CatalogError::Unfit { what: "the target of a move is in another pool" });
        }
        let Some(mut claims) = keyspace.claims.clone() else { return Ok((self.clone(), keyspace)) };
        if !claims.insert(partition) {
            return Ok((self.clone(), keyspace));
        }
        Ok((self.at(self.version + 1).with_claims(keyspace.id, Some(claims)), keyspace))
    }

    /// Explains how to spread a `range` keyspace whose load is in one journal, if the layout has
    /// nodes that this journal cannot use, and it does not split by itself.
    pub fn range_warning(&self, keyspace: KeyspaceId, layout: &Layout) -> Option<String> {
        let partition = self.placement(keyspace).first_partition()?;
        let replicas = layout.wanted(self.in_pool(keyspace, partition)).len();
        if layout.nodes_for(self.pool(keyspace)) <= replicas || self.split_bytes(keyspace).is_some()
        {
            return None;
        }
        Some(range_remedy(&self.by_id(keyspace)?.name))
    }

    /// Adds the received or stored ranges of a keyspace, after [`Self::with_placements`]. A
    /// split size of 0 is off, and `None` the default.
    ///
    /// # Errors
    ///
    /// Fails if they do not fit its placement.
    pub fn with_ranges(
        mut self,
        id: KeyspaceId,
        ranges: RangeMap,
        split_bytes: Option<u64>,
    ) -> Result<Self, CatalogError> {
        let invalid = || CatalogError::Unfit { what: "the ranges do not fit the placement" };
        let index = self.index_of_id(id).ok_or_else(invalid)?;
        let keyspace = &mut self.keyspaces[index];
        if !matches!(keyspace.placement, Placement::Range(_)) {
            return Err(invalid());
        }
        check_partitions(&ranges)?;
        keyspace.ranges = Some(Arc::new(ranges));
        keyspace.split_bytes = split_bytes.filter(|bytes| *bytes != DEFAULT_SPLIT_BYTES);
        Ok(self)
    }

    /// The catalog version in which a keyspace with placement `range` was truncated, until its
    /// version floor is above all earlier versions. Its writes wait for that.
    #[must_use]
    pub fn pending_truncation(&self, id: KeyspaceId) -> Option<u64> {
        self.owner(id)?.pending_truncation
    }

    /// Sets [`Self::pending_truncation`], within this version.
    #[must_use]
    pub fn with_pending_truncation(mut self, id: KeyspaceId, version: Option<u64>) -> Self {
        if let Some(index) = self.index_of_id(id) {
            self.keyspaces[index].pending_truncation = version;
        }
        self
    }

    /// The keyspaces that still wait for a version floor, with the catalog versions of their
    /// truncations.
    pub fn pending_truncations(&self) -> impl Iterator<Item = (KeyspaceId, u64)> {
        let keyspaces = self.keyspaces.iter();
        keyspaces.filter_map(|keyspace| Some((keyspace.id, keyspace.pending_truncation?)))
    }

    /// The newest of the [pending truncations](Self::pending_truncations).
    pub fn last_pending_truncation(&self) -> Option<u64> {
        self.pending_truncations().map(|(_, version)| version).max()
    }

    /// The next version, in which these keyspaces have no pending truncation, and at least these
    /// version floors.
    pub fn with_truncations_ended(&self, floors: &[(KeyspaceId, u64)]) -> Self {
        let mut next = self.at(self.version + 1);
        for (id, floor) in floors {
            let Some(index) = self.index_of_id(*id) else { continue };
            let keyspace = &mut next.keyspaces[index];
            keyspace.pending_truncation = None;
            keyspace.version_floor = keyspace.version_floor.max(*floor);
        }
        next
    }

    /// Why a keyspace cannot take a move that adds two boundaries and a journal, if it cannot.
    /// Moves that run at the same time may still pass the limits by a little.
    #[must_use]
    pub fn obstacle_to_splitting(&self, id: KeyspaceId) -> Option<&'static str> {
        if self.ranges(id)?.ranges().count() + 2 > MAX_RANGES {
            Some("it has reached the limit of 1,024 ranges")
        } else if !self.has_room_for_ranges() {
            Some("all keyspaces together have reached 16,384 boundaries, or 1 MiB of them")
        } else {
            None
        }
    }

    pub(super) fn record_moves(
        &self,
        storage_id: KeyspaceId,
        reported: &RangeMap,
    ) -> Result<(Self, Keyspace), CatalogError> {
        // The journals of a later storage id have begun with the map of that moment.
        let keyspace = self.by_storage_id(storage_id).cloned();
        let (Some(keyspace), Some(ranges)) = (keyspace, self.ranges(storage_id)) else {
            return Err(CatalogError::Unfit {
                what: "the keyspace of a move was truncated or dropped",
            });
        };
        check_partitions(reported)?;
        let Some(merged) = ranges.merged(reported) else { return Ok((self.clone(), keyspace)) };
        let mut next = self.at(self.version + 1);
        next.keyspaces[self.index_of(&keyspace.name)?].set_ranges(merged);
        Ok((next, keyspace))
    }

    /// The next version, in which the journal of a `single` keyspace owns its only range.
    pub(super) fn with_one_range(&self, index: usize, partition: PartitionId) -> Self {
        let mut next = self.at(self.version + 1);
        next.keyspaces[index].placement = Placement::Range(partition);
        next.keyspaces[index].ranges = Some(one_range(partition));
        next
    }

    /// Checks that a catalog with the new keyspace `name` still fits into one message.
    pub(super) fn check_room_for_ranges(&self, name: &str) -> Result<(), CatalogError> {
        if self.has_room_for_ranges() {
            return Ok(());
        }
        let why = "all keyspaces together may have 16,384 boundaries of 1 MiB in total; use fewer \
                   or shorter keys for `--split-at`";
        Err(CatalogError::Placement { name: name.to_owned(), why: why.to_owned() })
    }

    fn has_room_for_ranges(&self) -> bool {
        let mut boundaries = 0;
        let mut bytes = 0;
        for keyspace in &self.keyspaces {
            let Some(ranges) = &keyspace.ranges else { continue };
            let starts = ranges.ranges().skip(1).map(|(range, _)| range.start);
            for key in starts.chain(self.awaited_pins(keyspace.id)) {
                boundaries += 1;
                bytes += key.len();
            }
        }
        boundaries <= MAX_CATALOG_BOUNDARIES && bytes <= MAX_CATALOG_BOUNDARY_BYTES
    }
}

impl Keyspace {
    /// Gives a new keyspace its placement and, with placement `range`, its ranges.
    pub(super) fn placed(
        self,
        placement: Placement,
        ranges: Option<&Arc<RangeMap>>,
    ) -> Result<Self, CatalogError> {
        let Placement::Range(partition) = placement else {
            if ranges.is_some() {
                return Err(CatalogError::Unfit { what: "the ranges do not fit the placement" });
            }
            return Ok(Self { placement, ..self });
        };
        if self.mode != Mode::Strong {
            let why = "placement `range` needs `--mode strong`".to_owned();
            return Err(CatalogError::Placement { name: self.name.to_string(), why });
        }
        let ranges = ranges.cloned().unwrap_or_else(|| one_range(partition));
        Ok(Self { placement: placement_of(&ranges)?, ranges: Some(ranges), ..self })
    }

    /// Whether this keyspace may have been created with the placement of `new`. The partitions do
    /// not matter, nor do the boundaries once a range has moved.
    pub(super) fn has_placement_of(&self, new: &Self) -> bool {
        if self.placement.name() != new.placement.name() {
            return false;
        }
        let (Some(stored), Some(requested)) = (&self.ranges, &new.ranges) else { return true };
        let has_moved = stored.versions().any(|version| version > 0);
        let bounds = |map: &RangeMap| map.ranges().map(|(range, _)| range).collect::<Vec<_>>();
        has_moved || bounds(stored) == bounds(requested)
    }

    /// Forgets all that only placement `range` has.
    pub(super) fn clear_ranges(&mut self) {
        self.ranges = None;
        self.split_bytes = None;
        self.pending_truncation = None;
        self.claims = None;
        self.pins = None;
    }

    pub(super) fn set_split_bytes(&mut self, bytes: u64) -> Result<(), CatalogError> {
        let name = self.name.to_string();
        if self.ranges.is_none() {
            let why = format!(
                "only placement `range` has a split size; run `kvctl keyspace convert {name} \
                 --placement range` first"
            );
            return Err(CatalogError::Placement { name, why });
        }
        if (1..MIN_SPLIT_BYTES).contains(&bytes) {
            let why = format!(
                "split-size must be at least 64 KiB, not {bytes} bytes; give it a unit, as in 1GiB"
            );
            return Err(CatalogError::Placement { name, why });
        }
        self.split_bytes = Some(bytes).filter(|bytes| *bytes != DEFAULT_SPLIT_BYTES);
        Ok(())
    }
}

fn one_range(partition: PartitionId) -> Arc<RangeMap> {
    let whole = RangeMap::new(vec![(Bytes::new(), partition.0.into())]);
    Arc::new(whole.expect("one range has all keys"))
}

/// What to do about a range that is far larger or busier than the others.
pub fn range_remedy(keyspace: &str) -> String {
    format!(
        "a range uses one replica set and one thread; see `kvctl keyspace ranges {keyspace}`, and \
         divide it with `kvctl keyspace split {keyspace} KEY`, or with `--split-size`"
    )
}

/// The placement of a new keyspace. It keeps that partition when its first range moves.
fn placement_of(ranges: &RangeMap) -> Result<Placement, CatalogError> {
    if ranges.ranges().count() > MAX_RANGES || ranges.journals().len() > MAX_RANGE_JOURNALS {
        return Err(CatalogError::Unfit {
            what: "at most 1,024 ranges in 64 journals are allowed",
        });
    }
    check_partitions(ranges)?;
    Ok(Placement::Range(PartitionId(ranges.owner(&[]) as u16)))
}

fn check_partitions(ranges: &RangeMap) -> Result<(), CatalogError> {
    if ranges.journals().last() > Some(&u16::MAX.into()) {
        return Err(CatalogError::Unfit { what: "a placement names no partition" });
    }
    Ok(())
}
