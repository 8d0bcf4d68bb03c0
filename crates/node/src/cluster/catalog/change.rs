//! Keyspace changes, including those that [`CatalogChange`] cannot express: size limits,
//! strong keyspaces, truncation and version floors.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::RangeMap;
use kvorum_ring::Placement;

use super::{CacheSettings, Catalog, CatalogChange, CatalogError, Keyspace};
use crate::{KeyspaceId, PAIR_BYTES_RANGE};

/// A change of the catalog that is decided as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyspaceChange {
    /// Creates, alters or drops a keyspace.
    Define {
        /// The change of everything but the size limit.
        change: CatalogChange,
        /// The new maximum entry size, where `Some(None)` is the cluster's limit. `None` leaves it
        /// unchanged.
        pair_bytes: Option<Option<u32>>,
    },
    /// Creates a strong keyspace. A no-op if one with the same name and settings exists.
    CreateStrong {
        /// The keyspace's name.
        name: Arc<str>,
        /// The default TTL, in milliseconds.
        ttl_ms: Option<u64>,
        /// The maximum entry size; `None` is the cluster's limit.
        pair_bytes: Option<u32>,
    },
    /// Removes all keys of the keyspaces, and keeps their settings.
    Truncate {
        /// The names of one or more keyspaces.
        names: Vec<Arc<str>>,
    },
    /// Makes the later versions of a strong keyspace higher than `version`. A no-op unless that is
    /// above its floor.
    RaiseVersionFloor {
        /// The keyspace's name.
        name: Arc<str>,
        /// The new floor.
        version: u64,
    },
    /// Creates a keyspace with a placement. A no-op if such a one exists, in whichever partition.
    Place {
        /// The change that would create it with [`Placement::Key`].
        create: Box<Self>,
        /// Its placement.
        placement: Placement,
    },
    /// Like [`Self::Place`], for placement `range`. A no-op if such a keyspace exists with the same
    /// boundaries.
    PlaceInRanges {
        /// The change that would create it with [`Placement::Key`].
        create: Box<Self>,
        /// Its ranges, with the numbers of their partitions.
        ranges: Arc<RangeMap>,
    },
    /// Merges a journal's map into that of its keyspace. A no-op unless it has later moves.
    RecordMoves {
        /// The journal's storage id.
        storage_id: KeyspaceId,
        /// Its map.
        ranges: Arc<RangeMap>,
    },
    /// Creates or alters a keyspace, and sets its [split size](Catalog::split_bytes).
    WithSplitSize {
        /// The creation or alteration.
        change: Box<Self>,
        /// The new size; 0 is off.
        bytes: u64,
    },
    /// Starts a [`Conversion`](super::Conversion). A no-op if the keyspace has that kind of
    /// placement, or is getting it. One from `single` to `range` is complete at once.
    Convert {
        /// The keyspace's name.
        name: Arc<str>,
        /// Its new placement.
        placement: Placement,
    },
    /// Ends a keyspace's conversion, if there is one, and keeps the old placement.
    AbortConversion {
        /// The keyspace's name.
        name: Arc<str>,
    },
    /// Replaces a keyspace's [notification bits](Catalog::notifications).
    SetNotifications {
        /// The keyspace's name.
        name: Arc<str>,
        /// The new bits, which must be 0 unless it has journals.
        bits: u32,
    },
    /// Like [`Self::SetNotifications`], and also sets [defaults](Catalog::default_notifications).
    SetDefaultNotifications {
        /// The keyspace that gets them as its own setting.
        name: Arc<str>,
        /// The new bits.
        bits: u32,
        /// The names that get them as their default.
        defaults: Vec<Arc<str>>,
    },
    /// Creates or alters a keyspace, and sets its notification bits in the same version.
    WithNotifications {
        /// The creation or alteration.
        change: Box<Self>,
        /// The bits, which must be 0 unless the keyspace has journals.
        bits: u32,
    },
    /// Creates or alters a keyspace, and changes its [`CacheSettings`] in the same version.
    WithCache {
        /// The creation or alteration.
        change: Box<Self>,
        /// The settings to change.
        settings: CacheSettings,
        /// The names that get them as their [default](Catalog::default_caches).
        defaults: Vec<Arc<str>>,
    },
}

impl From<CatalogChange> for KeyspaceChange {
    fn from(change: CatalogChange) -> Self {
        Self::Define { change, pair_bytes: None }
    }
}

impl KeyspaceChange {
    /// Whether its decision gives all replica sets a new version. That ends all terms, and a
    /// replica that has the change accepts nothing from a node that lacks it.
    pub(crate) fn renews_replica_sets(&self) -> bool {
        match self {
            Self::RaiseVersionFloor { .. } | Self::Convert { .. } => true,
            Self::WithNotifications { change, .. } | Self::WithCache { change, .. } => {
                change.renews_replica_sets()
            }
            _ => false,
        }
    }
}

impl Catalog {
    /// Applies a change. Returns the catalog at the next version, or the current one if the change
    /// is a no-op, and the first affected keyspace.
    ///
    /// # Errors
    /// Fails if the change is invalid.
    pub fn apply(&self, change: &KeyspaceChange) -> Result<(Self, Keyspace), CatalogError> {
        match change {
            KeyspaceChange::Define { change, pair_bytes } => self.define(change, *pair_bytes),
            KeyspaceChange::CreateStrong { name, ttl_ms, pair_bytes } => {
                self.create_strong(name, *ttl_ms, *pair_bytes)
            }
            KeyspaceChange::Truncate { names } => self.truncate(names),
            KeyspaceChange::Place { create, placement: Placement::Range(only) } => {
                let whole = RangeMap::new(vec![(Bytes::new(), only.0.into())]);
                self.place_in_ranges(create, &Arc::new(whole.expect("one range has all keys")))
            }
            KeyspaceChange::Place { create, placement } => self.place(create, *placement),
            KeyspaceChange::PlaceInRanges { create, ranges } => {
                self.place_in_ranges(create, ranges)
            }
            KeyspaceChange::RecordMoves { storage_id, ranges } => {
                self.record_moves(*storage_id, ranges)
            }
            KeyspaceChange::WithSplitSize { change, bytes } => {
                self.apply_with_split_size(change, *bytes)
            }
            KeyspaceChange::Convert { name, placement } => self.convert(name, *placement),
            KeyspaceChange::AbortConversion { name } => self.abort_conversion(name),
            KeyspaceChange::SetNotifications { name, bits } => {
                self.set_notifications(name, *bits, &[])
            }
            KeyspaceChange::SetDefaultNotifications { name, bits, defaults } => {
                self.set_notifications(name, *bits, defaults)
            }
            KeyspaceChange::WithNotifications { change, bits } => {
                self.apply_with_notifications(change, *bits)
            }
            KeyspaceChange::WithCache { change, settings, defaults } => {
                self.apply_with_cache(change, *settings, defaults)
            }
            KeyspaceChange::RaiseVersionFloor { name, version } => {
                self.raise_version_floor(name, *version)
            }
        }
    }

    pub(super) fn define(
        &self,
        change: &CatalogChange,
        pair_bytes: Option<Option<u32>>,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let (mut next, keyspace) = self.changed(change)?;
        let before = self.pair_bytes(keyspace.id);
        let wanted = match change {
            CatalogChange::Create { .. } => pair_bytes.flatten(),
            CatalogChange::Alter { .. } => pair_bytes.unwrap_or(before),
            CatalogChange::Drop { .. } => before,
        };
        if wanted == before {
            return Ok((next, keyspace));
        }
        wanted.map(check_pair_bytes).transpose()?;
        if matches!(change, CatalogChange::Create { .. }) && self.by_id(keyspace.id).is_some() {
            return Err(CatalogError::Exists { name: keyspace.name.to_string() });
        }
        let index = next.index_of(&keyspace.name)?;
        next.entries[index].pair_bytes = wanted;
        next.version = self.version + 1;
        Ok((next, keyspace))
    }

    fn truncate(&self, names: &[Arc<str>]) -> Result<(Self, Keyspace), CatalogError> {
        let first = self.index_of(names.first().map_or("", |name| name))?;
        let mut next = self.at(self.version + 1);
        for name in names {
            let index = self.index_of(name)?;
            next.end_copy(self.keyspaces[index].id);
            next.storage.renew(self.keyspaces[index].id);
            let entry = &mut next.entries[index];
            entry.context_id = None;
            // The new journals begin with this map, and their moves with new versions.
            if let Some(ranges) = &mut entry.ranges {
                *ranges = Arc::new(RangeMap::clone(ranges).with_versions(&[]));
                entry.pending_truncation = Some(next.version);
            }
        }
        Ok((next, self.keyspaces[first].clone()))
    }

    /// The maximum entry size (key plus value) of the keyspace `id`; `None` if the cluster's limit
    /// applies.
    #[must_use]
    pub fn pair_bytes(&self, id: KeyspaceId) -> Option<u32> {
        self.entries[self.index_of_id(id)?].pair_bytes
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
            self.entries[index].pair_bytes = Some(bytes);
        }
        Ok(self)
    }
}

fn check_pair_bytes(bytes: u32) -> Result<(), CatalogError> {
    if PAIR_BYTES_RANGE.contains(&bytes) { Ok(()) } else { Err(CatalogError::PairBytes { bytes }) }
}
