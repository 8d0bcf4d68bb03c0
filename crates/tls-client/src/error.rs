//! Errors of loading and creating certificates. Those of connections are in `handshake`.

use std::io;
use std::path::{Path, PathBuf};

/// Why certificates could not be loaded or created.
///
/// The message is complete: it names the file, the cause and the remedy, and never shows a key.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The operating system refused to read a file.
    #[error("cannot read {}: {cause}; check the path and its permissions", path.display())]
    #[non_exhaustive]
    Read {
        /// The file.
        path: PathBuf,
        /// What the operating system reported.
        cause: io::Error,
    },
    /// The operating system refused to write a file.
    #[error("cannot write {}: {cause}; check the directory and its permissions", path.display())]
    #[non_exhaustive]
    Write {
        /// The file.
        path: PathBuf,
        /// What the operating system reported.
        cause: io::Error,
    },
    /// A file or directory does not hold what it should.
    #[error("{} {problem}", path.display())]
    #[non_exhaustive]
    Unusable {
        /// The file or directory.
        path: PathBuf,
        /// What is wrong with it, and what to do.
        problem: String,
    },
    /// An argument is not valid, such as a host name with a port.
    #[error("{0}")]
    InvalidArgument(String),
    /// The operating system has no root certificates.
    #[error("found no root certificates on this system; install them, or give a CA file")]
    NoSystemRoots,
    /// The cryptographic library failed.
    #[error("cannot set up TLS: {0}")]
    Library(String),
}

impl Error {
    #[doc(hidden)]
    pub fn write(path: &Path, cause: io::Error) -> Self {
        Self::Write { path: path.to_owned(), cause }
    }

    #[doc(hidden)]
    pub fn unusable(path: &Path, problem: impl Into<String>) -> Self {
        Self::Unusable { path: path.to_owned(), problem: problem.into() }
    }

    #[doc(hidden)]
    pub fn library(cause: impl ToString) -> Self {
        Self::Library(cause.to_string())
    }
}
