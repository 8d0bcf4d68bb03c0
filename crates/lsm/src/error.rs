//! The error type, and the effect of each failure on stored data.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::names::FileName;

/// An error from a database operation.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An I/O call failed. No write was acknowledged. A failed write or sync also poisons the
    /// database.
    #[error("cannot {action} {}: {source}", path.display())]
    Io {
        /// The operation that failed, such as "write" or "sync".
        action: &'static str,
        /// The file or directory on which it failed.
        path: PathBuf,
        /// The error from the operating system.
        #[source]
        source: Arc<io::Error>,
    },
    /// Stored data is corrupt. Corrupt data is never returned to the caller.
    #[error("{} is corrupt at byte {offset}: {what}", file.display())]
    Corruption {
        /// The corrupt file.
        file: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// A description of the corruption.
        what: &'static str,
    },
    /// The file was written by another version of this crate, in an unsupported format.
    #[error("{} has a format that this version does not read", file.display())]
    Format {
        /// The file.
        file: PathBuf,
    },
    /// An earlier write or sync failed, so all writes are rejected. Reopen the database to recover.
    #[error("the database rejects writes after an earlier failure: {0}")]
    Poisoned(Arc<str>),
    /// The database is already open, in another process or in this one. The message says which.
    #[error("{} {}", without_mark(path).display(), holder(path))]
    Locked {
        /// The directory. Compare it as a path, not as text: it may end in `/.`.
        path: PathBuf,
    },
    /// The directory has no database, and a file that one would take for its own. Nothing was
    /// changed.
    #[error(
        "cannot create a database beside {}, whose name it may need; choose an empty directory",
        file.display()
    )]
    #[non_exhaustive]
    ForeignFile {
        /// The file.
        file: PathBuf,
    },
    /// An option is out of range. The database was not opened.
    #[error("option {name} must {must}")]
    Option {
        /// The field of [`Options`](crate::Options).
        name: &'static str,
        /// The violated constraint, as in "option l0_stop must be more than l0_slow".
        must: &'static str,
    },
    /// The request is invalid, and had no effect.
    #[error("{0}")]
    Invalid(&'static str),
    /// The file is intact, but this build lacks the Cargo feature that reads it.
    #[error(
        "cannot read {}: it needs the feature `{feature}` of kvorum-lsm; rebuild with that feature",
        file.display()
    )]
    #[non_exhaustive]
    MissingFeature {
        /// The file.
        file: PathBuf,
        /// The name of the feature, such as "zstd".
        feature: &'static str,
    },
}

/// Ends the path of [`Error::Locked`] if this process holds the lock. The variant cannot gain a
/// field, and the holder may be gone when the error is printed. Comparisons of paths ignore this
/// suffix, and it names the same directory.
const HELD_HERE: &str = "/.";

fn without_mark(path: &Path) -> &Path {
    path.components().as_path()
}

fn holder(path: &Path) -> &'static str {
    if path.as_os_str().as_encoded_bytes().ends_with(HELD_HERE.as_bytes()) {
        "is already in use in this process; clone that handle, or close it first"
    } else {
        "is in use by another process"
    }
}

impl Error {
    /// Returns the path of the table if this error means that a table is corrupt or unreadable. The
    /// database can be reopened [without it](crate::Builder::set_aside).
    #[must_use]
    pub fn damaged_table(&self) -> Option<&Path> {
        let file = match self {
            Self::Corruption { file, .. } | Self::Io { action: "read", path: file, .. } => file,
            _ => return None,
        };
        let name = FileName::parse(file.file_name()?.to_str()?)?;
        matches!(name, FileName::Table(_)).then_some(file)
    }

    /// Returns whether the disk or the quota is full.
    pub(crate) fn is_disk_full(&self) -> bool {
        use io::ErrorKind::{QuotaExceeded, StorageFull};
        let Self::Io { source, .. } = self else { return false };
        matches!(source.kind(), StorageFull | QuotaExceeded)
    }

    pub(crate) fn locked(dir: &Path, by_this_process: bool) -> Self {
        let mut path = without_mark(dir).as_os_str().to_owned();
        if by_this_process {
            path.push(HELD_HERE);
        }
        Self::Locked { path: path.into() }
    }

    pub(crate) fn io(action: &'static str, path: &std::path::Path, source: io::Error) -> Self {
        Self::Io { action, path: path.to_owned(), source: Arc::new(source) }
    }

    pub(crate) fn corruption(file: &std::path::Path, offset: u64, what: &'static str) -> Self {
        Self::Corruption { file: file.to_owned(), offset, what }
    }
}

/// The result type of this crate.
pub type Result<T, E = Error> = core::result::Result<T, E>;
