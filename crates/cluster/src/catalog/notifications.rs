//! The keyspace notifications that are switched on. Only the Redis protocol interprets the bits.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_record::KeyspaceId;

use super::{Catalog, CatalogError};

impl Catalog {
    /// The notification bits of the keyspace with this id or storage id; 0 without journals.
    #[must_use]
    pub fn notifications(&self, id: KeyspaceId) -> u32 {
        if let Some(own) = self.own_notifications(id) {
            return own;
        }
        if self.default_notifications.is_empty() || !self.has_journals(id) {
            return 0;
        }
        let keyspace = self.by_id(id).or_else(|| self.by_storage_id(id));
        let default = keyspace.and_then(|keyspace| self.default_notifications.get(&keyspace.name));
        default.copied().unwrap_or(0)
    }

    /// The same if the keyspace has a setting of its own.
    #[must_use]
    pub fn own_notifications(&self, id: KeyspaceId) -> Option<u32> {
        self.owner(id)?.notifications
    }

    /// By name, the bits of keyspaces that have no setting of their own, or do not exist yet.
    #[must_use]
    pub fn default_notifications(&self) -> &BTreeMap<Arc<str>, u32> {
        &self.default_notifications
    }

    /// Adds received or stored defaults. Call it before [`Self::with_notifications`].
    #[must_use]
    pub fn with_default_notifications(
        mut self,
        defaults: impl IntoIterator<Item = (Arc<str>, u32)>,
    ) -> Self {
        self.default_notifications.extend(defaults);
        self
    }

    /// Sets the default for a name, and removes the setting with which its keyspace overrides that.
    pub(super) fn replace_notifications(&mut self, name: &Arc<str>, bits: u32) {
        self.default_notifications.insert(Arc::clone(name), bits);
        if let Ok(index) = self.index_of(name) {
            self.keyspaces[index].notifications = None;
        }
    }

    /// What a keyspace stores for a setting. The encoded catalog can tell "off" from no setting
    /// only beside a default.
    fn stored_notifications(&self, name: &str, bits: u32) -> Option<u32> {
        if bits == 0 && !self.default_notifications.contains_key(name) { None } else { Some(bits) }
    }

    /// Adds received or stored notification bits to a catalog from [`Self::with_placements`].
    ///
    /// # Errors
    /// Fails if the keyspace is missing, or if a bit is set and it has no journals.
    pub fn with_notifications(mut self, name: &str, bits: u32) -> Result<Self, CatalogError> {
        let index = self.index_of(name)?;
        let id = self.keyspaces[index].id;
        if bits != 0 && !self.has_journals(id) {
            let why = format!(
                "notifications need a strong keyspace with placement `single`, `range` or `tag`; \
                 {}",
                self.way_to_journals(id, name)
            );
            return Err(CatalogError::Placement { name: name.to_owned(), why });
        }
        self.keyspaces[index].notifications = self.stored_notifications(name, bits);
        Ok(self)
    }
}
