//! The settings that make a keyspace with journals a cache: its size, what it evicts, and how large
//! its strings may be.

use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_journal::Eviction;
use kvorum_record::KeyspaceId;

use super::{Catalog, CatalogError};

/// A smaller limit is more likely a number without its unit than a cache.
const MIN_BYTES: u64 = 1 << 10;

/// A field that is `None` keeps its value in a change, and otherwise has its default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheSettings {
    /// The limit on all keys and values together; 0 for none.
    pub max_size_bytes: Option<u64>,
    /// What happens at that limit.
    pub eviction: Option<Eviction>,
    /// The limit on a string that exceeds the keyspace's [entry size](Catalog::pair_bytes); 0 if
    /// none may.
    pub max_value_bytes: Option<u32>,
}

impl CacheSettings {
    /// The highest `max_value_bytes`.
    pub const MAX_VALUE_BYTES: u32 = 64 << 20;

    /// `max_size_bytes`, if that is a limit.
    #[must_use]
    pub fn limit_bytes(self) -> Option<u64> {
        self.max_size_bytes.filter(|bytes| *bytes > 0)
    }

    /// Whether any of them differs from a keyspace without settings.
    #[must_use]
    pub fn is_active(self) -> bool {
        self.or(Self::OFF) != Self::OFF
    }

    const OFF: Self =
        Self { max_size_bytes: Some(0), eviction: Some(Eviction::None), max_value_bytes: Some(0) };

    fn or(self, other: Self) -> Self {
        Self {
            max_size_bytes: self.max_size_bytes.or(other.max_size_bytes),
            eviction: self.eviction.or(other.eviction),
            max_value_bytes: self.max_value_bytes.or(other.max_value_bytes),
        }
    }

    fn check(self) -> Result<(), CatalogError> {
        if let Some(bytes) = self.limit_bytes().filter(|bytes| *bytes < MIN_BYTES) {
            return Err(CatalogError::MaxSize { bytes });
        }
        let allowed = MIN_BYTES as u32..=Self::MAX_VALUE_BYTES;
        match self.max_value_bytes {
            Some(bytes) if bytes > 0 && !allowed.contains(&bytes) => {
                Err(CatalogError::MaxValue { bytes })
            }
            _ => Ok(()),
        }
    }
}

impl Catalog {
    /// The settings that apply to the keyspace with this id or storage id. All of them are set if
    /// it has journals, and none otherwise.
    #[must_use]
    pub fn cache(&self, id: KeyspaceId) -> CacheSettings {
        match self.owner(id) {
            Some(keyspace) if self.has_journals(keyspace.id) => {
                let default = self.default_caches.get(&keyspace.name).copied().unwrap_or_default();
                self.own_cache(id).or(default).or(CacheSettings::OFF)
            }
            _ => CacheSettings::default(),
        }
    }

    /// Whether the fields that are set in `settings` apply to the keyspace with this name, or will
    /// once it is created.
    #[must_use]
    pub fn has_cache_settings(&self, name: &str, settings: CacheSettings) -> bool {
        let own = self.by_name(name).map_or_default(|keyspace| keyspace.cache);
        let default = self.default_caches.get(name).copied().unwrap_or_default();
        let present = own.or(default).or(CacheSettings::OFF);
        settings.or(present) == present
    }

    /// Those of them that were set for this very keyspace.
    #[must_use]
    pub fn own_cache(&self, id: KeyspaceId) -> CacheSettings {
        self.owner(id).map_or_default(|keyspace| keyspace.cache)
    }

    /// By name, the defaults of keyspaces, which need not exist yet.
    #[must_use]
    pub fn default_caches(&self) -> &BTreeMap<Arc<str>, CacheSettings> {
        &self.default_caches
    }

    /// Adds a received or stored default.
    #[must_use]
    pub fn with_default_cache(mut self, name: Arc<str>, settings: CacheSettings) -> Self {
        let default = self.default_caches.entry(name).or_default();
        *default = settings.or(*default);
        self
    }

    /// Adds received or stored settings to a catalog from [`Self::with_placements`].
    ///
    /// # Errors
    /// Fails if a limit is out of range, or if the keyspace is missing or has no journals.
    pub fn with_cache(mut self, name: &str, settings: CacheSettings) -> Result<Self, CatalogError> {
        settings.check()?;
        let index = self.index_of(name)?;
        let id = self.keyspaces[index].id;
        if self.has_journals(id) {
            self.keyspaces[index].cache = settings.or(self.keyspaces[index].cache);
        } else if settings.is_active() {
            return Err(needs_journals(name, &self.way_to_journals(id, name)));
        }
        Ok(self)
    }

    /// Has a keyspace follow its defaults for the fields that are set in `fields`.
    pub(super) fn clear_own_cache(
        &mut self,
        name: &str,
        fields: CacheSettings,
    ) -> Result<(), CatalogError> {
        let index = self.index_of(name)?;
        let own = &mut self.keyspaces[index].cache;
        own.max_size_bytes.take_if(|_| fields.max_size_bytes.is_some());
        own.eviction.take_if(|_| fields.eviction.is_some());
        own.max_value_bytes.take_if(|_| fields.max_value_bytes.is_some());
        Ok(())
    }

    /// Fails if a keyspace has a setting of its own that differs from `defaults`.
    pub(super) fn check_not_overridden(
        &self,
        name: &str,
        defaults: CacheSettings,
    ) -> Result<(), CatalogError> {
        let Some(keyspace) = self.by_name(name) else { return Ok(()) };
        let actual = keyspace.cache.or(defaults);
        let wanted = defaults.or(keyspace.cache);
        let setting = if actual.eviction != wanted.eviction {
            "eviction"
        } else if actual.max_size_bytes != wanted.max_size_bytes {
            "max-size"
        } else if actual.max_value_bytes != wanted.max_value_bytes {
            "max-value"
        } else {
            return Ok(());
        };
        Err(CatalogError::Overridden { name: name.to_owned(), setting })
    }

    /// The remedy for a keyspace without journals, when a setting needs them.
    pub(super) fn way_to_journals(&self, id: KeyspaceId, name: &str) -> String {
        if self.is_strong(id) {
            format!("run `kvctl keyspace convert {name} --placement single` first")
        } else {
            format!("the mode of `{name}` cannot be changed, so create another keyspace")
        }
    }
}

pub(super) fn needs_journals(name: &str, remedy: &str) -> CatalogError {
    let why = format!(
        "max-size, eviction and max-value need a strong keyspace with placement `single`, `range` \
         or `tag`; {remedy}"
    );
    CatalogError::Placement { name: name.to_owned(), why }
}
