//! The keyspace notifications that are switched on. Only the Redis protocol interprets the bits.

use super::{Catalog, CatalogChange, CatalogError, Keyspace, KeyspaceChange};
use crate::KeyspaceId;

impl Catalog {
    /// The notification bits of the keyspace with this id or storage id; 0 without journals.
    #[must_use]
    pub fn notifications(&self, id: KeyspaceId) -> u32 {
        self.entry(id).map_or(0, |entry| entry.notifications)
    }

    /// Adds received or stored notification bits to a catalog from [`Self::with_placements`].
    ///
    /// # Errors
    /// Fails if the keyspace is missing, or if a bit is set and it has no journals.
    pub fn with_notifications(mut self, name: &str, bits: u32) -> Result<Self, CatalogError> {
        let index = self.index_of(name)?;
        if bits != 0 && !self.has_journals(self.keyspaces[index].id) {
            let why = format!(
                "notifications need a strong keyspace with placement `single` or `tag`; run \
                 `kvctl keyspace convert {name} --placement single`"
            );
            return Err(CatalogError::Placement { name: name.to_owned(), why });
        }
        self.entries[index].notifications = bits;
        Ok(self)
    }

    pub(super) fn apply_with_notifications(
        &self,
        change: &KeyspaceChange,
        bits: u32,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let (next, keyspace) = self.apply(change)?;
        if next.notifications(keyspace.id) == bits {
            return Ok((next, keyspace));
        }
        let is_alteration =
            matches!(change, KeyspaceChange::Define { change: CatalogChange::Alter { .. }, .. });
        // Creating a keyspace again must not change its settings.
        if !is_alteration && self.by_id(keyspace.id).is_some() {
            return Err(CatalogError::Exists { name: keyspace.name.to_string() });
        }
        Ok((next.at(self.version + 1).with_notifications(&keyspace.name, bits)?, keyspace))
    }

    pub(super) fn set_notifications(
        &self,
        name: &str,
        bits: u32,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let keyspace = self.keyspaces[self.index_of(name)?].clone();
        if self.notifications(keyspace.id) == bits {
            return Ok((self.clone(), keyspace));
        }
        Ok((self.at(self.version + 1).with_notifications(name, bits)?, keyspace))
    }
}
