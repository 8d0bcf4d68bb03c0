//! The catalog: the cluster's keyspaces, users and shared secret, and the rules for changing them.
//! It is part of the agreed state (`cluster.rs`).

mod cache;
mod change;
mod notifications;
mod options;
mod pins;
mod placement;
mod pools;
mod ranges;
mod settings;
mod storage_ids;
#[cfg(test)]
mod tests;
mod version_floors;

use core::fmt;
use core::str::FromStr;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kvorum_auth::Security;
use kvorum_quorum::Level;
use kvorum_record::{KeyspaceId, Secret};
use kvorum_ring::{PartitionId, Partitions, Placement};

use crate::{AbsenceRules, BackupRecord, PoolId};
use storage_ids::StorageIds;

pub use cache::CacheSettings;
pub use change::{KeyspaceChange, OwnReplication};
pub use options::{KeyspaceOptions, Settings};
pub use placement::{Conversion, ConversionPhase};
pub use pools::Relocation;
pub use ranges::range_remedy;
pub use ranges::{MAX_RANGE_JOURNALS, MAX_RANGES, UNSPLIT_LABEL};
pub use version_floors::check_version_floor;

/// The keyspace that exists from the start.
pub const DEFAULT_KEYSPACE: KeyspaceId = KeyspaceId(1);
/// The name of the default keyspace.
pub const DEFAULT_KEYSPACE_NAME: &str = "default";
/// Maximum length of a keyspace name, in bytes.
const KEYSPACE_NAME_BYTES: usize = 64;
/// Limit on the keyspace ids that a cluster can assign over its lifetime.
const MAX_KEYSPACE_ID: u32 = 1 << 20;
/// Maximum number of keyspaces at any one time.
const MAX_KEYSPACES: usize = 1000;

/// How the writes of a key are ordered. A keyspace's mode cannot be changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Mode {
    /// The last writer wins, by (hybrid timestamp, actor).
    #[default]
    Lww,
    /// Concurrent versions are kept as siblings until a write that has seen them replaces them.
    Causal,
    /// Every key is a linearizable register.
    Strong,
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lww => "lww",
            Self::Causal => "causal",
            Self::Strong => "strong",
        })
    }
}

impl FromStr for Mode {
    type Err = CatalogError;

    fn from_str(name: &str) -> Result<Self, CatalogError> {
        match name {
            "lww" => Ok(Self::Lww),
            "causal" => Ok(Self::Causal),
            "strong" => Ok(Self::Strong),
            _ => Err(CatalogError::UnknownMode { name: name.to_owned() }),
        }
    }
}

/// A keyspace: how its keys are read and written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Keyspace {
    /// Identifies the keyspace in requests, and is never used for another one. Stored keys carry
    /// the [storage id](Catalog::storage_id), which is the same until the first truncation.
    pub id: KeyspaceId,
    /// The name that clients use.
    pub name: Arc<str>,
    /// How writes are ordered.
    pub mode: Mode,
    /// The defaults and minimums of its requests.
    pub settings: Settings,
    /// Whether it refuses to be truncated or dropped.
    pub is_protected: bool,
    // The catalog has the accessors of the other fields, because it also resolves storage ids and
    // the defaults for a name.
    pair_bytes: Option<u32>,
    version_floor: u64,
    placement: Placement,
    pool: PoolId,
    relocation: Option<Relocation>,
    ranges: Option<Arc<kvorum_journal::RangeMap>>,
    /// `None` is the default, and 0 is off.
    split_bytes: Option<u64>,
    pending_truncation: Option<u64>,
    claims: Option<BTreeSet<PartitionId>>,
    pins: Option<Arc<BTreeSet<bytes::Bytes>>>,
    context_id: Option<KeyspaceId>,
    expired_ms: u64,
    /// `None` if the default for its name applies.
    notifications: Option<u32>,
    cache: CacheSettings,
}

impl Keyspace {
    /// A keyspace with placement `key`, and without limits of its own.
    #[must_use]
    pub fn new(id: KeyspaceId, name: Arc<str>, mode: Mode, settings: Settings) -> Self {
        Self {
            id,
            name,
            mode,
            settings,
            is_protected: false,
            pair_bytes: None,
            version_floor: 0,
            placement: Placement::Key,
            pool: PoolId::SHARED,
            relocation: None,
            ranges: None,
            split_bytes: None,
            pending_truncation: None,
            claims: None,
            pins: None,
            context_id: None,
            expired_ms: 0,
            notifications: None,
            cache: CacheSettings::default(),
        }
    }

    /// Checks that all its keys may be removed at once.
    ///
    /// # Errors
    /// Fails if it is protected.
    pub fn check_unprotected(&self) -> Result<(), CatalogError> {
        if self.is_protected {
            return Err(CatalogError::Protected { name: self.name.to_string() });
        }
        Ok(())
    }
}

/// The keyspaces, the users, the last backup and the secret, at one version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Catalog {
    version: u64,
    secret: Option<Secret>,
    /// All lower ids have been assigned.
    next_id: u32,
    /// In ascending order of their ids.
    keyspaces: Vec<Keyspace>,
    /// Whether any keyspace is strong, because every request asks.
    has_strong: bool,
    /// Indices into `keyspaces`, sorted by name, because every request looks up a name.
    by_name: Vec<u16>,
    storage: StorageIds,
    /// The layout's hash space, once a keyspace has had a pool. Until then, no request pays for
    /// pools.
    pooled: Option<Partitions>,
    conversion: Option<Conversion>,
    failed_conversion: Option<KeyspaceId>,
    default_notifications: BTreeMap<Arc<str>, u32>,
    default_caches: BTreeMap<Arc<str>, CacheSettings>,
    security: Arc<Security>,
    last_backup: Option<BackupRecord>,
    absence: AbsenceRules,
}

/// A rejected change, or received parts that do not form a valid catalog. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CatalogError {
    /// There is no such mode.
    #[error("there is no mode `{name}`; use lww, causal or strong")]
    UnknownMode {
        /// The unrecognised name.
        name: String,
    },
    /// The keyspace name is invalid.
    #[error(
        "invalid keyspace name `{name}`: use 1 to {KEYSPACE_NAME_BYTES} letters, digits, `-`, `_` \
         or `.`, starting with a letter or digit"
    )]
    BadName {
        /// The name.
        name: String,
    },
    /// Another keyspace has the name.
    #[error(
        "keyspace `{name}` already exists with different settings; see `kvctl keyspace show {name}`"
    )]
    Exists {
        /// The name.
        name: String,
    },
    /// No keyspace has the name.
    #[error("there is no keyspace `{name}`; see `kvctl keyspace list`")]
    Missing {
        /// The name.
        name: String,
    },
    /// The default keyspace cannot be dropped.
    #[error("the keyspace `{DEFAULT_KEYSPACE_NAME}` cannot be dropped")]
    Permanent,
    /// A protected keyspace cannot be truncated or dropped.
    #[error(
        "keyspace `{name}` is protected, so it cannot be flushed, truncated or dropped; to allow \
         that, run `kvctl keyspace alter {name} --no-protect`"
    )]
    Protected {
        /// The name.
        name: String,
    },
    /// A keyspace has a setting of its own, which would override a new default.
    #[error(
        "nothing was changed, because keyspace `{name}` has its own {setting}, which would \
         override this setting; change that first with `kvctl keyspace alter {name} --{setting}`, \
         or alter only the keyspace that you mean"
    )]
    Overridden {
        /// The keyspace's name.
        name: String,
        /// The setting, as `kvctl` names it.
        setting: &'static str,
    },
    /// The limit of `MAX_KEYSPACES` has been reached.
    #[error("there are {MAX_KEYSPACES} keyspaces already; drop one first")]
    TooMany,
    /// All keyspace ids have been assigned.
    #[error("no keyspace ids are left")]
    IdsExhausted,
    /// The TTL is zero.
    #[error("the TTL must be at least 1 ms; omit it for values that never expire")]
    NoLifetime,
    /// The size limit is outside [`PAIR_BYTES_RANGE`](crate::PAIR_BYTES_RANGE).
    #[error("a keyspace's size limit must be 1 KiB to 1 MiB, not {bytes} bytes")]
    PairBytes {
        /// The requested limit.
        bytes: u32,
    },
    /// The minimum R or W exceeds the number of replicas.
    #[error(
        "min_{kind} {minimum} exceeds the number of replicas ({replicas}); choose a lower minimum"
    )]
    MinimumTooHigh {
        /// `r` or `w`.
        kind: &'static str,
        /// The minimum.
        minimum: u8,
        /// The number of replicas of a partition.
        replicas: usize,
    },
    /// The replicas cannot meet the default consistency level.
    #[error("the default {kind} cannot be met: {why}; choose a lower one")]
    LevelUnmet {
        /// `r` or `w`.
        kind: &'static str,
        /// Why the level cannot be met.
        why: String,
    },
    /// The default consistency level is below the minimum, so requests using it would be rejected.
    #[error(
        "the default {kind} `{level}` is {answers} of {replicas} replicas, below min_{kind} \
         {minimum}: choose a higher level, or a lower minimum"
    )]
    DefaultTooLow {
        /// `r` or `w`.
        kind: &'static str,
        /// The default consistency level.
        level: Level,
        /// The number of responses that the level requires.
        answers: usize,
        /// The number of replicas.
        replicas: usize,
        /// The minimum.
        minimum: u8,
    },
    /// The consistency settings of a strong keyspace cannot be changed.
    #[error(
        "keyspace `{name}` is strong, so it always uses a majority of the replicas; only its \
         TTL, limits, eviction, notifications and protection can be changed"
    )]
    StrongSettings {
        /// The name.
        name: String,
    },
    /// Only a strong keyspace can have a version floor.
    #[error("keyspace `{name}` is not strong, so it has no versions and needs no version floor")]
    NoVersions {
        /// The name.
        name: String,
    },
    /// The requested version floor is too far ahead of the clock.
    #[error(
        "the version floor {version} is more than a year ahead of the cluster's time; check the \
         clocks of the nodes and of the client"
    )]
    DistantFloor {
        /// The requested floor.
        version: u64,
    },
    /// The keyspace's placement cannot be set as requested, or does not allow the change.
    #[error("{why}")]
    Placement {
        /// The name.
        name: String,
        /// The reason, with its remedy.
        why: String,
    },
    /// The keyspace cannot have the requested replication.
    #[error("keyspace `{name}` cannot get this replication: {why}")]
    Replication {
        /// The name.
        name: String,
        /// The reason, with its remedy.
        why: String,
    },
    /// Stored or received parts are inconsistent.
    #[error("invalid keyspace catalog: {what}")]
    Unfit {
        /// The inconsistency.
        what: &'static str,
    },
    /// The limit on a keyspace's size is too low.
    #[error("max-size must be at least 1 KiB, not {bytes} bytes; give it a unit, as in 500MB")]
    MaxSize {
        /// The requested limit.
        bytes: u64,
    },
    /// The limit on a string is out of range.
    #[error("max-value must be 1 KiB to 64 MiB, not {bytes} bytes")]
    MaxValue {
        /// The requested limit.
        bytes: u32,
    },
}

impl CatalogError {
    /// The error for a name that no keyspace has.
    #[must_use]
    pub fn missing(name: &str) -> Self {
        Self::Missing { name: truncate_name(name) }
    }
}

impl Default for Catalog {
    fn default() -> Self {
        let name = DEFAULT_KEYSPACE_NAME.into();
        let default = Keyspace::new(DEFAULT_KEYSPACE, name, Mode::Lww, Settings::default());
        Self {
            version: 0,
            secret: None,
            next_id: DEFAULT_KEYSPACE.0 + 1,
            keyspaces: vec![default],
            has_strong: false,
            by_name: vec![0],
            storage: StorageIds::default(),
            pooled: None,
            conversion: None,
            failed_conversion: None,
            default_notifications: BTreeMap::new(),
            default_caches: BTreeMap::new(),
            security: Arc::default(),
            last_backup: None,
            absence: AbsenceRules::default(),
        }
    }
}

impl Catalog {
    /// The first catalog of a newly bootstrapped cluster.
    #[must_use]
    pub fn found(secret: Secret) -> Self {
        Self { version: 1, secret: Some(secret), ..Self::default() }
    }

    /// A copy that belongs to the given cluster version.
    pub fn at(&self, version: u64) -> Self {
        Self { version, ..self.clone() }
    }

    /// The catalog after recovery from the loss of a majority of voters. Skips `jump` ids, which
    /// the lost voters may have assigned.
    pub fn recovered(&self, jump: u32, secret: Secret) -> Self {
        // The lost decisions may have claimed partitions, pinned boundaries, or recorded losses.
        let unclaimed =
            |keyspace: &Keyspace| Keyspace { claims: None, pins: None, ..keyspace.clone() };
        Self {
            keyspaces: self.keyspaces.iter().map(unclaimed).collect(),
            absence: AbsenceRules { intact_since: None, excused: None, ..self.absence },
            secret: self.secret.or(Some(secret)),
            next_id: self.next_id.saturating_add(jump).min(MAX_KEYSPACE_ID),
            storage: self.storage.recovered(jump),
            ..self.clone()
        }
    }

    /// Builds a catalog from received or stored parts.
    ///
    /// # Errors
    /// Fails if the parts are inconsistent.
    pub fn from_parts(
        version: u64,
        secret: Option<Secret>,
        next_id: u32,
        keyspaces: Vec<Keyspace>,
    ) -> Result<Self, CatalogError> {
        let invalid = |what| Err(CatalogError::Unfit { what });
        if keyspaces.len() > MAX_KEYSPACES {
            return Err(CatalogError::TooMany);
        }
        if next_id > MAX_KEYSPACE_ID {
            return invalid("the next keyspace id is out of range");
        }
        if !keyspaces.is_sorted_by(|a, b| a.id < b.id) {
            return invalid("keyspace ids are not in ascending order");
        }
        if keyspaces.last().is_some_and(|last| last.id.0 >= next_id) {
            return invalid("a keyspace has an id that was never assigned");
        }
        let by_name = name_order(&keyspaces);
        let names = by_name.iter().map(|index| &*keyspaces[usize::from(*index)].name);
        if !names.is_sorted_by(|a, b| a < b) {
            return invalid("two keyspaces have the same name");
        }
        if !keyspaces.first().is_some_and(|first| {
            first.id == DEFAULT_KEYSPACE && *first.name == *DEFAULT_KEYSPACE_NAME
        }) {
            return invalid("the default keyspace is missing");
        }
        keyspaces.iter().try_for_each(|keyspace| check_name(&keyspace.name))?;
        let has_strong = keyspaces.iter().any(|keyspace| keyspace.mode == Mode::Strong);
        Ok(Self { version, secret, next_id, keyspaces, has_strong, by_name, ..Self::default() })
    }

    /// The cluster version that this catalog belongs to; 0 until that is known.
    #[must_use]
    #[inline]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The shared secret; `None` until the cluster's catalog is known.
    #[must_use]
    #[inline]
    pub fn secret(&self) -> Option<&Secret> {
        self.secret.as_ref()
    }

    /// The users and the security policy. They are those of an open cluster until the cluster's
    /// catalog is known.
    #[must_use]
    #[inline]
    pub fn security(&self) -> &Arc<Security> {
        &self.security
    }

    /// Adds received or stored users to a catalog from [`Self::from_parts`].
    #[must_use]
    pub fn with_security(self, security: Arc<Security>) -> Self {
        Self { security, ..self }
    }

    /// The last successful backup, if one has been recorded.
    #[must_use]
    #[inline]
    pub fn last_backup(&self) -> Option<&BackupRecord> {
        self.last_backup.as_ref()
    }

    /// Adds the received or stored last backup to a catalog from [`Self::from_parts`].
    #[must_use]
    pub fn with_last_backup(self, last_backup: Option<BackupRecord>) -> Self {
        Self { last_backup, ..self }
    }

    /// What garbage collection may assume about a member that is down.
    #[must_use]
    #[inline]
    pub fn absence(&self) -> AbsenceRules {
        self.absence
    }

    /// Sets [`Self::absence`], within this version.
    #[must_use]
    pub fn with_absence(self, absence: AbsenceRules) -> Self {
        Self { absence, ..self }
    }

    /// The next id to assign. An unused lower id belongs to a dropped keyspace.
    #[must_use]
    #[inline]
    pub fn next_id(&self) -> u32 {
        self.next_id
    }

    /// The keyspaces, in ascending order of their ids.
    #[must_use]
    #[inline]
    pub fn keyspaces(&self) -> &[Keyspace] {
        &self.keyspaces
    }

    /// Looks a keyspace up by name; the empty name is the default one.
    #[must_use]
    #[inline]
    pub fn by_name(&self, name: &str) -> Option<&Keyspace> {
        let name = if name.is_empty() { DEFAULT_KEYSPACE_NAME } else { name };
        Some(&self.keyspaces[self.index_of(name).ok()?])
    }

    /// Looks a keyspace up by id.
    #[must_use]
    #[inline]
    pub fn by_id(&self, id: KeyspaceId) -> Option<&Keyspace> {
        Some(&self.keyspaces[self.index_of_id(id)?])
    }

    /// Whether `id` is the id or the current storage id of a strong keyspace.
    #[must_use]
    #[inline]
    pub fn is_strong(&self, id: KeyspaceId) -> bool {
        self.has_strong && self.owner(id).is_some_and(|keyspace| keyspace.mode == Mode::Strong)
    }

    /// Whether any keyspace is strong.
    #[inline]
    pub fn has_strong(&self) -> bool {
        self.has_strong
    }

    /// Updates what is derived from `keyspaces`, after one was added or removed.
    fn reindex(&mut self) {
        self.has_strong = self.keyspaces.iter().any(|keyspace| keyspace.mode == Mode::Strong);
        self.by_name = name_order(&self.keyspaces);
    }

    /// The keyspace with this id or current storage id.
    #[inline]
    fn owner(&self, id: KeyspaceId) -> Option<&Keyspace> {
        self.by_id(self.storage.owner(id).unwrap_or(id))
    }

    #[inline]
    fn index_of_id(&self, id: KeyspaceId) -> Option<usize> {
        self.keyspaces.binary_search_by_key(&id, |keyspace| keyspace.id).ok()
    }

    fn index_of(&self, name: &str) -> Result<usize, CatalogError> {
        let name_at = |index: &u16| &*self.keyspaces[usize::from(*index)].name;
        let found = self.by_name.binary_search_by(|index| name_at(index).cmp(name));
        let index = found.map_err(|_| CatalogError::missing(name))?;
        Ok(usize::from(self.by_name[index]))
    }
}

fn name_order(keyspaces: &[Keyspace]) -> Vec<u16> {
    let mut order: Vec<u16> = (0..).take(keyspaces.len()).collect();
    order.sort_unstable_by(|a, b| {
        keyspaces[usize::from(*a)].name.cmp(&keyspaces[usize::from(*b)].name)
    });
    order
}

fn check_name(name: &str) -> Result<(), CatalogError> {
    let fits = name.len() <= KEYSPACE_NAME_BYTES
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if fits { Ok(()) } else { Err(CatalogError::BadName { name: truncate_name(name) }) }
}

/// Truncates a name for an error message, since the input may be arbitrarily long.
fn truncate_name(name: &str) -> String {
    let cut: String = name.chars().take(KEYSPACE_NAME_BYTES + 1).collect();
    if cut.len() < name.len() { format!("{cut}...") } else { cut }
}
