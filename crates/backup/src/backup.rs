//! Reading one complete backup: its description, and the keys of its partitions.

pub(crate) mod paged;
mod sort;

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kvorum_client::{ValueType, Version};

use crate::format::index::digest;
use crate::format::keyspace::{Keyspace, KeyspaceInfo};
use crate::format::manifest::Manifest;
use crate::run::merged::Merged;
use crate::{BackupId, Error, Repository, ValueInfo};

/// A complete backup, from [`Repository::open`]. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Backup {
    repository: Repository,
    manifest: Arc<Manifest>,
    info: Arc<BackupInfo>,
    users: Option<Bytes>,
}

/// The description of a complete backup.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupInfo {
    /// Its id.
    pub id: BackupId,
    /// The id of the cluster that it is of.
    pub cluster: String,
    /// When it started, in milliseconds since the Unix epoch.
    pub started_ms: u64,
    /// When it ended.
    pub ended_ms: u64,
    /// The cluster's number of partitions.
    pub partitions: u32,
    /// The number of keys in all keyspaces.
    pub keys: u64,
    /// The size of all keys and values, uncompressed.
    pub bytes: u64,
    /// The size of the packs that it added to the location. It shares others with earlier backups.
    pub written_bytes: u64,
    /// The keyspaces, in order of creation.
    pub keyspaces: Vec<KeyspaceInfo>,
    /// Whether it includes the users.
    pub has_users: bool,
}

/// The keys of one partition of a keyspace, in ascending order. Holds a few MiB at most.
#[derive(Debug)]
pub struct Entries(Merged);

/// A key in a backup. [`Entries::values`] loads the bytes of its values.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: Bytes,
    /// The type of its values. Of a paged value, [`Entries::values`] has only the
    /// [root](ValueType::is_root); [`Backup::export`] has the elements.
    pub value_type: ValueType,
    /// At least one value, newest first. Several are siblings. They may have expired since.
    pub values: Vec<ValueInfo>,
    digest: u64,
}

impl Entry {
    /// Whether these are the very versions that were backed up. Restored copies have other dots.
    pub(crate) fn is_original(&self, value_type: ValueType, versions: &[Version]) -> bool {
        !versions.is_empty() && digest(value_type, versions) == self.digest
    }
}

impl Backup {
    pub(crate) fn new(repository: &Repository, manifest: Manifest) -> Result<Backup, Error> {
        let users = manifest.users.as_ref().map(|users| STANDARD.decode(users)).transpose();
        let corrupt = || repository.corrupt(&manifest.id.manifest());
        let users = users.map_err(|_| corrupt())?;
        kvorum_ring::Partitions::new(manifest.partitions).map_err(|_| corrupt())?;
        Ok(Backup {
            repository: repository.clone(),
            info: Arc::new(BackupInfo::of(&manifest)),
            manifest: Arc::new(manifest),
            users: users.map(Bytes::from),
        })
    }

    /// The backup's description.
    #[must_use]
    pub fn info(&self) -> &BackupInfo {
        &self.info
    }

    /// The users, as the cluster exported them.
    #[must_use]
    pub fn users(&self) -> Option<&[u8]> {
        self.users.as_deref()
    }

    /// The partitions in which a keyspace has keys, in ascending order. They can exceed
    /// [`BackupInfo::partitions`] if the keyspace has its own replication.
    #[must_use]
    pub fn partitions(&self, keyspace: &str) -> Vec<u32> {
        let keyspace = self.manifest.keyspaces.iter().find(|it| it.name == keyspace);
        keyspace.map_or_default(|keyspace| keyspace.partitions.keys().copied().collect())
    }

    /// The keys in one of those [partitions](Self::partitions); none if the keyspace is unknown.
    #[must_use]
    pub fn entries(&self, keyspace: &str, partition: u32) -> Entries {
        let keyspace = self.manifest.keyspaces.iter().find(|it| it.name == keyspace);
        let partition = keyspace.and_then(|keyspace| keyspace.partitions.get(&partition));
        Entries(Merged::new(&self.repository, partition.map_or(&[], |it| &it.runs)))
    }

    /// Checks that the packs of the keyspaces for which `is_wanted` holds exist. Reads only
    /// those that [`Repository::verify`] has noted as corrupt, which may have been repaired since.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if one is missing, too short or still corrupt, or if the storage fails.
    pub(crate) async fn check_packs(&self, is_wanted: impl Fn(&str) -> bool) -> Result<(), Error> {
        let keyspaces = self.manifest.keyspaces.iter().filter(|it| is_wanted(&it.name));
        let needed = Keyspace::packs(keyspaces);
        self.repository.check_packs(&needed).await?;
        self.repository.check_noted_packs(&needed).await
    }

    /// The most runs that a partition of the keyspace has. [`Entries`] holds blocks of each.
    pub(crate) fn most_runs(&self, keyspace: &str) -> usize {
        let keyspaces = self.manifest.keyspaces.iter().filter(|it| it.name == keyspace);
        let partitions = keyspaces.flat_map(|keyspace| keyspace.partitions.values());
        partitions
            .map(|partition| partition.runs.len().max(partition.pages().runs.len()))
            .max()
            .unwrap_or(0)
    }

    pub(crate) fn manifest(&self) -> &Manifest {
        &self.manifest
    }
}

impl Entries {
    /// Returns the next key, or `None` after the last. Not cancel safe.
    ///
    /// # Errors
    /// If the storage fails, or a pack is missing or corrupt. Do not use the reader afterwards.
    pub async fn next(&mut self) -> Result<Option<Entry>, Error> {
        self.0.advance_to_live().await?;
        Ok(self.0.entry().map(|entry| Entry {
            key: entry.key.clone(),
            value_type: entry.type_of_values(),
            values: entry.values.clone(),
            digest: entry.digest,
        }))
    }

    /// Loads the values of the key that [`Self::next`] returned last, in the order of
    /// [`Entry::values`]. They are slices of a block of about 1 MiB, which they keep in memory.
    ///
    /// # Errors
    /// As [`Self::next`].
    pub async fn values(&mut self) -> Result<Vec<Bytes>, Error> {
        self.0.values().await
    }
}

impl BackupInfo {
    pub(crate) fn of(manifest: &Manifest) -> BackupInfo {
        let keyspaces: Vec<_> = manifest.keyspaces.iter().map(KeyspaceInfo::of).collect();
        BackupInfo {
            id: manifest.id,
            cluster: manifest.cluster.clone(),
            started_ms: manifest.started_ms,
            ended_ms: manifest.ended_ms,
            partitions: manifest.partitions,
            keys: keyspaces.iter().map(|it| it.keys).fold(0, u64::saturating_add),
            bytes: keyspaces.iter().map(|it| it.bytes).fold(0, u64::saturating_add),
            written_bytes: manifest.written_bytes,
            keyspaces,
            has_users: manifest.users.is_some(),
        }
    }
}
