//! Why an export fails.

use std::io;
use std::path::PathBuf;

use kvorum_client::{Bytes, Error, ValueType};
use kvorum_dump::OutputFormat;

use super::Lost;

/// Why an export failed. Where `partial` names a file, the export can be resumed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The cluster's id could not be read.
    #[error("cannot identify the cluster")]
    Status(#[source] Box<Error>),
    /// The file to resume belongs to another cluster, keyspace or format.
    #[error("the unfinished export has another cluster, keyspace or format; do not resume it")]
    CheckpointMismatch,
    /// A page could not be read.
    #[error("cannot scan the keyspace")]
    Scan {
        /// The last failure.
        source: Box<Error>,
        /// The unfinished file.
        partial: Option<PathBuf>,
    },
    /// The destination could not be written.
    #[error("cannot write the dump")]
    Write {
        /// The failure.
        source: io::Error,
        /// The unfinished file.
        partial: Option<PathBuf>,
    },
    /// A key holds a collection or a large string that the format cannot represent. An unfinished
    /// file is removed.
    #[error("{format} cannot represent a {value_type}")]
    Unrepresentable {
        /// The first such key.
        key: Bytes,
        /// The type of its value.
        value_type: ValueType,
        /// The format. TSV holds no collections, and JSON Lines those of known types.
        format: OutputFormat,
    },
    /// The format can hold only a part of a key, and that is not [accepted](crate::OnLoss). An
    /// unfinished file is removed.
    #[error("the format cannot represent the {lost} of a key")]
    Lossy {
        /// The first such key.
        key: Bytes,
        /// The part that would be lost.
        lost: Lost,
    },
    /// The Redis that is the destination has failed.
    #[error("cannot write to Redis")]
    Redis(#[from] crate::RedisError),
    /// A stop was requested.
    #[error("stopped before the end of the keyspace")]
    Stopped {
        /// The unfinished file.
        partial: Option<PathBuf>,
    },
    /// A collection above 1 MiB keeps being replaced, is corrupt, or has no room in `TMPDIR`.
    #[error("cannot copy a large collection")]
    #[non_exhaustive]
    LargeValue {
        /// Its key.
        key: Bytes,
        /// The failure.
        source: io::Error,
        /// The unfinished file.
        partial: Option<PathBuf>,
    },
}
