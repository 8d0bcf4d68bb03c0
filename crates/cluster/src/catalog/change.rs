//! The changes of keyspaces, and the rules for creating, altering, dropping and truncating one.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_journal::RangeMap;
use kvorum_record::KeyspaceId;
use kvorum_ring::{PartitionId, Placement, Replication};

use super::{
    CacheSettings, Catalog, CatalogError, DEFAULT_KEYSPACE, Keyspace, KeyspaceOptions,
    MAX_KEYSPACE_ID, MAX_KEYSPACES, Mode, Settings, check_name,
};

/// A change of the catalog that is decided as a whole.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyspaceChange {
    /// Creates a keyspace. A no-op if the same one exists, in whichever partitions.
    Create {
        /// The keyspace's name.
        name: Arc<str>,
        /// How it orders writes.
        mode: Mode,
        /// How its keys are assigned to partitions.
        placement: Placement,
        /// With placement `range`, the ranges and their partitions; `None` is a single range.
        ranges: Option<Arc<RangeMap>>,
        /// The settings that differ from the defaults.
        options: KeyspaceOptions,
        /// Its replicas; `None` shares the cluster's.
        replication: Option<OwnReplication>,
    },
    /// Starts to change a keyspace's replicas. A no-op if it has these as its own, or is getting
    /// them.
    Replicate {
        /// The keyspace's name.
        name: Arc<str>,
        /// Its new replicas.
        replication: OwnReplication,
        /// Whether the change may be a [`Conversion`](super::Conversion), which rejects writes.
        may_reject_writes: bool,
    },
    /// Records that the journals outside a keyspace's pool own no range, and have deleted their
    /// rows.
    RecordRangesLeft {
        /// The storage id of those journals.
        storage_id: KeyspaceId,
    },
    /// Changes some of a keyspace's settings.
    Alter {
        /// The keyspace's name.
        name: Arc<str>,
        /// The settings to replace.
        options: KeyspaceOptions,
    },
    /// Removes a keyspace with its data.
    Drop {
        /// The keyspace's name, which can be reused later.
        name: Arc<str>,
    },
    /// Makes settings apply to several keyspaces, as defaults by name. So they also apply to those
    /// that are created later.
    ///
    /// It replaces the own settings of `name`, and the own notifications of all. It is refused if
    /// one of `others` has a different cache setting of its own. That would override the default,
    /// and to replace it could evict the keys that it protects.
    SetDefaults {
        /// A keyspace that exists, against which the settings are checked.
        name: Arc<str>,
        /// The other names, whose keyspaces need not exist.
        others: Vec<Arc<str>>,
        /// The new [notification bits](Catalog::notifications), if they change.
        notifications: Option<u32>,
        /// The cache settings to change.
        cache: CacheSettings,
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
    /// Allows the ranges of a keyspace to move to a partition. A no-op if they already may.
    ClaimPartition {
        /// The keyspace's storage id.
        storage_id: KeyspaceId,
        /// The target of a move.
        partition: PartitionId,
    },
    /// Merges a journal's map into that of its keyspace. A no-op unless it has later moves.
    RecordMoves {
        /// The journal's storage id.
        storage_id: KeyspaceId,
        /// Its map.
        ranges: Arc<RangeMap>,
    },
    /// Keeps automatic merges from removing the boundary at a key, which need not exist yet. A
    /// no-op if the key [is pinned](Catalog::is_pinned).
    Pin {
        /// The keyspace's name.
        name: Arc<str>,
        /// The first key of a range.
        key: Bytes,
    },
    /// Lets automatic merges remove the boundaries at these keys.
    Unpin {
        /// The keyspace's name.
        name: Arc<str>,
        /// Those that are not pinned are ignored.
        keys: Vec<Bytes>,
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
}

/// The replicas that a user requests for one keyspace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnReplication {
    /// The replication factor in each data centre.
    pub factors: Replication,
    /// Whether a strong keyspace may have fewer than three replicas.
    pub is_forced: bool,
}

impl KeyspaceChange {
    /// The creation of a keyspace with default settings.
    #[must_use]
    pub fn create(name: &str, mode: Mode, placement: Placement) -> Self {
        Self::create_with(name, mode, placement, KeyspaceOptions::default())
    }

    /// Like [`Self::create`], with other settings.
    #[must_use]
    pub fn create_with(
        name: &str,
        mode: Mode,
        placement: Placement,
        options: KeyspaceOptions,
    ) -> Self {
        Self::Create {
            name: name.into(),
            mode,
            placement,
            ranges: None,
            options,
            replication: None,
        }
    }

    /// Whether its decision gives all replica sets a new version. That ends all terms, and a
    /// replica that has the change accepts nothing from a node that lacks it.
    pub fn renews_replica_sets(&self) -> bool {
        matches!(self, Self::RaiseVersionFloor { .. } | Self::Convert { .. })
    }
}

impl Catalog {
    /// Applies a change. Returns the catalog at the next version, or the current one if the change
    /// is a no-op, and the first affected keyspace. Replicas also need the layout, so only
    /// [`Cluster::apply`](crate::Cluster::apply) changes those.
    ///
    /// # Errors
    /// Fails if the change is invalid.
    pub fn apply(&self, change: &KeyspaceChange) -> Result<(Self, Keyspace), CatalogError> {
        match change {
            KeyspaceChange::Create { name, mode, placement, ranges, options, .. } => {
                check_name(name)?;
                let settings = options.applied_to(Settings::initial(*mode));
                let new =
                    Keyspace::new(KeyspaceId(self.next_id), Arc::clone(name), *mode, settings);
                self.create(new.placed(*placement, ranges.as_ref())?, options)
            }
            KeyspaceChange::Alter { name, options } => self.alter(self.clone(), name, options),
            KeyspaceChange::Replicate { name, .. } => {
                Ok((self.clone(), self.keyspaces[self.index_of(name)?].clone()))
            }
            KeyspaceChange::RecordRangesLeft { storage_id } => self.record_ranges_left(*storage_id),
            KeyspaceChange::Drop { name } => self.drop_keyspace(name),
            KeyspaceChange::SetDefaults { name, others, notifications, cache } => {
                self.set_defaults(name, others, *notifications, *cache)
            }
            KeyspaceChange::Truncate { names } => self.truncate(names),
            KeyspaceChange::RaiseVersionFloor { name, version } => {
                self.raise_version_floor(name, *version)
            }
            KeyspaceChange::ClaimPartition { storage_id, partition } => {
                self.claim_partition(*storage_id, *partition)
            }
            KeyspaceChange::RecordMoves { storage_id, ranges } => {
                self.record_moves(*storage_id, ranges)
            }
            KeyspaceChange::Pin { name, key } => self.pin(name, key),
            KeyspaceChange::Unpin { name, keys } => self.unpin(name, keys),
            KeyspaceChange::Convert { name, placement } => self.convert(name, *placement),
            KeyspaceChange::AbortConversion { name } => self.abort_conversion(name),
        }
    }

    fn create(
        &self,
        new: Keyspace,
        options: &KeyspaceOptions,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let name = Arc::clone(&new.name);
        if let Some(existing) = self.by_name(&name) {
            if !self.is_repeated_creation(existing, &new, options)? {
                return Err(CatalogError::Exists { name: name.to_string() });
            }
            return Ok((self.clone(), existing.clone()));
        }
        if self.keyspaces.len() >= MAX_KEYSPACES {
            return Err(CatalogError::TooMany);
        }
        if self.next_id >= MAX_KEYSPACE_ID {
            return Err(CatalogError::IdsExhausted);
        }
        options.check_for_creation(&new)?;
        let has_ranges = new.ranges.is_some();
        let mut next = self.clone();
        next.next_id += 1;
        next.keyspaces.push(new);
        next.reindex();
        if has_ranges {
            next.check_room_for_ranges(&name)?;
        }
        self.alter(next, &name, options)
    }

    fn set_defaults(
        &self,
        name: &Arc<str>,
        others: &[Arc<str>],
        notifications: Option<u32>,
        cache: CacheSettings,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let options = KeyspaceOptions { notifications, cache, ..KeyspaceOptions::default() };
        let mut next = self.clone().with_options(name, &options)?;
        // Keep no setting of its own, which would outrank a later change through another keyspace.
        next.clear_own_cache(name, cache)?;
        for other in others.iter().chain([name]) {
            if let Some(bits) = notifications {
                next.replace_notifications(other, bits);
            }
            if cache != CacheSettings::default() {
                next.check_not_overridden(other, cache)?;
                next = next.with_default_cache(Arc::clone(other), cache);
            }
        }
        self.alter(next, name, &KeyspaceOptions::default())
    }

    /// Applies options to `next`, which becomes the next version if it differs from `self`.
    fn alter(
        &self,
        next: Self,
        name: &str,
        options: &KeyspaceOptions,
    ) -> Result<(Self, Keyspace), CatalogError> {
        let mut next = next.with_options(name, options)?;
        if next != *self {
            next.version = self.version + 1;
        }
        let keyspace = next.keyspaces[next.index_of(name)?].clone();
        Ok((next, keyspace))
    }

    fn drop_keyspace(&self, name: &str) -> Result<(Self, Keyspace), CatalogError> {
        let index = self.index_of(name)?;
        if self.keyspaces[index].id == DEFAULT_KEYSPACE {
            return Err(CatalogError::Permanent);
        }
        self.keyspaces[index].check_unprotected()?;
        let mut next = self.at(self.version + 1);
        let keyspace = next.keyspaces.remove(index);
        next.end_copy(keyspace.id);
        next.conversion.take_if(|conversion| conversion.keyspace == keyspace.id);
        next.storage.retire(keyspace.id);
        next.reindex();
        Ok((next, keyspace))
    }

    fn truncate(&self, names: &[Arc<str>]) -> Result<(Self, Keyspace), CatalogError> {
        let first = self.index_of(names.first().map_or("", |name| name))?;
        let mut next = self.at(self.version + 1);
        for name in names {
            let index = self.index_of(name)?;
            self.keyspaces[index].check_unprotected()?;
            next.end_copy(self.keyspaces[index].id);
            next.storage.renew(self.keyspaces[index].id);
            let keyspace = &mut next.keyspaces[index];
            keyspace.context_id = None;
            // The new journals begin with this map, and their moves with new versions.
            if let Some(ranges) = &mut keyspace.ranges {
                *ranges = Arc::new(RangeMap::clone(ranges).with_versions(&[]));
                keyspace.pending_truncation = Some(next.version);
            }
        }
        Ok((next, self.keyspaces[first].clone()))
    }
}
