//! The crate's error type.

/// Why a command failed. Messages name options by their `kvbench` flags.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An option is invalid, or an input file cannot be read.
    #[error("{0}")]
    Invalid(String),

    /// A request to Kvorum that prepares a run failed.
    #[error("cannot {action}")]
    #[non_exhaustive]
    Client {
        /// The attempted action, such as `connect to db1:7400`.
        action: String,
        /// The client's error.
        source: kvorum_client::Error,
    },

    /// A record could not be written during loading. Earlier records remain.
    #[error("{context}")]
    #[non_exhaustive]
    Load {
        /// The key, the endpoints and the number of records loaded, as a sentence.
        context: String,
        /// The error of the write.
        source: kvorum_client::Error,
    },

    /// The target is unreachable, or a verification could not be completed.
    #[error("{0}")]
    Unavailable(String),

    /// The target failed the test: too many errors, an unmet condition or a consistency violation.
    #[error("{0}")]
    Failed(String),

    /// A local failure, such as an output file that cannot be written.
    #[error("{0}")]
    Other(String),
}

impl Error {
    pub(crate) fn client(action: &str, source: &kvorum_client::Error) -> Error {
        Error::Client { action: action.to_owned(), source: source.clone() }
    }

    pub(crate) fn watch(error: kvorum_client::WatchError) -> Error {
        match error {
            kvorum_client::WatchError::Failed(source) => Error::client("watch", &source),
            other => Error::Unavailable(format!("cannot watch: {other}")),
        }
    }
}
