//! The crate's error type.

use std::{fmt, io};

/// Why an operation on a local cluster failed. The alternate format, `{:#}`, includes the source.
#[derive(Debug)]
#[non_exhaustive]
pub enum Error {
    /// A system call on a file, a socket or a process failed.
    #[non_exhaustive]
    Io {
        /// The failed action, such as `cannot write n1.toml`.
        context: String,
        /// The system's error.
        source: io::Error,
    },
    /// A port, a path, a node name or a settings file is invalid.
    Invalid(String),
    /// A node or the cluster is not in the required state: it is down, not ready, or already
    /// running.
    State(String),
}

impl Error {
    /// For `map_err`.
    pub(crate) fn io<E: Into<io::Error>>(context: impl Into<String>) -> impl FnOnce(E) -> Error {
        |source| Error::Io { context: context.into(), source: source.into() }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Io { context, source } if f.alternate() => write!(f, "{context}: {source}"),
            Error::Io { context: message, .. }
            | Error::Invalid(message)
            | Error::State(message) => f.write_str(message),
        }
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Error::Io { source, .. } => Some(source),
            Error::Invalid(_) | Error::State(_) => None,
        }
    }
}
