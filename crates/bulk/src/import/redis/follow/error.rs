//! Why following fails, and which failures are retried.

use std::io;

use kvorum_client::Error;

use crate::{CompareError, RdbImportError, RedisError, RedisImportError};

/// Why following has ended early, or in an event, what is being retried.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FollowError {
    /// The source could not be read.
    #[error("cannot read the source: {0}")]
    Source(#[from] RedisError),
    /// A request to the cluster failed.
    #[error("{0}")]
    Cluster(#[source] Box<Error>),
    /// The node that responded has no Redis port.
    #[error("the node has no Redis port, through which commands are applied")]
    NoRedisPort,
    /// The cluster's Redis port could not be used.
    #[error("cannot use Kvorum's Redis port at {address}: {source}")]
    Port {
        /// The address of the port.
        address: String,
        /// The failure.
        source: RedisError,
    },
    /// A keyspace cannot take the copy.
    #[error("`{keyspace}` cannot take the copy: {why}")]
    Unfit {
        /// The name of the keyspace.
        keyspace: String,
        /// The problem and its remedy.
        why: String,
    },
    /// The position in this keyspace is gone, or belongs to another run.
    #[error("another import has taken over `{0}`, or the keyspace was emptied")]
    Superseded(String),
    /// The source is empty, and is not known to have the history of the copy, as after a restart
    /// without persistence. The copy may be all that is left of its data, and is kept.
    #[error("the source has restarted without any keys, and following it would erase the copy")]
    SourceEmptied,
    /// The copy has to start again, for this reason.
    #[error("{0}, so all keys are copied again")]
    CopyAgain(String),
    /// The snapshot is corrupt, or has an unknown format.
    #[error("cannot load the source's snapshot: {0}")]
    Snapshot(#[source] Box<RdbImportError>),
    /// A temporary file failed.
    #[error("{0}")]
    Io(#[source] io::Error),
    /// A second stop was requested.
    #[error("stopped before the copy had caught up")]
    Stopped,
}

impl FollowError {
    pub(super) fn is_transient(&self) -> bool {
        match self {
            FollowError::Source(error) | FollowError::Port { source: error, .. } => {
                error.is_transient()
            }
            FollowError::Cluster(error) => {
                crate::is_transient(error) || matches!(**error, Error::RateLimited { .. })
            }
            FollowError::CopyAgain(_) => true,
            _ => false,
        }
    }

    pub(super) fn is_resharding(&self) -> bool {
        matches!(self, FollowError::Source(RedisError::Resharding))
    }

    pub(super) fn temporary_file(error: io::Error) -> FollowError {
        FollowError::Io(crate::pages::explained(error))
    }
}

impl From<Error> for FollowError {
    fn from(error: Error) -> FollowError {
        FollowError::Cluster(Box::new(error))
    }
}

impl From<RedisImportError> for FollowError {
    fn from(error: RedisImportError) -> FollowError {
        match error {
            RedisImportError::Source(error) => FollowError::Source(error),
            RedisImportError::Write { source, .. } => FollowError::Cluster(source),
            RedisImportError::Causal | RedisImportError::Stopped => {
                unreachable!("the keyspace is strong, and the copy of a key has no stop signal")
            }
        }
    }
}

impl From<RdbImportError> for FollowError {
    fn from(error: RdbImportError) -> FollowError {
        match error {
            RdbImportError::Write { source, .. } | RdbImportError::Keyspace { source, .. } => {
                FollowError::Cluster(source)
            }
            other => FollowError::Snapshot(Box::new(other)),
        }
    }
}

impl From<CompareError> for FollowError {
    fn from(error: CompareError) -> FollowError {
        match error {
            CompareError::Source(error) => FollowError::Source(error),
            CompareError::Cluster(error) => FollowError::Cluster(error),
            CompareError::Io(error) => FollowError::Io(error),
            CompareError::Input(_) | CompareError::Rdb(_) => unreachable!("no file is compared"),
        }
    }
}
