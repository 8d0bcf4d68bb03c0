//! Listing, creating, altering and dropping keyspaces. `change.rs` submits the changes.

pub(crate) mod cache;
pub(crate) mod conversion;
pub(crate) mod ranges;
pub(crate) mod replication;
pub(crate) mod truncate;

use core::time::Duration;

use bytes::Bytes;
use kvorum_ring::PartitionId;
use kvorum_wire::v1;
use kvorum_wire::v1::admin_client::AdminClient;
use tonic::{Response, Status};

use self::cache::CacheSettings;
use self::ranges::KeyspaceRange;
use crate::admin::{calls, change};
use crate::convert::millis;
use crate::data::{consistency, level};
use crate::error::Error;
use crate::transport::channel::Channel;
use crate::{Admin, Client, Consistency, Level, Placement};

/// All keyspaces, as known to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Keyspaces {
    /// The keyspaces, in order of creation.
    pub keyspaces: Vec<Keyspace>,
    /// A version number that increases with every change.
    pub version: u64,
}

/// A keyspace and its settings.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Keyspace {
    /// The keyspace's name.
    pub name: String,
    /// The keyspace's id. It is never reused, even after a drop.
    pub id: u32,
    /// How concurrent writes are resolved: `lww`, `causal` or `strong`. It never changes.
    pub mode: String,
    /// The replication factor per data centre: `3`, or `dc1=3,dc2=2`. It is the cluster's, unless
    /// the keyspace has a `pool`.
    pub replication: String,
    /// The number of its [`Pool`](crate::Pool); 0 if it shares the cluster's partitions.
    pub pool: u32,
    /// The default read consistency level (R); `None` means a majority.
    pub read: Option<Level>,
    /// The default write consistency level (W); `None` means a majority.
    pub write: Option<Level>,
    /// The minimum R that a request may specify; at least 1.
    pub min_read: u32,
    /// The minimum W that a request may specify; at least 1.
    pub min_write: u32,
    /// The default TTL; `None` if values do not expire by default.
    pub ttl: Option<Duration>,
    /// The kind of quorum for requests that name none; `None` if no user has chosen one.
    pub consistency: Option<Consistency>,
    /// The size limit of a key and its value together: the keyspace's own, or else the cluster's.
    pub max_pair_bytes: u32,
    /// New versions are higher than this; 0 unless [`Client::raise_version_floor`] has set it.
    pub version_floor: u64,
    /// Which keys share a partition.
    pub placement: Placement,
    /// With placement `range`, its ranges in the order of their keys. Empty with any other, or if
    /// the user may not read the keyspace.
    pub ranges: Vec<KeyspaceRange>,
    /// With placement `range`, the size at which a journal gives a range away; 0 if none does.
    pub split_size_bytes: Option<u64>,
    /// Redis's `notify-keyspace-events`; empty for none. `None` unless the keyspace is strong with
    /// a placement other than `key`.
    pub notifications: Option<String>,
    /// Its size limit and eviction.
    pub cache: CacheSettings,
    /// Whether it refuses to be flushed, truncated or dropped.
    pub is_protected: bool,
}

impl Keyspace {
    /// Whether the keyspace is linearizable, and supports compare-and-set, counters and locks.
    #[must_use]
    pub fn is_strong(&self) -> bool {
        self.mode == "strong"
    }

    /// Whether the keyspace keeps its replication when the cluster's changes.
    #[must_use]
    pub fn has_own_replication(&self) -> bool {
        self.pool != 0
    }
}

/// The settings of a keyspace to create. Unset ones get the cluster's defaults.
///
/// ```
/// use std::time::Duration;
/// use kvorum_client::{Level, NewKeyspace};
///
/// let carts = NewKeyspace::new("carts")
///     .mode("causal")
///     .write(Level::All)
///     .ttl(Duration::from_secs(86_400));
/// ```
#[derive(Debug, Clone)]
#[must_use]
pub struct NewKeyspace {
    keyspace: v1::Keyspace,
    force: bool,
}

impl NewKeyspace {
    /// Starts with the keyspace's name: 1 to 64 letters, digits, `-`, `_` or `.`, starting with a
    /// letter or digit.
    pub fn new(name: impl Into<String>) -> NewKeyspace {
        let keyspace = v1::Keyspace { name: name.into(), ..v1::Keyspace::default() };
        NewKeyspace { keyspace, force: false }
    }

    /// Sets the mode: `lww` (the default), `causal` or `strong`. A `strong` keyspace is
    /// linearizable, and always uses strict majorities.
    pub fn mode(mut self, mode: impl Into<String>) -> NewKeyspace {
        self.keyspace.mode = mode.into();
        self
    }

    /// Sets which keys share a partition: `key` (the default), `tag`, `single` or, in a `strong`
    /// keyspace, `range`. A [range read](Client::range) needs one other than `key`. The `strong`
    /// keyspaces of the Redis and memcached ports, `db0` to `db15` and `memcached`, default to
    /// `single`.
    pub fn placement(mut self, placement: impl Into<String>) -> NewKeyspace {
        self.keyspace.placement = placement.into();
        self
    }

    /// With placement `range`, starts a further range at a key of 1 to 1,024 bytes. Up to 1,023
    /// keys can be given, in any order. No automatic merge removes these boundaries.
    ///
    /// ```
    /// use kvorum_client::NewKeyspace;
    ///
    /// let bank = NewKeyspace::new("bank").mode("strong").placement("range").split_at("m");
    /// ```
    pub fn split_at(mut self, key: impl Into<Bytes>) -> NewKeyspace {
        self.keyspace.ranges.get_or_insert_default().split_at.push(key.into());
        self
    }

    /// See [`KeyspaceAlteration::protect`]; off by default.
    pub fn protect(mut self, is_protected: bool) -> NewKeyspace {
        self.keyspace.is_protected = is_protected;
        self
    }

    /// See [`KeyspaceAlteration::split_size_bytes`]; by default 1 GiB.
    pub fn split_size_bytes(mut self, bytes: u64) -> NewKeyspace {
        self.keyspace.split_size_bytes = Some(bytes);
        self
    }

    /// Gives the keyspace its own replication: `5`, which counts for each data centre, or
    /// `paris=3,rome=2`. With a value equal to the cluster's, it follows the cluster's instead.
    pub fn replication(mut self, replication: impl Into<String>) -> NewKeyspace {
        self.keyspace.replication = replication.into();
        self
    }

    /// Sets whether a `strong` keyspace may have its own replication with fewer than three
    /// replicas. It then stops whenever one of them restarts.
    pub fn force_replication(mut self, force: bool) -> NewKeyspace {
        self.force = force;
        self
    }

    /// Sets the default read consistency level (R).
    pub fn read(mut self, read: impl Into<Option<Level>>) -> NewKeyspace {
        self.keyspace.read = read.into().map(level::to_wire);
        self
    }

    /// Sets the default write consistency level (W).
    pub fn write(mut self, write: impl Into<Option<Level>>) -> NewKeyspace {
        self.keyspace.write = write.into().map(level::to_wire);
        self
    }

    /// Sets the minimum R that a request may specify.
    pub fn min_read(mut self, min_read: u32) -> NewKeyspace {
        self.keyspace.min_read = min_read;
        self
    }

    /// Sets the minimum W that a request may specify.
    pub fn min_write(mut self, min_write: u32) -> NewKeyspace {
        self.keyspace.min_write = min_write;
        self
    }

    /// Sets the default TTL, rounded up to a millisecond.
    pub fn ttl(mut self, ttl: impl Into<Option<Duration>>) -> NewKeyspace {
        self.keyspace.ttl_ms = ttl.into().map(millis);
        self
    }

    /// Sets the kind of quorum for requests that name none.
    pub fn consistency(mut self, consistency: impl Into<Option<Consistency>>) -> NewKeyspace {
        self.keyspace.consistency = consistency::to_wire(consistency.into());
        self
    }

    /// Sets the size limit of a key and its value together, 1 KiB to 1 MiB; the cluster's limit
    /// unless set.
    pub fn max_pair_bytes(mut self, bytes: impl Into<Option<u32>>) -> NewKeyspace {
        self.keyspace.max_pair_bytes = bytes.into();
        self
    }

    /// Sets Redis's `notify-keyspace-events`, such as `Ex`.
    pub fn notifications(mut self, flags: impl Into<String>) -> NewKeyspace {
        self.keyspace.notify_keyspace_events = Some(flags.into());
        self
    }

    /// Sets the size limit and eviction.
    pub fn cache(mut self, settings: CacheSettings) -> NewKeyspace {
        settings.apply(&mut self.keyspace);
        self
    }
}

/// Changes to a keyspace's settings. Unset ones stay unchanged.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct KeyspaceAlteration {
    keyspace: v1::Keyspace,
    fields: Vec<String>,
}

impl KeyspaceAlteration {
    /// Creates an empty alteration.
    pub fn new() -> KeyspaceAlteration {
        KeyspaceAlteration::default()
    }

    /// Whether the alteration changes nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// Sets the default read consistency level (R); `None` resets it to a majority.
    pub fn read(mut self, read: impl Into<Option<Level>>) -> KeyspaceAlteration {
        self.keyspace.read = read.into().map(level::to_wire);
        self.field("read")
    }

    /// Sets the default write consistency level (W); `None` resets it to a majority.
    pub fn write(mut self, write: impl Into<Option<Level>>) -> KeyspaceAlteration {
        self.keyspace.write = write.into().map(level::to_wire);
        self.field("write")
    }

    /// Sets the minimum R that a request may specify.
    pub fn min_read(mut self, min_read: u32) -> KeyspaceAlteration {
        self.keyspace.min_read = min_read;
        self.field("min_read")
    }

    /// Sets the minimum W that a request may specify.
    pub fn min_write(mut self, min_write: u32) -> KeyspaceAlteration {
        self.keyspace.min_write = min_write;
        self.field("min_write")
    }

    /// Sets the default TTL; `None` removes it.
    pub fn ttl(mut self, ttl: impl Into<Option<Duration>>) -> KeyspaceAlteration {
        self.keyspace.ttl_ms = ttl.into().map(millis);
        self.field("ttl_ms")
    }

    /// Sets the default quorum type; `None` resets it to that of a new keyspace.
    pub fn consistency(
        mut self,
        consistency: impl Into<Option<Consistency>>,
    ) -> KeyspaceAlteration {
        self.keyspace.consistency = consistency::to_wire(consistency.into());
        self.field("consistency")
    }

    /// Sets the size limit of a key and its value together, 1 KiB to 1 MiB; `None` resets it to the
    /// cluster's limit. Stored entries above a lowered limit stay readable.
    pub fn max_pair_bytes(mut self, bytes: impl Into<Option<u32>>) -> KeyspaceAlteration {
        self.keyspace.max_pair_bytes = bytes.into();
        self.field("max_pair_bytes")
    }

    /// Sets Redis's `notify-keyspace-events`, such as `Ex`; an empty string switches them off.
    pub fn notifications(mut self, flags: impl Into<String>) -> KeyspaceAlteration {
        self.keyspace.notify_keyspace_events = Some(flags.into());
        self.field("notify_keyspace_events")
    }

    /// With placement `range`, sets the size at which a journal gives a range away. With 0, no
    /// range moves by itself.
    pub fn split_size_bytes(mut self, bytes: u64) -> KeyspaceAlteration {
        self.keyspace.split_size_bytes = Some(bytes);
        self.field("split_size_bytes")
    }

    /// Sets whether the keyspace refuses to be flushed, truncated or dropped.
    pub fn protect(mut self, is_protected: bool) -> KeyspaceAlteration {
        self.keyspace.is_protected = is_protected;
        self.field("is_protected")
    }

    /// Changes the size limit and eviction.
    pub fn cache(mut self, settings: CacheSettings) -> KeyspaceAlteration {
        self.fields.extend(settings.apply(&mut self.keyspace));
        self
    }

    fn field(mut self, field: &str) -> KeyspaceAlteration {
        self.fields.push(field.to_owned());
        self
    }
}

impl Admin<'_> {
    /// Returns all keyspaces, as known to one of the endpoints.
    ///
    /// # Errors
    /// As [`Admin::status`].
    pub async fn keyspaces(self) -> Result<Keyspaces, Error> {
        let core = self.client.core();
        calls::keyspaces(&core.routes, core.config.timeout).await.map(Keyspaces::from)
    }

    /// Creates a keyspace. On return, it can be used through any node that is up. The call is
    /// idempotent: an existing keyspace with the same name, mode and settings is returned.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the settings are invalid, or a different keyspace has this name.
    /// [`Error::Rejected`] if a majority of the voters is unavailable. [`Error::outcome`] indicates
    /// whether the keyspace may still have been created.
    pub async fn create_keyspace(self, new: &NewKeyspace) -> Result<Keyspace, Error> {
        let call = async |mut node: AdminClient<Channel>, timeout_ms| {
            let keyspace = Some(new.keyspace.clone());
            let request = v1::CreateKeyspaceRequest { keyspace, timeout_ms, force: new.force };
            node.create_keyspace(request).await
        };
        let created = Keyspace::from(self.client.change(call).await?);
        if created.placement != Placement::Key || created.has_own_replication() {
            self.client.core().routes.request_refresh();
        }
        Ok(created)
    }

    /// Alters a keyspace, and returns its new settings.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`]; [`Error::NotFound`] if the keyspace does not exist.
    pub async fn alter_keyspace(
        self,
        name: impl Into<String>,
        alteration: &KeyspaceAlteration,
    ) -> Result<Keyspace, Error> {
        let keyspace = v1::Keyspace { name: name.into(), ..alteration.keyspace.clone() };
        let call = async |mut node: AdminClient<Channel>, timeout_ms| {
            let (keyspace, fields) = (Some(keyspace.clone()), alteration.fields.clone());
            node.alter_keyspace(v1::AlterKeyspaceRequest { keyspace, fields, timeout_ms }).await
        };
        self.client.change(call).await.map(Keyspace::from)
    }
}

impl Client {
    /// Drops a keyspace and its data.
    ///
    /// # Errors
    /// As [`Admin::alter_keyspace`].
    pub async fn drop_keyspace(&self, name: impl Into<String>) -> Result<(), Error> {
        let name = name.into();
        let call = async |mut node: AdminClient<Channel>, timeout_ms| {
            node.drop_keyspace(v1::DropKeyspaceRequest { name: name.clone(), timeout_ms }).await
        };
        self.change(call).await.map(|v1::DropKeyspaceResponse {}| ())
    }

    async fn change<T>(
        &self,
        call: impl AsyncFn(AdminClient<Channel>, u32) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let core = self.core();
        change::change(&core.routes, core.config.timeout, AdminClient::new, call).await
    }
}

impl From<v1::ListKeyspacesResponse> for Keyspaces {
    fn from(list: v1::ListKeyspacesResponse) -> Keyspaces {
        Keyspaces {
            keyspaces: list.keyspaces.into_iter().map(Keyspace::from).collect(),
            version: list.version,
        }
    }
}

impl From<v1::Keyspace> for Keyspace {
    fn from(keyspace: v1::Keyspace) -> Keyspace {
        let single = PartitionId(keyspace.partition as u16);
        Keyspace {
            max_pair_bytes: keyspace.effective_max_pair_bytes,
            version_floor: keyspace.version_floor,
            placement: Placement::from_name(&keyspace.placement, single).unwrap_or_default(),
            ranges: KeyspaceRange::all_of(&keyspace),
            split_size_bytes: keyspace.split_size_bytes,
            cache: CacheSettings::of(&keyspace),
            is_protected: keyspace.is_protected,
            notifications: keyspace.notify_keyspace_events.clone(),
            consistency: consistency::of_keyspace(&keyspace),
            read: keyspace.read.and_then(level::from_wire),
            write: keyspace.write.and_then(level::from_wire),
            name: keyspace.name,
            id: keyspace.id,
            mode: keyspace.mode,
            replication: keyspace.replication,
            pool: keyspace.pool,
            min_read: keyspace.min_read.max(1),
            min_write: keyspace.min_write.max(1),
            ttl: keyspace.ttl_ms.map(Duration::from_millis),
        }
    }
}

#[cfg(test)]
mod tests;
