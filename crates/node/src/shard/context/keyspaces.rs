//! The settings and storage ids of keyspaces.
//!
//! Requests can race with a truncation. Nodes learn of a keyspace's new storage id at different
//! times, which is handled like a replica set change (`dispatch/peers.rs`):
//!
//! - A replica that has retired a request's storage id responds with `ReplicaSetChanged`, and so
//!   never serves the old data. One that does not know the id yet parks the request.
//! - A coordinator that learns of the truncation starts its requests again under the new id. What a
//!   write had stored under the old id is gone, so it still takes effect only once.

use core::cmp::Ordering;
use std::borrow::Cow;

use kvorum_cluster::{Consistency, ConversionPhase, DEFAULT_PAIR_BYTES, PoolId, Settings};
use kvorum_record::{KeyspaceId, StoredKey};
use kvorum_ring::{PartitionId, Placement};

use super::Context;
use crate::{Body, FailureKind, PlacementMutant, RequestError};

/// Room for a record's metadata, so that two siblings of the maximum size fit.
const SIBLING_OVERHEAD_BYTES: usize = 4 << 10;

impl Context {
    /// The settings of a keyspace, given its id or its storage id.
    pub(crate) fn settings(&self, id: KeyspaceId) -> Settings {
        let keyspace = self.view.keyspace(id).or_else(|| self.view.catalog.by_storage_id(id));
        keyspace.map_or_default(|keyspace| keyspace.settings)
    }

    /// The kind of quorum that the request names, or else its keyspace.
    pub(crate) fn consistency_of(
        &self,
        keyspace: KeyspaceId,
        asked: Option<Consistency>,
    ) -> Option<Consistency> {
        asked.or_else(|| self.settings(keyspace).consistency).or(self.view.default_consistency())
    }

    /// The maximum entry size of a keyspace: key plus value.
    pub(crate) fn pair_bytes(&self, keyspace: KeyspaceId) -> usize {
        let cluster =
            self.view.layout.as_ref().map_or(DEFAULT_PAIR_BYTES, |layout| layout.pair_bytes());
        self.view.catalog.pair_bytes(keyspace).unwrap_or(cluster) as usize
    }

    /// The limit on the total size of a key's siblings, under a storage id.
    pub(crate) fn sibling_bytes(&self, id: KeyspaceId) -> usize {
        let cluster = self.view.layout.as_ref().map_or(0, |layout| layout.sibling_bytes());
        let keyspace = self.view.catalog.by_storage_id(id);
        let own = keyspace.and_then(|keyspace| self.view.catalog.pair_bytes(keyspace.id));
        cluster.max(own.map_or(0, |bytes| 2 * bytes as usize + SIBLING_OVERHEAD_BYTES))
    }

    /// The storage id for a client's request to a keyspace.
    ///
    /// # Errors
    /// The keyspace does not exist in this node's catalog.
    pub(crate) fn storage_id(&self, keyspace: KeyspaceId) -> Result<KeyspaceId, RequestError> {
        self.view.catalog.storage_id(keyspace).ok_or_else(|| self.no_keyspace(keyspace))
    }

    /// Whether this node is in a data centre that may store a partition's records or hints.
    pub(crate) fn may_store(&self, partition: PartitionId) -> bool {
        self.view.may_store(partition) || self.omits_placement(PlacementMutant::AnyCentreStores)
    }

    /// Checks that a storage id is live in this node's catalog.
    pub(crate) fn admit_keyspace(&self, id: KeyspaceId) -> Result<(), RequestError> {
        self.view.catalog.by_storage_id(id).map(drop).ok_or_else(|| self.no_keyspace(id))
    }

    /// Checks that no conversion has frozen the keyspace with this id or storage id.
    pub(crate) fn admit_write(&self, id: KeyspaceId) -> Result<(), RequestError> {
        let Some(running) = self.view.catalog.conversion_of(id) else { return Ok(()) };
        if self.omits_placement(PlacementMutant::WritesWhileFrozen)
            || self.omits_placement(PlacementMutant::ThawEarly)
                && running.phase == ConversionPhase::Switching
        {
            return Ok(());
        }
        let name = self.view.keyspace(running.keyspace).map_or("NAME", |keyspace| &keyspace.name);
        let catalog = &self.view.catalog;
        let goal = if running.pool != catalog.pool(running.keyspace)
            || catalog.relocation(running.keyspace).is_some()
        {
            "copied to its new replicas".to_owned()
        } else {
            format!("converted to placement `{}`", running.placement)
        };
        let message = format!(
            "keyspace `{name}` rejects writes while it is {goal}. Try again later; `kvctl status` \
             shows the progress"
        );
        Err(RequestError::new(FailureKind::Rejected, message))
    }

    /// The size limit applies to puts only, so entries stay readable after it has been lowered.
    pub(crate) fn check_entry_size(
        &self,
        keyspace: KeyspaceId,
        key: usize,
        written: Option<usize>,
    ) -> Result<(), RequestError> {
        let key_limit = self.limits().key_bytes;
        let message = if key == 0 {
            "the key is empty; a key must have at least one byte".to_owned()
        } else if key > key_limit {
            format!("the key has {key} bytes; at most {key_limit} are allowed")
        } else if let Some(entry) = written
            && entry > self.pair_bytes(keyspace)
        {
            let limit = self.pair_bytes(keyspace);
            let name = self.view().keyspace(keyspace).map_or("NAME", |keyspace| &keyspace.name);
            let remedy = if entry <= *kvorum_cluster::PAIR_BYTES_RANGE.end() as usize {
                format!("raise the limit with `kvctl keyspace alter {name} --max-pair`")
            } else {
                "split the value, because `--max-pair` cannot exceed 1 MiB".to_owned()
            };
            format!(
                "key and value together have {entry} bytes; at most {limit} are allowed; {remedy}"
            )
        } else {
            return Ok(());
        };
        Err(RequestError::new(FailureKind::Invalid, message))
    }

    /// Checks that a conversion is copying into this storage id. A late copy must not overwrite.
    pub(crate) fn admit_copy(&self, id: KeyspaceId) -> Result<(), RequestError> {
        let is_copying = self.view.catalog.conversion().is_some_and(|running| {
            running.storage_id == id && running.phase == ConversionPhase::Copying
        });
        if is_copying
            || self.omits_placement(PlacementMutant::LateCopies)
                && self.view.catalog.by_storage_id(id).is_some()
        {
            return Ok(());
        }
        Err(RequestError::new(FailureKind::Rejected, "the conversion is in another phase"))
    }

    /// The key that a causal context is signed for. Truncations change it, but conversions do not.
    pub(crate) fn context_key<'a>(&self, key: &'a StoredKey) -> Cow<'a, StoredKey> {
        let catalog = &self.view.catalog;
        let Some(keyspace) = catalog.by_storage_id(key.keyspace()) else {
            return Cow::Borrowed(key);
        };
        let id = catalog.context_id(keyspace.id);
        if id.is_none()
            && catalog.placement(keyspace.id) == Placement::Key
            && catalog.pool(keyspace.id) == PoolId::SHARED
        {
            return Cow::Borrowed(key);
        }
        let name = key.key();
        let partition = self.view.partition_of(&name).unwrap_or(key.partition());
        Cow::Owned(StoredKey::new(id.unwrap_or(key.keyspace()), partition, &name))
    }

    /// Whether a storage id has a successor, so that a read may have found its data deleted.
    pub(crate) fn is_superseded(&self, id: KeyspaceId) -> bool {
        self.view.catalog.is_from_truncation(id) && self.view.catalog.is_retired(id)
    }

    fn no_keyspace(&self, id: KeyspaceId) -> RequestError {
        let catalog = &self.view.catalog;
        if id.0 < catalog.next_id() || catalog.is_retired(id) {
            return RequestError::new(
                FailureKind::Invalid,
                format!("keyspace {} was dropped", id.0),
            );
        }
        let message = format!("{} does not know keyspace {} yet; retry", self.my_name(), id.0);
        RequestError::new(FailureKind::Rejected, message)
    }

    /// Whether the storage id of a coordinator's request is older or newer than this node's.
    pub(crate) fn compare_storage_id(&self, message: &Body) -> Ordering {
        let catalog = &self.view.catalog;
        match message.storage_id().filter(|id| catalog.is_from_truncation(*id)) {
            Some(id) if catalog.is_retired(id) => Ordering::Less,
            Some(id) if catalog.by_storage_id(id).is_none() => Ordering::Greater,
            _ => Ordering::Equal,
        }
    }
}
