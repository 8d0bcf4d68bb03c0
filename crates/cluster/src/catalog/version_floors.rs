//! The version floors of strong keyspaces, which keep fencing tokens rising across a restore.
//! `docs/internals/strong.md` explains why a raised floor binds all leaders.

use kvorum_record::KeyspaceId;
use kvorum_vclock::Timestamp;

use super::{Catalog, CatalogError, Keyspace, Mode};

/// How far a floor may be ahead of the clock. Tombstones above it stay until the clock passes them.
const MAX_AHEAD_MS: u64 = 365 * 24 * 60 * 60 * 1000;
/// Leaves more versions above a floor than can ever be issued.
const MAX_FLOOR: u64 = u64::MAX / 2;

impl Catalog {
    /// The version above which leaders issue all versions of the keyspace with this id or current
    /// storage id; 0 if it has no floor.
    #[must_use]
    pub fn version_floor(&self, id: KeyspaceId) -> u64 {
        self.owner(id).map_or(0, |keyspace| keyspace.version_floor)
    }

    /// Adds received or stored floors to a catalog from [`Self::from_parts`]. 0 is no floor.
    ///
    /// # Errors
    /// Fails if a floor is out of range or belongs to no strong keyspace.
    pub fn with_version_floors(
        mut self,
        floors: impl IntoIterator<Item = (KeyspaceId, u64)>,
    ) -> Result<Self, CatalogError> {
        for (id, floor) in floors.into_iter().filter(|(_, floor)| *floor > 0) {
            let keyspace = self.index_of_id(id).map(|index| &mut self.keyspaces[index]);
            let keyspace =
                keyspace.filter(|keyspace| keyspace.mode == Mode::Strong && floor <= MAX_FLOOR);
            let what = "a version floor is out of range, or has no strong keyspace";
            keyspace.ok_or(CatalogError::Unfit { what })?.version_floor = floor;
        }
        Ok(self)
    }

    pub(super) fn raise_version_floor(
        &self,
        name: &str,
        version: u64,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let keyspace = self.keyspaces[self.index_of(name)?].clone();
        if !self.is_strong(keyspace.id) {
            return Err(CatalogError::NoVersions { name: name.to_owned() });
        }
        if version <= self.version_floor(keyspace.id) {
            return Ok((self.clone(), keyspace));
        }
        Ok((self.at(self.version + 1).with_version_floors([(keyspace.id, version)])?, keyspace))
    }
}

/// Refuses a requested floor that no working clock explains, because a floor cannot be lowered.
pub fn check_version_floor(version: u64, now_ms: u64) -> Result<(), CatalogError> {
    match Timestamp::from_bits(version).millis() > now_ms.saturating_add(MAX_AHEAD_MS) {
        true => Err(CatalogError::DistantFloor { version }),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DEFAULT_KEYSPACE, KeyspaceChange};
    use kvorum_ring::Placement;

    const LOCKS: KeyspaceId = KeyspaceId(2);

    fn after(catalog: &Catalog, change: impl Into<KeyspaceChange>) -> Catalog {
        catalog.apply(&change.into()).unwrap().0
    }

    fn create() -> KeyspaceChange {
        KeyspaceChange::create("locks", Mode::Strong, Placement::Key)
    }

    fn raise(name: &str, version: u64) -> KeyspaceChange {
        KeyspaceChange::RaiseVersionFloor { name: name.into(), version }
    }

    #[test]
    fn a_floor_only_rises_and_lasts_until_the_keyspace_is_dropped() {
        let raised = after(&after(&Catalog::default(), create()), raise("locks", 70));
        assert_eq!((raised.version_floor(LOCKS), raised.version_floor(DEFAULT_KEYSPACE)), (70, 0));
        assert_eq!(after(&raised, raise("locks", 69)), raised);
        assert_eq!(after(&raised, create()), raised);
        let truncated = after(&raised, KeyspaceChange::Truncate { names: vec!["locks".into()] });
        let storage_id = truncated.storage_id(LOCKS).unwrap();
        assert_eq!([LOCKS, storage_id].map(|id| truncated.version_floor(id)), [70, 70]);
        let dropped = after(&truncated, KeyspaceChange::Drop { name: "locks".into() });
        assert_eq!(dropped.version_floor(LOCKS), 0);
    }

    #[test]
    fn a_floor_needs_a_strong_keyspace_and_room_above_it() {
        let catalog = after(&Catalog::default(), create());
        let error = |change| catalog.apply(&change).unwrap_err();
        assert!(matches!(error(raise("default", 1)), CatalogError::NoVersions { .. }));
        assert!(matches!(error(raise("other", 1)), CatalogError::Missing { .. }));
        assert!(matches!(error(raise("locks", u64::MAX)), CatalogError::Unfit { .. }));
        assert!(check_version_floor((1000 + MAX_AHEAD_MS) << 16, 1000).is_ok());
        assert!(check_version_floor((1001 + MAX_AHEAD_MS) << 16, 1000).is_err());
    }
}
