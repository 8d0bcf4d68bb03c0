//! The settings of a keyspace, those that a creation or an alteration names, and their validation.

use kvorum_quorum::Level;
use kvorum_record::KeyspaceId;
use kvorum_ring::Placement;

use super::cache::needs_journals;
use super::{CacheSettings, Catalog, CatalogError, Keyspace, Mode};
use crate::{Consistency, PAIR_BYTES_RANGE};

/// The defaults and minimums of a keyspace's requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Default consistency level of reads (R); a quorum if `None`.
    pub read: Option<Level>,
    /// Default consistency level of writes (W); a quorum if `None`.
    pub write: Option<Level>,
    /// Minimum R that a request may use; 0 is equivalent to 1.
    pub min_read: u8,
    /// Minimum W that a request may use; 0 is equivalent to 1.
    pub min_write: u8,
    /// Default TTL, in milliseconds. If `None`, values do not expire by default.
    pub ttl_ms: Option<u64>,
    /// The kind of quorum for requests that name none; `None` if no user has chosen one.
    pub consistency: Option<Consistency>,
}

/// The settings to replace. `None` leaves a setting unchanged, or gives a new keyspace the default.
/// `Some(None)` restores the default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyspaceOptions {
    /// The default consistency level of reads.
    pub read: Option<Option<Level>>,
    /// The default consistency level of writes.
    pub write: Option<Option<Level>>,
    /// The minimum R.
    pub min_read: Option<u8>,
    /// The minimum W.
    pub min_write: Option<u8>,
    /// The default TTL, in milliseconds.
    pub ttl_ms: Option<Option<u64>>,
    /// The kind of quorum.
    pub consistency: Option<Option<Consistency>>,
    /// The maximum [entry size](Catalog::pair_bytes).
    pub pair_bytes: Option<Option<u32>>,
    /// The [notification bits](Catalog::notifications), which must be 0 without journals.
    pub notifications: Option<u32>,
    /// The [split size](Catalog::split_bytes) of placement `range`; 0 is off.
    pub split_bytes: Option<u64>,
    /// The settings of a cache, which need journals.
    pub cache: CacheSettings,
    /// Whether the keyspace refuses to be truncated or dropped.
    pub is_protected: Option<bool>,
}

impl From<Settings> for KeyspaceOptions {
    fn from(settings: Settings) -> Self {
        Self {
            read: Some(settings.read),
            write: Some(settings.write),
            min_read: Some(settings.min_read),
            min_write: Some(settings.min_write),
            ttl_ms: Some(settings.ttl_ms),
            consistency: Some(settings.consistency),
            ..Self::default()
        }
    }
}

impl KeyspaceOptions {
    pub(super) fn applied_to(&self, before: Settings) -> Settings {
        Settings {
            read: self.read.unwrap_or(before.read),
            write: self.write.unwrap_or(before.write),
            min_read: self.min_read.unwrap_or(before.min_read),
            min_write: self.min_write.unwrap_or(before.min_write),
            ttl_ms: self.ttl_ms.unwrap_or(before.ttl_ms),
            consistency: self.consistency.unwrap_or(before.consistency),
        }
    }

    /// Refuses a cache without journals, with the remedy for a keyspace that does not exist yet.
    pub(super) fn check_for_creation(&self, new: &Keyspace) -> Result<(), CatalogError> {
        let has_journals = new.mode == Mode::Strong && new.placement != Placement::Key;
        if self.cache.is_active() && !has_journals {
            let remedy = "create it with `--mode strong --placement single`";
            return Err(needs_journals(&new.name, remedy));
        }
        Ok(())
    }
}

impl Settings {
    /// The settings of a new keyspace. Those of a strong one are fixed, except for the TTL.
    pub(super) fn initial(mode: Mode) -> Self {
        match mode {
            Mode::Lww | Mode::Causal => Self::default(),
            Mode::Strong => Self {
                read: Some(Level::Quorum),
                write: Some(Level::Quorum),
                consistency: Some(Consistency::Strict),
                ..Self::default()
            },
        }
    }
}

impl Catalog {
    /// Checks options, and applies them to a keyspace within this version.
    pub(super) fn with_options(
        mut self,
        name: &str,
        options: &KeyspaceOptions,
    ) -> Result<Self, CatalogError> {
        let index = self.index_of(name)?;
        let keyspace = &mut self.keyspaces[index];
        let settings = options.applied_to(keyspace.settings);
        if settings.ttl_ms == Some(0) {
            return Err(CatalogError::NoLifetime);
        }
        let fixed = Settings { ttl_ms: settings.ttl_ms, ..Settings::initial(Mode::Strong) };
        if keyspace.mode == Mode::Strong && settings != fixed {
            return Err(CatalogError::StrongSettings { name: name.to_owned() });
        }
        keyspace.settings = settings;
        keyspace.is_protected = options.is_protected.unwrap_or(keyspace.is_protected);
        if let Some(pair_bytes) = options.pair_bytes {
            pair_bytes.map(check_pair_bytes).transpose()?;
            keyspace.pair_bytes = pair_bytes;
        }
        if let Some(bytes) = options.split_bytes {
            keyspace.set_split_bytes(bytes)?;
        }
        if let Some(bits) = options.notifications {
            self = self.with_notifications(name, bits)?;
        }
        self.with_cache(name, options.cache)
    }

    /// Whether a creation asks for exactly the keyspace that exists. Creating a keyspace again
    /// never changes it.
    pub(super) fn is_repeated_creation(
        &self,
        existing: &Keyspace,
        new: &Keyspace,
        options: &KeyspaceOptions,
    ) -> Result<bool, CatalogError> {
        let has_same_definition = existing.mode == new.mode
            && existing.settings == new.settings
            && existing.pair_bytes == options.pair_bytes.flatten()
            && existing.has_placement_of(new);
        if !has_same_definition {
            return Ok(false);
        }
        // Operators and Redis clients set these later, so only those that are named must match.
        let id = existing.id;
        let altered = self.clone().with_options(&existing.name, options)?;
        Ok(altered.notifications(id) == self.notifications(id)
            && altered.cache(id) == self.cache(id)
            && options.is_protected.is_none_or(|wanted| wanted == existing.is_protected)
            && altered.split_bytes(id) == self.split_bytes(id))
    }

    /// The maximum entry size (key plus value) of the keyspace `id`; `None` if the cluster's limit
    /// applies.
    #[must_use]
    #[inline]
    pub fn pair_bytes(&self, id: KeyspaceId) -> Option<u32> {
        self.keyspaces[self.index_of_id(id)?].pair_bytes
    }

    /// Adds received or stored size limits to a catalog from [`Self::from_parts`].
    ///
    /// # Errors
    /// Fails if a limit is out of range or belongs to no keyspace.
    pub fn with_pair_bytes(
        mut self,
        limits: impl IntoIterator<Item = (KeyspaceId, u32)>,
    ) -> Result<Self, CatalogError> {
        for (id, bytes) in limits {
            check_pair_bytes(bytes)?;
            let what = "a size limit has no keyspace";
            let index = self.index_of_id(id).ok_or(CatalogError::Unfit { what })?;
            self.keyspaces[index].pair_bytes = Some(bytes);
        }
        Ok(self)
    }
}

fn check_pair_bytes(bytes: u32) -> Result<(), CatalogError> {
    if PAIR_BYTES_RANGE.contains(&bytes) { Ok(()) } else { Err(CatalogError::PairBytes { bytes }) }
}
