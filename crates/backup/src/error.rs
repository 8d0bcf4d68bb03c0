//! The errors of reading and writing backups. Those of a restore are in `restore`.

use std::io;
use std::path::PathBuf;

use bytes::Bytes;

use crate::{BackupId, StorageError};

/// Why an operation on backups failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The directory or the bucket failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A request to the cluster failed.
    #[error("cannot {action}")]
    Cluster {
        /// What the request was for, as in "list the keyspaces".
        action: String,
        /// The last failure.
        source: Box<kvorum_client::Error>,
    },
    /// Too few replicas of some partitions respond.
    #[error(
        "cannot read {} of keyspace `{keyspace}` at a quorum; bring their nodes back, and run the \
         backup again to resume it",
        partition_list(partitions)
    )]
    NoQuorum {
        /// The keyspace in which this was noticed.
        keyspace: String,
        /// The partitions, in ascending order.
        partitions: Vec<u32>,
        /// The last failure of the first one.
        source: Box<kvorum_client::Error>,
    },
    /// In every attempt, a journal dropped changes before the backup had read them.
    #[error(
        "cannot keep up with the changes of partition {partition} of keyspace `{keyspace}`; run \
         the backup again closer to the cluster or under fewer writes, and check `kvctl status` \
         for full disks"
    )]
    #[non_exhaustive]
    FellBehind {
        /// The keyspace.
        keyspace: String,
        /// The partition.
        partition: u32,
    },
    /// A strong keyspace got a journal while it was read without one.
    #[error(
        "keyspace `{keyspace}` was converted during the backup, which could then hold half of a \
         transaction; run the backup again"
    )]
    #[non_exhaustive]
    Converted {
        /// The keyspace.
        keyspace: String,
    },
    /// The node has not joined a cluster yet.
    #[error("the node is not part of a cluster yet; wait until `kvctl health` passes")]
    NoCluster,
    /// The user may not read every keyspace, so a backup would be incomplete.
    #[error(
        "user `{user}` may not read all keyspaces, so the backup would be incomplete; run \
         `kvctl user grant {user} --read '*'`, or use an admin's token"
    )]
    NotAllKeyspaces {
        /// The user's name.
        user: String,
    },
    /// The key file cannot be read, or is not a key.
    #[error("cannot use the key file {}: {source}", path.display())]
    KeyFile {
        /// The file.
        path: PathBuf,
        /// The failure.
        source: io::Error,
    },
    /// The backups are encrypted, and no key was given.
    #[error("the backups in {location} are encrypted; pass their key with --key-file")]
    KeyNeeded {
        /// The location.
        location: String,
    },
    /// The backups are encrypted with another key.
    #[error("the backups in {location} are encrypted with another key; check --key-file")]
    WrongKey {
        /// The location.
        location: String,
    },
    /// The key file is UTF-16 without a byte-order mark, or with too short a text. It only opens
    /// the locations that have it already.
    #[error(
        "cannot start {location} with this key file, which is UTF-16 that is too short or has no \
         byte-order mark; save a key of at least 32 characters as UTF-8"
    )]
    #[non_exhaustive]
    UnfitKey {
        /// The location.
        location: String,
    },
    /// A key was given, but the backups are not encrypted.
    #[error(
        "the backups in {location} are not encrypted; omit --key-file, or use a new location for \
         encrypted backups"
    )]
    NotEncrypted {
        /// The location.
        location: String,
    },
    /// A later version wrote the backup.
    #[error(
        "{object} has backup format {format}, but this version reads at most {}; upgrade kvctl",
        crate::format::FORMAT
    )]
    NewerFormat {
        /// The object, with its location.
        object: String,
        /// Its format.
        format: u16,
    },
    /// An object is corrupt, or is missing although no prune has removed it.
    #[error(
        "{object} is {}; `kvctl backup verify` shows which backups are intact",
        if *is_missing { "missing" } else { "corrupt" }
    )]
    Corrupt {
        /// The object, with its location.
        object: String,
        /// Whether it does not exist.
        is_missing: bool,
    },
    /// A page of a collection or stream is missing or corrupt, or its temporary file failed.
    #[error("cannot read the value of the key `{}` from the backup", key.escape_ascii())]
    #[non_exhaustive]
    Value {
        /// Its key.
        key: Bytes,
        /// The failure.
        source: io::Error,
    },
    /// No complete backup matches.
    #[error("{location} has no complete backup{wanted}; see `kvctl backup list`")]
    NoBackup {
        /// The location.
        location: String,
        /// The selection in words, with a leading space; empty for the latest backup.
        wanted: String,
    },
    /// The location holds the backups of another cluster.
    #[error(
        "{location} holds the backups of cluster {}, but this is cluster {ours}; check the \
         endpoints, or use a new location",
        theirs.escape_debug()
    )]
    OtherCluster {
        /// The location.
        location: String,
        /// The id of the cluster whose backups it holds.
        theirs: String,
        /// The id of the cluster to back up.
        ours: String,
    },
    /// The newest intact backup was named for removal.
    #[error("{0} is the newest usable backup, which is never pruned; create another one first")]
    Newest(BackupId),
    /// A prune found packs, but not even an unfinished backup.
    #[error(
        "{location} has packs but lists no backups, so nothing was removed; put back its folder \
         `backups`, or create a backup first"
    )]
    #[non_exhaustive]
    OnlyPacks {
        /// The location.
        location: String,
    },
    /// The storage confirmed a deletion, but still lists the object.
    #[error(
        "{object} is still listed after it was deleted, so no space was freed; run the command \
         again, and check the storage if this recurs"
    )]
    #[non_exhaustive]
    NotDeleted {
        /// The object, with its location.
        object: String,
    },
    /// A prune took the running backup for abandoned, and removed it.
    #[error("a prune removed the unfinished backup {0}; run the backup again")]
    Cancelled(BackupId),
    /// Backups start and end too often for a consistent view of them.
    #[error("the backups in {location} keep changing; try again when fewer are running")]
    Busy {
        /// The location.
        location: String,
    },
    /// A stop was requested.
    #[error("stopped; run the backup again to resume it")]
    Stopped,
    /// The operating system provides no random numbers, zstd failed, or the manifest is too large.
    #[error("cannot encode the backup: {0}")]
    Encoding(#[source] io::Error),
}

impl Error {
    pub(crate) fn cluster(action: impl Into<String>, source: kvorum_client::Error) -> Error {
        Error::Cluster { action: action.into(), source: Box::new(source) }
    }

    pub(crate) fn value(key: &Bytes, source: io::Error) -> Error {
        Error::Value { key: key.clone(), source }
    }

    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Error::Storage(error) if error.is_not_found())
    }
}

/// Formats ascending partitions with ranges, as in "partitions 0-3, 7".
fn partition_list(partitions: &[u32]) -> String {
    const MAX_RANGES: usize = 40;
    let mut ranges = partitions.chunk_by(|a, b| a + 1 == *b);
    let text = |range: &[u32]| match range {
        [first, .., last] => format!("{first}-{last}"),
        _ => range[0].to_string(),
    };
    let shown: Vec<_> = ranges.by_ref().take(MAX_RANGES).map(text).collect();
    let noun = if partitions.len() == 1 { "partition" } else { "partitions" };
    match ranges.map(<[u32]>::len).sum::<usize>() {
        0 => format!("{noun} {}", shown.join(", ")),
        more => format!("{noun} {} and {more} more", shown.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_listed_as_ranges_up_to_a_limit() {
        assert_eq!(partition_list(&[4]), "partition 4");
        assert_eq!(partition_list(&[0, 1, 2, 3, 7]), "partitions 0-3, 7");
        let even: Vec<_> = (0..100).step_by(2).collect();
        assert!(partition_list(&even).ends_with("76, 78 and 10 more"));
    }
}
