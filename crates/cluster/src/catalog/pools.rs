//! Which [pool](crate::PoolId) each keyspace is in, and the record of a change of its replicas.

use std::sync::Arc;

use kvorum_journal::RangeMap;
use kvorum_record::KeyspaceId;
use kvorum_ring::{PartitionId, Partitions, Placement};

use super::{Catalog, CatalogError, Keyspace};
use crate::PoolId;

/// A change of a keyspace's replicas. It lasts until every member has deleted the copies that it
/// should no longer have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Relocation {
    /// The catalog version that last changed the keyspace's pool or replication.
    pub since: u64,
    /// The storage id of the data that a conversion has left in the shared pool.
    pub former_storage_id: Option<KeyspaceId>,
    /// Whether journals in the shared pool may still have rows of the keyspace.
    pub awaits_ranges: bool,
}

impl Catalog {
    /// The pool of the data under a keyspace's id or storage id, even that of a conversion.
    #[must_use]
    #[inline]
    pub fn pool(&self, id: KeyspaceId) -> PoolId {
        if self.pooled.is_none() {
            return PoolId::SHARED;
        }
        match self.conversion().filter(|running| running.storage_id == id) {
            Some(staged) => staged.pool,
            None => self.owner(id).map_or(PoolId::SHARED, |keyspace| keyspace.pool),
        }
    }

    /// The partition of a keyspace's pool that covers the same part of the hash space. Clients and
    /// scans number the partitions of every keyspace from 0.
    #[must_use]
    #[inline]
    pub fn in_pool(&self, id: KeyspaceId, partition: PartitionId) -> PartitionId {
        match self.pooled {
            Some(hash_space) => self.pool(id).counterpart(partition, hash_space),
            None => partition,
        }
    }

    /// Whether a partition is in the pool of the keyspace with this id or storage id.
    #[must_use]
    #[inline]
    pub fn is_in_pool(&self, id: KeyspaceId, partition: PartitionId) -> bool {
        self.pool_of(partition) == self.pool(id)
    }

    #[inline]
    pub(super) fn pool_of(&self, partition: PartitionId) -> PoolId {
        self.pooled.map_or(PoolId::SHARED, |hash_space| PoolId::of(partition, hash_space))
    }

    /// The number of partitions in each pool, once a keyspace has had one.
    #[must_use]
    pub fn pool_partitions(&self) -> Option<Partitions> {
        self.pooled
    }

    /// The unfinished change of a keyspace's replicas. One that copies the keyspace begins as a
    /// [conversion](Self::conversion).
    #[must_use]
    pub fn relocation(&self, keyspace: KeyspaceId) -> Option<Relocation> {
        self.by_id(keyspace)?.relocation
    }

    /// All keyspaces that have a [relocation](Self::relocation).
    pub fn relocations(&self) -> impl Iterator<Item = (KeyspaceId, Relocation)> {
        let keyspaces = self.keyspaces.iter();
        keyspaces.filter_map(|keyspace| Some((keyspace.id, keyspace.relocation?)))
    }

    /// The next version, in which the relocations of these keyspaces have ended.
    #[must_use]
    pub fn with_relocations_ended(&self, keyspaces: &[KeyspaceId]) -> Self {
        let mut next = self.at(self.version + 1);
        for keyspace in &mut next.keyspaces {
            if keyspaces.contains(&keyspace.id) {
                keyspace.relocation = None;
            }
        }
        next
    }

    /// Adds received or stored pools to a catalog from [`Self::from_parts`].
    ///
    /// # Errors
    /// Fails if the parts are inconsistent.
    pub fn with_pools(
        mut self,
        hash_space: Option<Partitions>,
        keyspaces: impl IntoIterator<Item = (KeyspaceId, PoolId, Option<Relocation>)>,
    ) -> Result<Self, CatalogError> {
        let invalid = || CatalogError::Unfit { what: "the pools are inconsistent" };
        let max_pools = hash_space.map_or(0, crate::pool::max_pools);
        for (id, pool, relocation) in keyspaces {
            let index = self.index_of_id(id).ok_or_else(invalid)?;
            if usize::from(pool.0) > max_pools {
                return Err(invalid());
            }
            self.keyspaces[index].pool = pool;
            self.keyspaces[index].relocation = relocation;
        }
        Ok(Self { pooled: hash_space, ..self })
    }

    /// Whether a keyspace has its data in a pool, or is being copied there.
    pub(crate) fn uses_pool(&self, pool: PoolId) -> bool {
        self.keyspaces.iter().any(|keyspace| keyspace.pool == pool)
            || self.conversion().is_some_and(|running| running.pool == pool)
    }

    /// Puts a keyspace that this version creates into a pool.
    pub(crate) fn with_new_keyspace_in(
        mut self,
        id: KeyspaceId,
        pool: PoolId,
        hash_space: Partitions,
    ) -> Self {
        self.pooled = Some(hash_space);
        let keyspace = self.keyspace_mut(id);
        keyspace.pool = pool;
        keyspace.placement = pool.placement(keyspace.placement, hash_space);
        if let Some(ranges) = &mut keyspace.ranges {
            let starts = ranges.ranges().map(|(range, journal)| {
                let partition = pool.counterpart(PartitionId(journal as u16), hash_space);
                (range.start, partition.0.into())
            });
            *ranges = Arc::new(RangeMap::new(starts.collect()).expect("the boundaries stay"));
        }
        self
    }

    /// The next version, in which a keyspace of the shared pool begins to leave it for `pool`.
    /// Ranges move there one by one. Any other placement is converted, and stays what it is.
    pub(crate) fn with_keyspace_leaving_for(
        &self,
        id: KeyspaceId,
        pool: PoolId,
        hash_space: Partitions,
    ) -> Self {
        let pooled = Self { pooled: Some(hash_space), ..self.clone() };
        if self.ranges(id).is_none() {
            return pooled.with_attempt_in(id, self.placement(id), pool);
        }
        let mut next = pooled.at(self.version + 1);
        let since = next.version;
        let keyspace = next.keyspace_mut(id);
        keyspace.pool = pool;
        keyspace.relocation =
            Some(Relocation { since, former_storage_id: None, awaits_ranges: true });
        next
    }

    /// The next version, in which the replicas of a keyspace's own pool begin to move.
    pub(crate) fn with_pool_changed(&self, id: KeyspaceId) -> Self {
        let mut next = self.at(self.version + 1);
        let since = next.version;
        let keyspace = next.keyspace_mut(id);
        let first = Relocation { since, former_storage_id: None, awaits_ranges: false };
        // What an earlier change has left behind must still be deleted.
        keyspace.relocation = Some(Relocation { since, ..keyspace.relocation.unwrap_or(first) });
        next
    }

    pub(super) fn record_ranges_left(
        &self,
        storage_id: KeyspaceId,
    ) -> Result<(Self, Keyspace), CatalogError> {
        // A truncation starts new journals with the map of that moment.
        let Some(keyspace) = self.by_storage_id(storage_id).cloned() else {
            let what = "the keyspace of a move was truncated or dropped";
            return Err(CatalogError::Unfit { what });
        };
        let Some(relocation) = keyspace.relocation.filter(|pending| pending.awaits_ranges) else {
            return Ok((self.clone(), keyspace));
        };
        if self.ranges_outside_pool(keyspace.id) > 0 {
            return Err(CatalogError::Unfit { what: "a range is still outside its pool" });
        }
        let mut next = self.at(self.version + 1);
        next.keyspace_mut(keyspace.id).relocation =
            Some(Relocation { awaits_ranges: false, ..relocation });
        Ok((next, keyspace))
    }

    /// The number of a keyspace's ranges that have yet to move into its pool.
    #[must_use]
    pub fn ranges_outside_pool(&self, keyspace: KeyspaceId) -> usize {
        let Some(ranges) = self.ranges(keyspace) else { return 0 };
        let owners = ranges.ranges().map(|(_, journal)| PartitionId(journal as u16));
        owners.filter(|partition| !self.is_in_pool(keyspace, *partition)).count()
    }

    /// A placement whose partition, if it names one, is in `pool`.
    pub(super) fn placement_in(&self, pool: PoolId, placement: Placement) -> Placement {
        self.pooled.map_or(placement, |hash_space| pool.placement(placement, hash_space))
    }

    fn keyspace_mut(&mut self, id: KeyspaceId) -> &mut Keyspace {
        let index = self.index_of_id(id).expect("the keyspace was just looked up");
        &mut self.keyspaces[index]
    }
}
