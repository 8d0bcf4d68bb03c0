//! Listing, creating, altering and dropping keyspaces. `change.rs` submits the changes.

pub(crate) mod cache;
pub(crate) mod conversion;
pub(crate) mod ranges;
pub(crate) mod truncate;

use core::convert::identity;
use core::time::Duration;

use bytes::Bytes;
use kvorum_ring::PartitionId;
use kvorum_wire::internal::v1;
use kvorum_wire::internal::v1::admin_client::AdminClient;
use tonic::metadata::MetadataValue;
use tonic::{Code, Response, Status};

use self::cache::CacheSettings;
use self::ranges::KeyspaceRange;
use crate::admin::{calls, change};
use crate::convert::millis;
use crate::data::{consistency, level};
use crate::error::Error;
use crate::transport::channel::Channel;
use crate::transport::identity::is_wrong_cluster;
use crate::transport::socket::TlsFailure;
use crate::{Admin, Client, Consistency, Level, Placement};

/// All keyspaces, as known to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Keyspaces {
    /// The keyspaces, in order of creation.
    pub keyspaces: Vec<Keyspace>,
    /// A version number that increases with every change.
    pub version: u64,
}

/// A keyspace and its settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Keyspace {
    /// The keyspace's name.
    pub name: String,
    /// The keyspace's id. It is never reused, even after a drop.
    pub id: u32,
    /// How concurrent writes are resolved: `lww`, `causal` or `strong`. It never changes.
    pub mode: String,
    /// The replication factor per data centre: `3`, or `dc1=3,dc2=2`.
    pub replication: String,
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
}

impl Keyspace {
    /// Whether the keyspace is linearizable, and supports compare-and-set, counters and locks.
    #[must_use]
    pub fn is_strong(&self) -> bool {
        self.mode == "strong"
    }
}

/// All keyspaces with their size limits, as known to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyspaceDescriptions {
    /// The keyspaces, in order of creation.
    pub keyspaces: Vec<KeyspaceDescription>,
    /// A version number that increases with every change.
    pub version: u64,
}

/// A keyspace with the settings that [`Keyspace`] has no field for.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyspaceDescription {
    /// The keyspace and its other settings.
    pub keyspace: Keyspace,
    /// The size limit of a key and its value together: the keyspace's own, or else the cluster's.
    /// `None` if the responding node is too old to report it.
    pub max_pair_bytes: Option<u32>,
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
    /// a placement other than `key`, or if the responding node is too old to report it.
    pub notifications: Option<String>,
    /// Its size limit and eviction.
    pub cache: CacheSettings,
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
}

impl NewKeyspace {
    /// Starts with the keyspace's name: 1 to 64 letters, digits, `-`, `_` or `.`, starting with a
    /// letter or digit.
    pub fn new(name: impl Into<String>) -> NewKeyspace {
        NewKeyspace { keyspace: v1::Keyspace { name: name.into(), ..v1::Keyspace::default() } }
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
    /// keys can be given, in any order.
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

    /// See [`KeyspaceAlteration::split_size_bytes`]; by default 1 GiB.
    pub fn split_size_bytes(mut self, bytes: u64) -> NewKeyspace {
        self.keyspace.split_size_bytes = Some(bytes);
        self
    }

    /// Sets the replication factor per data centre: `3`, or `dc1=3,dc2=2`. Nodes of this version
    /// reject any value other than the cluster's own.
    pub fn replication(mut self, replication: impl Into<String>) -> NewKeyspace {
        self.keyspace.replication = replication.into();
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

    /// Sets Redis's `notify-keyspace-events`, such as `Ex`. Nodes up to 0.2.0 ignore it, and then
    /// return no [`KeyspaceDescription::notifications`].
    pub fn notifications(mut self, flags: impl Into<String>) -> NewKeyspace {
        self.keyspace.notify_keyspace_events = Some(flags.into());
        self
    }

    /// Sets the size limit and eviction. Nodes up to 0.2.0 ignore them, and then return none in
    /// [`KeyspaceDescription::cache`].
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
    pub async fn keyspaces(self) -> Result<KeyspaceDescriptions, Error> {
        let core = self.client.core();
        let list = calls::keyspaces(&core.routes, core.config.timeout).await?;
        let keyspaces = list.keyspaces.into_iter().map(KeyspaceDescription::from).collect();
        Ok(KeyspaceDescriptions { keyspaces, version: list.version })
    }

    /// Creates a keyspace. On return, it can be used through any node that is up. The call is
    /// idempotent: an existing keyspace with the same name, mode and settings is returned.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the settings are invalid, or a different keyspace has this name.
    /// [`Error::Rejected`] if a majority of the voters is unavailable. [`Error::outcome`] indicates
    /// whether the keyspace may still have been created.
    pub async fn create_keyspace(self, new: &NewKeyspace) -> Result<KeyspaceDescription, Error> {
        let is_placed = !matches!(new.keyspace.placement.as_str(), "" | "key");
        let call = async |channel: Channel, timeout_ms| {
            let mut node = AdminClient::new(channel.clone());
            // An older node would ignore these settings and create the keyspace.
            if is_placed {
                conversion::require_placements(channel, &new.keyspace).await?;
            }
            if new.keyspace.max_pair_bytes.is_some() {
                require_protocol_9(&mut node, "a size limit").await?;
            }
            let keyspace = Some(new.keyspace.clone());
            node.create_keyspace(v1::CreateKeyspaceRequest { keyspace, timeout_ms }).await
        };
        let core = self.client.core();
        let created = change::change(&core.routes, core.config.timeout, identity, call).await?;
        if is_placed {
            // Behind a proxy, the check may have reached another node. Any other placement comes
            // from a conversion that has begun since.
            if matches!(created.placement.as_str(), "" | "key") {
                let message = "an older node created the keyspace with placement `key`; upgrade \
                               all nodes, then convert it";
                let endpoint = core.config.endpoints.join(",");
                return Err(Error::Indeterminate { endpoint, message: message.into() });
            }
            core.routes.request_refresh();
        }
        Ok(created.into())
    }

    /// Alters a keyspace, and returns its new settings.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`]; [`Error::NotFound`] if the keyspace does not exist.
    pub async fn alter_keyspace(
        self,
        name: impl Into<String>,
        alteration: &KeyspaceAlteration,
    ) -> Result<KeyspaceDescription, Error> {
        let keyspace = v1::Keyspace { name: name.into(), ..alteration.keyspace.clone() };
        let call = async |mut node: AdminClient<Channel>, timeout_ms| {
            if keyspace.max_pair_bytes.is_some() {
                require_protocol_9(&mut node, "a size limit").await?;
            }
            let (keyspace, fields) = (Some(keyspace.clone()), alteration.fields.clone());
            node.alter_keyspace(v1::AlterKeyspaceRequest { keyspace, fields, timeout_ms }).await
        };
        self.client.change(call).await.map(KeyspaceDescription::from)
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

/// Fails if the node's build predates peer protocol 9, in which case it reports no size limits.
async fn require_protocol_9(node: &mut AdminClient<Channel>, feature: &str) -> Result<(), Status> {
    let list = node.list_keyspaces(v1::ListKeyspacesRequest {}).await.map_err(|status| {
        let is_final = matches!(
            status.code(),
            Code::Unimplemented | Code::Unauthenticated | Code::PermissionDenied
        );
        if is_final || is_wrong_cluster(&status) || TlsFailure::caused(&status) {
            return status;
        }
        // No change has been submitted, so another node may be tried.
        let mut rejected = Status::unavailable(status.message());
        rejected.metadata_mut().insert("kvorum-outcome", MetadataValue::from_static("rejected"));
        rejected
    })?;
    // Only a node that knows users, and thus size limits, hides all keyspaces from a caller.
    let keyspaces = &list.get_ref().keyspaces;
    if keyspaces.is_empty() || keyspaces.iter().any(|it| it.effective_max_pair_bytes > 0) {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "{feature} needs peer protocol 9: upgrade all nodes first; `kvctl status` names the old \
         ones"
    )))
}

impl From<v1::Keyspace> for KeyspaceDescription {
    fn from(keyspace: v1::Keyspace) -> KeyspaceDescription {
        let max_pair_bytes = Some(keyspace.effective_max_pair_bytes).filter(|bytes| *bytes > 0);
        let version_floor = keyspace.version_floor;
        let single = PartitionId(keyspace.partition as u16);
        let placement = Placement::from_name(&keyspace.placement, single).unwrap_or_default();
        let notifications = keyspace.notify_keyspace_events.clone();
        let cache = CacheSettings::of(&keyspace);
        let ranges = keyspace.ranges.as_ref().map(KeyspaceRange::all_of).unwrap_or_default();
        let split_size_bytes = keyspace.split_size_bytes;
        let keyspace = keyspace.into();
        KeyspaceDescription {
            keyspace,
            max_pair_bytes,
            version_floor,
            placement,
            ranges,
            split_size_bytes,
            notifications,
            cache,
        }
    }
}

impl From<Keyspace> for KeyspaceDescription {
    /// A description whose size limit is unknown, with placement `key`.
    fn from(keyspace: Keyspace) -> KeyspaceDescription {
        KeyspaceDescription {
            keyspace,
            max_pair_bytes: None,
            version_floor: 0,
            placement: Placement::Key,
            ranges: Vec::new(),
            split_size_bytes: None,
            notifications: None,
            cache: CacheSettings::default(),
        }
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
        Keyspace {
            consistency: consistency::of_keyspace(&keyspace),
            read: keyspace.read.and_then(level::from_wire),
            write: keyspace.write.and_then(level::from_wire),
            name: keyspace.name,
            id: keyspace.id,
            mode: keyspace.mode,
            replication: keyspace.replication,
            min_read: keyspace.min_read.max(1),
            min_write: keyspace.min_write.max(1),
            ttl: keyspace.ttl_ms.map(Duration::from_millis),
        }
    }
}

#[cfg(test)]
mod tests;
