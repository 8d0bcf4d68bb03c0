//! Storage ids: the ids in stored keys. A keyspace starts with its own id as its storage id, and
//! each truncation gives it a fresh one. The old one is then *retired*, like the id of a dropped
//! keyspace: replicas refuse it and delete its data.
//!
//! Fresh ids come from a ring above the keyspace ids, so truncation never runs out of them.

use core::ops::RangeInclusive;
use std::collections::BTreeMap;

use kvorum_record::KeyspaceId;

use super::{Catalog, CatalogError, MAX_KEYSPACE_ID};
use crate::Keyspace;

/// The number of ids in the ring, which starts at [`MAX_KEYSPACE_ID`] and excludes `u32::MAX`.
const RING: u64 = (u32::MAX - MAX_KEYSPACE_ID) as u64;
/// This many ids ahead of the counter never count as retired: a later catalog may use them.
const AHEAD: u64 = 1 << 26;
/// Truncations are more frequent than new keyspaces, so a recovery skips this many times more ids.
const JUMP_FACTOR: u64 = 1 << 8;

/// The storage ids of the keyspaces that have been truncated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StorageIds {
    /// The number of ring positions used or skipped so far. It does not wrap.
    counter: u64,
    by_keyspace: BTreeMap<KeyspaceId, KeyspaceId>,
    /// The inverse of `by_keyspace`, and the id that a conversion is filling.
    owners: BTreeMap<KeyspaceId, KeyspaceId>,
}

impl StorageIds {
    /// The keyspace that has this id of the ring.
    #[inline]
    pub(super) fn owner(&self, id: KeyspaceId) -> Option<KeyspaceId> {
        self.owners.get(&id).copied()
    }

    /// Gives a keyspace a fresh storage id.
    pub(super) fn renew(&mut self, keyspace: KeyspaceId) {
        self.retire(keyspace);
        let id = self.stage(keyspace);
        self.switch(keyspace, id);
    }

    /// Gives a keyspace a second live id, which requests do not use.
    pub(super) fn stage(&mut self, keyspace: KeyspaceId) -> KeyspaceId {
        while self.owners.contains_key(&id_at(self.counter)) {
            self.counter += 1;
        }
        let id = id_at(self.counter);
        self.owners.insert(id, keyspace);
        self.counter += 1;
        id
    }

    /// Adds a received or stored id from [`Self::stage`], and returns whether it is valid.
    pub(super) fn restore_staged(&mut self, keyspace: KeyspaceId, id: KeyspaceId) -> bool {
        self.assigned().any(|range| range.contains(&id.0))
            && self.owners.insert(id, keyspace).is_none()
    }

    /// Makes a staged id the keyspace's only one.
    pub(super) fn switch(&mut self, keyspace: KeyspaceId, id: KeyspaceId) {
        self.retire(keyspace);
        self.by_keyspace.insert(keyspace, id);
    }

    /// Retires a keyspace's storage id, if it is from the ring.
    pub(super) fn retire(&mut self, keyspace: KeyspaceId) {
        if let Some(id) = self.by_keyspace.remove(&keyspace) {
            self.release(id);
        }
    }

    pub(super) fn release(&mut self, id: KeyspaceId) {
        self.owners.remove(&id);
        // The counter has come around and is about to reach the id. Skip it, so that its data is
        // deleted long before it is used again.
        let distance = self.distance_to(id);
        if distance < AHEAD {
            self.counter += distance + 1;
        }
    }

    /// Skips the ids that lost voters may have assigned, given the jump of the keyspace ids.
    pub(super) fn recovered(&self, jump: u32) -> Self {
        Self { counter: self.counter + u64::from(jump) * JUMP_FACTOR, ..self.clone() }
    }

    /// How far the counter must advance to reach an id of the ring.
    fn distance_to(&self, id: KeyspaceId) -> u64 {
        (u64::from(id.0 - MAX_KEYSPACE_ID) + RING - self.counter % RING) % RING
    }

    /// The ids of the ring that are live or retired, in ascending order.
    fn assigned(&self) -> impl Iterator<Item = RangeInclusive<u32>> {
        let count = self.counter.min(RING - AHEAD);
        let ends = (count > 0).then(|| (id_at(self.counter - count).0, id_at(self.counter - 1).0));
        let ranges = match ends {
            None => [None, None],
            Some((first, last)) if first <= last => [Some(first..=last), None],
            Some((first, last)) => [Some(MAX_KEYSPACE_ID..=last), Some(first..=u32::MAX - 1)],
        };
        ranges.into_iter().flatten()
    }
}

fn id_at(counter: u64) -> KeyspaceId {
    KeyspaceId(MAX_KEYSPACE_ID + (counter % RING) as u32)
}

impl Catalog {
    /// The id in the stored keys of the keyspace `id`, if that exists.
    #[must_use]
    #[inline]
    pub fn storage_id(&self, id: KeyspaceId) -> Option<KeyspaceId> {
        self.storage.by_keyspace.get(&id).copied().or_else(|| self.by_id(id).map(|it| it.id))
    }

    /// Changes whenever a storage id is assigned, by a new keyspace or by a truncation.
    #[inline]
    pub fn storage_epoch(&self) -> u64 {
        u64::from(self.next_id) << 32 | u64::from(self.storage.counter as u32)
    }

    /// The storage id of a keyspace, if this catalog shows that it had the same one at `epoch`.
    pub fn storage_id_since(&self, keyspace: KeyspaceId, epoch: u64) -> Option<KeyspaceId> {
        let id = self.storage_id(keyspace)?;
        let assigned_since = u64::from((self.storage.counter as u32).wrapping_sub(epoch as u32));
        let existed = (keyspace.0 + 1..=self.next_id).contains(&((epoch >> 32) as u32));
        let is_past = assigned_since <= u64::from(u32::MAX / 2);
        let is_older = id == keyspace || RING - self.storage.distance_to(id) > assigned_since;
        (existed && is_past && is_older).then_some(id)
    }

    /// Looks a keyspace up by its current storage id.
    #[must_use]
    #[inline]
    pub fn by_storage_id(&self, id: KeyspaceId) -> Option<&Keyspace> {
        match self.storage.owners.get(&id) {
            Some(owner) => self.by_id(*owner),
            None => self.by_id(id).filter(|_| !self.storage.by_keyspace.contains_key(&id)),
        }
    }

    /// The storage id of every keyspace, and that of a conversion, in ascending order.
    #[inline]
    pub fn storage_ids(&self) -> impl Iterator<Item = KeyspaceId> + Clone + '_ {
        let ids = self.keyspaces.iter().map(|keyspace| keyspace.id);
        let original = ids.filter(|id| !self.storage.by_keyspace.contains_key(id));
        original.chain(self.storage.owners.keys().copied())
    }

    /// Whether the data under a storage id belongs to a dropped or truncated keyspace. An id that
    /// is neither live nor retired may come from a later catalog.
    #[must_use]
    #[inline]
    pub fn is_retired(&self, id: KeyspaceId) -> bool {
        self.by_storage_id(id).is_none() && self.assigned().any(|range| range.contains(&id.0))
    }

    /// All retired storage ids, as ranges in ascending order. Their number depends on the number of
    /// keyspaces, not on the number of truncations.
    #[must_use]
    pub fn retired_ids(&self) -> Vec<RangeInclusive<u32>> {
        let mut gaps = Vec::new();
        for range in self.assigned() {
            let mut start = *range.start();
            for live in self.storage_ids().filter(|id| range.contains(&id.0)) {
                gaps.push(start..=live.0 - 1);
                start = live.0 + 1;
            }
            gaps.push(start..=*range.end());
        }
        gaps.retain(|gap| !gap.is_empty());
        gaps
    }

    fn assigned(&self) -> impl Iterator<Item = RangeInclusive<u32>> {
        core::iter::once(1..=self.next_id - 1).chain(self.storage.assigned())
    }

    /// Whether a truncation, in this catalog or a later one, may have assigned or retired the id.
    #[inline]
    pub fn is_from_truncation(&self, id: KeyspaceId) -> bool {
        id.0 >= MAX_KEYSPACE_ID || self.storage.by_keyspace.contains_key(&id)
    }

    /// Whether the keyspace `keyspace` may have had, or may later have, the storage id `id`.
    #[inline]
    pub fn may_store(&self, keyspace: KeyspaceId, id: KeyspaceId) -> bool {
        id == keyspace || (id.0 >= MAX_KEYSPACE_ID && !self.storage.owners.contains_key(&id))
    }

    /// The counter from which truncations take fresh storage ids.
    #[must_use]
    #[inline]
    pub fn storage_counter(&self) -> u64 {
        self.storage.counter
    }

    /// Adds received or stored storage ids to a catalog from [`Self::from_parts`]. `ids` has the id
    /// and the storage id of each truncated keyspace.
    ///
    /// # Errors
    /// Fails if the parts are inconsistent.
    pub fn with_storage_ids(
        self,
        counter: u64,
        ids: impl IntoIterator<Item = (KeyspaceId, KeyspaceId)>,
    ) -> Result<Self, CatalogError> {
        let mut storage = StorageIds { counter, ..StorageIds::default() };
        let assigned = u64::from(MAX_KEYSPACE_ID)..u64::from(MAX_KEYSPACE_ID) + counter.min(RING);
        let mut is_valid = counter <= u64::MAX / 2;
        for (keyspace, id) in ids {
            is_valid &= self.by_id(keyspace).is_some()
                && assigned.contains(&u64::from(id.0))
                && storage.by_keyspace.insert(keyspace, id).is_none()
                && storage.owners.insert(id, keyspace).is_none();
        }
        match is_valid {
            true => Ok(Self { storage, ..self }),
            false => Err(CatalogError::Unfit { what: "the storage ids are inconsistent" }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DEFAULT_KEYSPACE, KeyspaceChange, Mode};
    use kvorum_record::Secret;
    use kvorum_ring::Placement;

    const CARTS: KeyspaceId = KeyspaceId(2);
    const FIRST: u32 = MAX_KEYSPACE_ID;

    fn catalog() -> Catalog {
        let create = KeyspaceChange::create("carts", Mode::Lww, Placement::Key);
        Catalog::found(Secret([7; 32])).apply(&create).unwrap().0
    }

    fn truncate(catalog: &Catalog, names: &[&str]) -> Result<Catalog, CatalogError> {
        let names = names.iter().map(|name| (*name).into()).collect();
        Ok(catalog.apply(&KeyspaceChange::Truncate { names })?.0)
    }

    #[test]
    fn truncations_use_no_keyspace_ids_and_their_gaps_coalesce() {
        let mut catalog = truncate(&catalog(), &["carts", "default"]).unwrap();
        for _ in 0..1000 {
            catalog = truncate(&catalog, &["default"]).unwrap();
        }
        assert_eq!(catalog.next_id(), 3);
        assert!(catalog.storage_ids().eq([FIRST, FIRST + 1001].map(KeyspaceId)));
        assert_eq!(catalog.retired_ids(), [1..=2, FIRST + 1..=FIRST + 1000]);
        assert!(!catalog.is_retired(KeyspaceId(FIRST + 1002)));
        assert_eq!(catalog.by_storage_id(KeyspaceId(FIRST)), catalog.by_id(CARTS));
        assert_eq!(catalog.by_storage_id(CARTS), None);
        let dropped = catalog.apply(&KeyspaceChange::Drop { name: "carts".into() }).unwrap().0;
        assert_eq!(dropped.retired_ids(), [1..=2, FIRST..=FIRST + 1000]);
        assert!(truncate(&dropped, &["default", "carts"]).is_err());
        assert!(truncate(&dropped, &[]).is_err());
    }

    #[test]
    fn the_counter_wraps_and_skips_live_ids() {
        let mut catalog =
            catalog().with_storage_ids(RING - 1, [(CARTS, KeyspaceId(FIRST))]).unwrap();
        for expected in [u32::MAX - 1, FIRST + 1, FIRST + 2] {
            assert!(!catalog.is_retired(KeyspaceId(expected)));
            catalog = truncate(&catalog, &["default"]).unwrap();
            assert_eq!(catalog.storage_id(DEFAULT_KEYSPACE), Some(KeyspaceId(expected)));
        }
        let behind = FIRST + 3 + AHEAD as u32;
        assert_eq!(catalog.retired_ids(), [1..=2, FIRST + 1..=FIRST + 1, behind..=u32::MAX - 1]);
    }

    #[test]
    fn an_id_just_ahead_of_the_counter_is_retired_and_not_reused() {
        let old = KeyspaceId(FIRST + 5);
        let catalog = catalog().with_storage_ids(RING, [(CARTS, old)]).unwrap();
        let catalog = truncate(&catalog, &["carts"]).unwrap();
        assert!(catalog.is_retired(old));
        assert_eq!(catalog.storage_id(CARTS), Some(KeyspaceId(FIRST + 6)));
    }

    #[test]
    fn a_recovery_retires_the_ids_that_lost_voters_may_have_assigned() {
        let lost = truncate(&catalog(), &["carts"]).unwrap().storage_id(CARTS).unwrap();
        let recovered = catalog().recovered(1, Secret([7; 32]));
        assert!(recovered.is_retired(lost));
        assert!(truncate(&recovered, &["carts"]).unwrap().storage_id(CARTS) > Some(lost));
    }
}
