//! Creates a backup: describes the cluster, runs the job, and reports it to the cluster.
//!
//! | module | job |
//! |---|---|
//! | `cluster` | the requests that describe the cluster, and record the backup in it |
//! | `source` | scans, gets and watches |
//! | `base` | the earlier state to compare with |
//! | `job` | all partitions, checkpoints, and the commit |
//! | `state` | what is finished, and what is stored |
//! | `partition` | the difference of one partition |
//! | `feed` | the changes of a journal during its scan |
//! | `roots` | the pages of values whose ranges can move |
//! | `compaction` | which runs to merge |
//! | `repack` | emptying packs that are mostly unused |

mod base;
mod cluster;
mod compaction;
mod feed;
mod job;
mod partition;
mod repack;
mod roots;
mod source;
mod state;
#[cfg(test)]
mod tests;

use std::fmt;

use kvorum_bulk::StopSignal;
use kvorum_client::{Client, Level};

use crate::{BackupId, BackupInfo, Error, Progress, Repository};

/// The default of [`CreateOptions::rate`].
const DEFAULT_RATE: u64 = 8 << 20;
/// The limit on [`CreateOptions::parallel`], which keeps memory use below 256 MiB.
pub const MAX_PARALLEL: usize = 8;

/// Options of [`Repository::create`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct CreateOptions {
    /// The limit on bytes scanned per second, 8 MiB by default; `None` for no limit. Every key
    /// counts with its values, changed or not, and with 64 bytes more, because the nodes read all
    /// of that.
    pub rate: Option<u64>,
    /// The number of partitions that are scanned at once: 1 to [`MAX_PARALLEL`], 4 by default.
    pub parallel: usize,
    /// The consistency level of reads, except in strong keyspaces. By default a quorum, or the
    /// keyspace's minimum if that is higher.
    pub level: Option<Level>,
    /// Stores all keys again, and shares no pack with earlier complete backups.
    pub full: bool,
}

/// The result of [`Repository::create`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Created {
    /// The new backup.
    pub info: BackupInfo,
    /// The previous complete backup; `None` for a full one.
    pub parent: Option<BackupId>,
    /// The unfinished backup whose uploads were reused.
    pub resumed: Option<BackupId>,
    /// The number of keys that were stored because they are new or changed.
    pub changed: u64,
    /// The number of keys that were deleted or have expired since.
    pub deleted: u64,
    /// What the operator should know.
    pub warnings: Vec<Warning>,
}

/// A limitation of a complete backup.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Warning {
    /// At the start, fallback nodes held this many acknowledged writes that some replica had not
    /// received.
    OwedWrites(u64),
    /// The fallback nodes' writes could not be counted, for this reason.
    OwedWritesUnknown(String),
    /// The users are not included, for this reason.
    UsersOmitted(String),
    /// This keyspace was dropped during the backup, and is not included.
    KeyspaceDropped(String),
    /// This keyspace was created during the backup, and is not included.
    KeyspaceCreated(String),
    /// This many partitions were stored again in full, because a pack was missing or corrupt.
    Redone(u64),
    /// The manifest of this earlier backup is corrupt, or is listed but missing.
    UnreadableBackup(BackupId),
    /// The cluster could not record the backup, for this reason.
    NotRecorded(String),
}

impl Default for CreateOptions {
    fn default() -> Self {
        CreateOptions { rate: Some(DEFAULT_RATE), parallel: 4, level: None, full: false }
    }
}

impl Repository {
    /// Backs up all keyspaces and users, storing only what differs from the previous backup. Every
    /// key is stored as it was at some moment during the call. Only in a strong keyspace with
    /// placement `tag` or `single` is that the same moment for all keys of a group. With `range`,
    /// it is the same for the whole keyspace.
    ///
    /// # Errors
    /// If the cluster or the storage fails, the location holds another cluster's backups or has
    /// another key, or a stop is requested. The next call reuses the data that was stored.
    pub async fn create(
        &self,
        client: &Client,
        options: &CreateOptions,
        mut stop: StopSignal,
        progress: impl FnMut(Progress),
    ) -> Result<Created, Error> {
        let described = tokio::select! {
            described = cluster::describe(client) => described?,
            () = stop.requested() => return Err(Error::Stopped),
        };
        let source = source::Cluster::new(client, &described, options.level);
        let mut created = job::run(self, &source, &described, options, stop, progress).await?;
        created.warnings.extend(cluster::record(client, &created.info).await);
        Ok(created)
    }
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::OwedWrites(count) => write!(
                f,
                "fallback nodes hold acknowledged writes as hints ({count} of them), which the \
                 backup may be missing; back up again once `kvctl hints` shows none"
            ),
            Warning::OwedWritesUnknown(why) => {
                write!(f, "cannot check whether fallback nodes hold acknowledged writes: {why}")
            }
            Warning::UsersOmitted(why) => write!(f, "the backup does not include the users: {why}"),
            Warning::KeyspaceDropped(name) => {
                write!(f, "keyspace `{name}` was dropped during the backup, and is not included")
            }
            Warning::KeyspaceCreated(name) => {
                write!(f, "keyspace `{name}` was created during the backup, and is not included")
            }
            Warning::Redone(count) => write!(
                f,
                "stored {count} of the partitions again, because packs of the previous backup are \
                 missing or corrupt; run `kvctl backup verify`"
            ),
            Warning::UnreadableBackup(id) => write!(
                f,
                "the manifest of backup {id} is corrupt or missing; remove it with `kvctl backup \
                 prune --backup {id}`"
            ),
            Warning::NotRecorded(why) => {
                write!(f, "the backup is complete, but `kvctl status` will not show it: {why}")
            }
        }
    }
}
