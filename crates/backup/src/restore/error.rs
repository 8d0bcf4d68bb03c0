//! Why a restore is refused or ends early.

use kvorum_client::Bytes;

/// Why a restore failed. One that failed while writing goes on when it is repeated with the same
/// backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The options contradict each other, or a name is invalid.
    #[error("{0}")]
    Options(String),
    /// The backup has no such keyspace.
    #[error("the backup has no keyspace `{name}`; it has {}", available.join(", "))]
    UnknownKeyspace {
        /// The requested keyspace.
        name: String,
        /// The keyspaces in the backup.
        available: Vec<String>,
    },
    /// Users were requested, but the backup has none.
    #[error(
        "the backup has no users; omit --users. Only a backup made by an administrator has them"
    )]
    NoUsers,
    /// The target holds data that was not restored from this backup. Nothing was written.
    #[error(
        "keyspace `{keyspace}` is not empty: its key `{}` is not a restored copy from this backup; \
         nothing was written. Pass --missing to add only absent keys, --replace to overwrite and \
         delete, or --into to use another keyspace. To continue an interrupted restore, name its \
         backup with --backup",
        key.escape_ascii()
    )]
    NotEmpty {
        /// The target keyspace.
        keyspace: String,
        /// One such key.
        key: Bytes,
    },
    /// The size limit of an existing keyspace is too low. Nothing was written.
    #[error(
        "keyspace `{keyspace}` allows pairs of {limit} bytes, and the backup needs {needed}; \
         nothing was written. Run `kvctl keyspace alter {keyspace} --max-pair {}KiB` first",
        needed.div_ceil(1024)
    )]
    PairTooLarge {
        /// The target keyspace.
        keyspace: String,
        /// The lowest limit that admits all keys, in bytes.
        needed: u32,
        /// The keyspace's limit, in bytes.
        limit: u32,
    },
    /// The mode of an existing keyspace cannot hold a key. Nothing was written.
    #[error(
        "keyspace `{keyspace}` has mode {mode}, and cannot hold the key `{}`, which {reason}; \
         drop the keyspace, or restore into a new one with --into",
        key.escape_ascii()
    )]
    Mode {
        /// The target keyspace.
        keyspace: String,
        /// Its mode.
        mode: String,
        /// One such key.
        key: Bytes,
        /// What is special about the key, such as `has 2 siblings`.
        reason: String,
    },
    /// An existing keyspace has placement `key`, and the backup has a stream or a collection above
    /// 1 MiB. Planning finds this, before anything is written.
    #[error(
        "keyspace `{keyspace}` has placement key, and cannot hold the key `{}`, which is a stream \
         or exceeds 1 MiB, or has memcached's flags; run `kvctl keyspace convert {keyspace} \
         --placement single` first, or restore into a new keyspace with --into",
        key.escape_ascii()
    )]
    #[non_exhaustive]
    NeedsJournal {
        /// The target keyspace.
        keyspace: String,
        /// One such key.
        key: Bytes,
    },
    /// An existing keyspace has a mode or a placement that guarantees less than the backup's.
    /// Nothing was written.
    #[error(
        "keyspace `{keyspace}` has {loss}; nothing was written. Drop the keyspace, restore into a \
         new one with --into, or pass --accept-loss"
    )]
    #[non_exhaustive]
    WeakerGuarantees {
        /// The target keyspace.
        keyspace: String,
        /// The difference, and its consequence.
        loss: String,
    },
    /// The cluster cannot give a new keyspace its own replication. Nothing was written.
    #[error(
        "keyspace `{keyspace}` cannot be created: {why}; nothing was written. Choose other \
         replicas with --replication, such as `--replication cluster`"
    )]
    #[non_exhaustive]
    Replication {
        /// The target keyspace.
        keyspace: String,
        /// What the cluster lacks.
        why: String,
    },
    /// An existing keyspace stores data in a data centre that the backup's replication leaves out.
    /// Nothing was written.
    #[error(
        "keyspace `{keyspace}` can store data in data centre {centre}, which replication \
         {replication} leaves out; nothing was written. Run `kvctl keyspace alter {keyspace} \
         --replication {replication}` first, restore into a new keyspace with --into, or allow \
         all data centres with `--replication cluster`"
    )]
    #[non_exhaustive]
    OtherCentre {
        /// The target keyspace.
        keyspace: String,
        /// The replication in the backup, or its replacement.
        replication: String,
        /// One such data centre.
        centre: String,
    },
    /// The user lacks a right that the restore needs. Nothing was written.
    #[error(
        "user `{user}` may not {action} keyspace `{keyspace}`; nothing was written. Run \
         `kvctl user grant {user} --{right} {keyspace}`, or use an admin's token"
    )]
    Denied {
        /// The user's name.
        user: String,
        /// `write` or `manage`.
        right: &'static str,
        /// What the right is needed for, such as `create`.
        action: &'static str,
        /// The target keyspace.
        keyspace: String,
    },
    /// The backup cannot be read.
    #[error(transparent)]
    Backup(#[from] crate::Error),
    /// A request to the cluster failed, retries included.
    #[error("cannot {action}")]
    Cluster {
        /// The purpose of the request.
        action: String,
        /// Its last failure.
        source: Box<kvorum_client::Error>,
    },
    /// The target has not finished bootstrapping.
    #[error("the cluster has no layout yet; wait until `kvctl health` passes")]
    NoLayout,
    /// A stop was requested.
    #[error("stopped before the restore was complete; restore the same backup again to continue")]
    Stopped,
}

impl RestoreError {
    pub(super) fn cluster(action: impl Into<String>, source: kvorum_client::Error) -> RestoreError {
        RestoreError::Cluster { action: action.into(), source: Box::new(source) }
    }
}
