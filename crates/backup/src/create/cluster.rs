//! The administrative requests of a backup: what the cluster holds, and recording the result.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kvorum_client::{BackupRecord, Client, Keyspaces};

use super::Warning;
use crate::format::keyspace::Keyspace;
use crate::retry::retrying;
use crate::{BackupInfo, Error, unix_ms};

/// A cluster at the start of a backup.
#[derive(Debug, Clone, Default)]
pub(super) struct Described {
    pub(super) started_ms: u64,
    pub(super) cluster: String,
    pub(super) partitions: u32,
    /// Without partitions.
    pub(super) keyspaces: Vec<Keyspace>,
    /// By keyspace id: the number of its replicas in all data centres together.
    pub(super) replicas: BTreeMap<u32, u32>,
    /// By the id of a keyspace with placement `range`: its journals.
    pub(super) journals: BTreeMap<u32, Vec<Journal>>,
    /// The version of the cluster state that `keyspaces` are from.
    pub(super) version: u64,
    pub(super) users: Option<String>,
    pub(super) warnings: Vec<Warning>,
}

/// One journal of a keyspace with placement `range`.
#[derive(Debug, Clone)]
pub(super) struct Journal {
    pub(super) partition: u32,
    /// The start of one of its ranges, by which a request names it.
    pub(super) key: Bytes,
}

pub(super) async fn describe(client: &Client) -> Result<Described, Error> {
    let started_ms = unix_ms();
    // Not repeated, so that a wrong endpoint is reported at once.
    let outline =
        client.outline().await.map_err(|it| Error::cluster("identify the cluster", it))?;
    if outline.cluster.is_empty() || outline.partitions == 0 {
        return Err(Error::NoCluster);
    }
    check_rights(client).await?;
    let Keyspaces { keyspaces, version, .. } = keyspaces(client).await?;
    let mut warnings = Vec::new();
    let mut journals = BTreeMap::new();
    for keyspace in keyspaces.iter().filter(|keyspace| !keyspace.ranges.is_empty()) {
        journals.insert(keyspace.id, journals_of(keyspace));
    }
    let replicas = count_replicas(client, &keyspaces).await?;
    let keyspaces = keyspaces.into_iter().map(Keyspace::of_cluster).collect();
    let users = match retrying(|| client.export_users()).await {
        Ok(users) => Some(STANDARD.encode(users)),
        Err(error) if error.is_denied() => {
            warnings.push(Warning::UsersOmitted("that needs an admin's token".into()));
            None
        }
        Err(error) => return Err(Error::cluster("export the users", error)),
    };
    match client.hints().await.map(|hints| hints.queues.iter().map(|it| it.owed).sum()) {
        Ok(0) => {}
        Ok(owed) => warnings.push(Warning::OwedWrites(owed)),
        Err(error) => warnings.push(Warning::OwedWritesUnknown(error.to_string())),
    }
    let (cluster, partitions) = (outline.cluster, outline.partitions);
    Ok(Described {
        started_ms,
        cluster,
        partitions,
        keyspaces,
        replicas,
        journals,
        version,
        users,
        warnings,
    })
}

pub(super) async fn keyspaces(client: &Client) -> Result<Keyspaces, Error> {
    let listed = retrying(|| client.admin().keyspaces()).await;
    listed.map_err(|error| Error::cluster("list the keyspaces", error))
}

/// Stores the time of the backup in the cluster, for its status and metrics.
pub(super) async fn record(client: &Client, backup: &BackupInfo) -> Option<Warning> {
    let record = BackupRecord::new(backup.id.to_string(), backup.started_ms, backup.ended_ms);
    let error = retrying(|| client.record_backup(&record)).await.err()?;
    Some(Warning::NotRecorded(error.to_string()))
}

/// A user sees only the keyspaces that it has a right on, so a backup would silently omit others.
async fn check_rights(client: &Client) -> Result<(), Error> {
    let identity = retrying(|| client.who_am_i()).await;
    let identity = identity.map_err(|error| Error::cluster("check the user's rights", error))?;
    let rights = &identity.rights;
    if rights.admin || rights.read.iter().chain(&rights.write).any(|pattern| pattern == "*") {
        Ok(())
    } else {
        Err(Error::NotAllKeyspaces { user: identity.user })
    }
}

/// Counts in the routing table, because a bare replication factor applies to each data centre, and
/// a centre may have fewer nodes. The table is read after `keyspaces`, so that it has their pools.
async fn count_replicas(
    client: &Client,
    keyspaces: &[kvorum_client::Keyspace],
) -> Result<BTreeMap<u32, u32>, Error> {
    let outline = retrying(|| client.outline()).await;
    let outline = outline.map_err(|error| Error::cluster("count the replicas", error))?;
    let mut replicas = BTreeMap::new();
    for keyspace in keyspaces {
        replicas.insert(keyspace.id, outline.replicas_of(keyspace).iter().sum());
    }
    Ok(replicas)
}

fn journals_of(keyspace: &kvorum_client::Keyspace) -> Vec<Journal> {
    let ranges = keyspace.ranges.iter();
    let starts: BTreeMap<_, _> = ranges.map(|range| (range.partition, &range.from)).collect();
    starts.into_iter().map(|(partition, key)| Journal { partition, key: key.clone() }).collect()
}
