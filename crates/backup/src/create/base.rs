//! Starts a backup: finds the state that it is compared with, and protects that from prunes.
//!
//! Any earlier state of the same keyspace is a correct base, because the comparison is exact. The
//! newest is the cheapest: an unfinished backup's checkpoint, or else the last manifest.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Warning;
use super::cluster::Described;
use crate::format::manifest::{Checkpoint, Manifest, Partition};
use crate::repository::inventory::{Inventory, MAX_ATTEMPTS};
use crate::{BackupId, Error, Repository, placement};

/// A backup that has its marker and its first checkpoint.
#[derive(Debug)]
pub(super) struct Started {
    pub(super) checkpoint: Checkpoint,
    pub(super) parent: Option<BackupId>,
    pub(super) resumed: Option<BackupId>,
    /// The number of the base's partitions that are unusable.
    pub(super) redone: u64,
    pub(super) warnings: Vec<Warning>,
}

#[derive(Debug, Default)]
struct Base {
    manifest: Option<Manifest>,
    parent: Option<BackupId>,
    resumed: Option<BackupId>,
    warnings: Vec<Warning>,
}

pub(super) async fn start(
    repository: &Repository,
    cluster: &Described,
    is_full: bool,
) -> Result<Started, Error> {
    let storage = repository.storage();
    for _ in 0..MAX_ATTEMPTS {
        let inventory = repository.inventory().await?;
        let base = match find(repository, &inventory, &cluster.cluster, is_full).await {
            Err(error) if error.is_not_found() => continue,
            base => base?,
        };
        if !repository.seal().is_fit_for_backups() {
            return Err(Error::UnfitKey { location: storage.to_string() });
        }
        let newest = inventory.manifests.last().max(inventory.markers.last()).copied();
        let random = getrandom::u32().map_err(|error| Error::Encoding(error.into()))?;
        let id = BackupId::new(cluster.started_ms, newest, random);
        let manifest = first_manifest(id, cluster, base.manifest);
        let base_packs = manifest.packs().into_keys().collect();
        let mut checkpoint = Checkpoint { manifest, base_packs, is_full };
        storage.put(&id.marker(), Bytes::new()).await?;
        let encoded =
            repository.encode(&id.progress(), checkpoint.manifest.format(), &checkpoint)?;
        storage.put(&id.progress(), encoded).await?;
        // A prune that has missed the checkpoint has removed the base before; see `prune`.
        let base_object =
            base.resumed.map(BackupId::marker).or(base.parent.map(BackupId::manifest));
        if let Some(name) = base_object
            && !storage.exists(&name).await?
        {
            remove(repository, id).await;
            continue;
        }
        let redone = drop_damaged(repository, &mut checkpoint.manifest).await?;
        let Base { parent, resumed, warnings, .. } = base;
        return Ok(Started { checkpoint, parent, resumed, redone, warnings });
    }
    Err(repository.busy())
}

/// Removes the marker and the checkpoint of a backup. If that fails, a prune removes them.
pub(super) async fn remove(repository: &Repository, id: BackupId) {
    if repository.storage().delete(&id.marker()).await.is_ok() {
        let _ = repository.storage().delete(&id.progress()).await;
    }
}

/// Also checks that the location has this cluster's backups, with this key.
async fn find(
    repository: &Repository,
    inventory: &Inventory,
    cluster: &str,
    is_full: bool,
) -> Result<Base, Error> {
    let check_cluster = |manifest: &Manifest| {
        if manifest.cluster == cluster {
            return Ok(());
        }
        let location = repository.storage().to_string();
        Err(Error::OtherCluster {
            location,
            theirs: manifest.cluster.clone(),
            ours: cluster.into(),
        })
    };
    let mut base = Base::default();
    let mut newest = None;
    for &id in inventory.manifests.iter().rev() {
        match repository.manifest(id).await {
            Err(Error::Corrupt { .. }) => base.warnings.push(Warning::UnreadableBackup(id)),
            manifest => {
                let manifest = manifest?;
                check_cluster(&manifest)?;
                newest = Some(id);
                if !is_full {
                    (base.parent, base.manifest) = (newest, Some(manifest));
                }
                break;
            }
        }
    }
    let unfinished: BTreeSet<_> = &inventory.markers & &inventory.checkpoints;
    for &id in unfinished.iter().rev().take_while(|id| Some(**id) > newest) {
        let checkpoint: Checkpoint = match repository.read_document(&id.progress()).await {
            Err(Error::Corrupt { .. }) => continue,
            checkpoint => checkpoint?,
        };
        check_cluster(&checkpoint.manifest)?;
        if checkpoint.is_full || !is_full {
            (base.resumed, base.manifest) = (Some(id), Some(checkpoint.manifest));
            break;
        }
    }
    Ok(base)
}

/// The cluster's keyspaces, with the partitions that they have in the base, unless they were
/// converted since.
fn first_manifest(id: BackupId, cluster: &Described, base: Option<Manifest>) -> Manifest {
    let mut keyspaces = cluster.keyspaces.clone();
    let base = base.filter(|base| base.partitions == cluster.partitions);
    for earlier in base.into_iter().flat_map(|base| base.keyspaces) {
        if let Some(keyspace) = keyspaces.iter_mut().find(|it| it.id == earlier.id) {
            keyspace.highest_version = keyspace.highest_version.max(earlier.highest_version);
            if keyspace.placement == earlier.placement {
                keyspace.partitions = earlier.partitions;
            } else if keyspace.placement.name() == earlier.placement.name() {
                // A change of its replication has given its only partition another number.
                let number = placement::nth(keyspace.placement, 0);
                let only = earlier.partitions.into_values().next();
                keyspace.partitions.extend(only.map(|partition| (number, partition)));
            }
        }
    }
    Manifest {
        id,
        cluster: cluster.cluster.clone(),
        started_ms: cluster.started_ms,
        ended_ms: 0,
        partitions: cluster.partitions,
        written_bytes: 0,
        users: cluster.users.clone(),
        keyspaces,
    }
}

/// Drops the partitions that need a pack which is missing, too short, or known to be corrupt.
/// Returns their number.
async fn drop_damaged(repository: &Repository, manifest: &mut Manifest) -> Result<u64, Error> {
    let sizes = repository.usable_packs().await?;
    let is_usable = |partition: &Partition| {
        partition.blocks().all(|it| sizes.get(&it.pack).is_some_and(|size| it.range().end <= *size))
    };
    let mut dropped = 0;
    for keyspace in &mut manifest.keyspaces {
        dropped += keyspace.partitions.extract_if(.., |_, it| !is_usable(it)).count() as u64;
    }
    Ok(dropped)
}
