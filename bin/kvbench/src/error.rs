//! Maps the library's errors to messages and exit codes.

use kvorum_cli::{Exit, Failure, verdict};
use kvorum_loadgen::Error as LoadgenError;

/// A [`Failure`] that the library's errors convert to.
#[derive(Debug)]
pub(crate) struct Error(pub(crate) Failure);

impl From<Failure> for Error {
    fn from(failure: Failure) -> Error {
        Error(failure)
    }
}

impl From<LoadgenError> for Error {
    fn from(error: LoadgenError) -> Error {
        Error(match error {
            LoadgenError::Invalid(message) => Failure::new(Exit::Usage, message),
            LoadgenError::Unavailable(message) => Failure::new(Exit::Unavailable, message),
            LoadgenError::Failed(message) => Failure::new(Exit::Nothing, message),
            LoadgenError::Client { action, source, .. } => Failure::of(&action, &source),
            LoadgenError::Load { context, source, .. } => {
                let message = format!("{context}: {source}");
                match verdict(&source) {
                    // The keyspace does not exist. Exit code 1 would mean that the test failed.
                    (Exit::Nothing, _) => Failure::new(Exit::Unavailable, message),
                    (exit, "") => Failure::new(exit, message),
                    (exit, advice) => Failure::new(exit, format!("{message}; {advice}")),
                }
            }
            other => Failure::other(other.to_string()),
        })
    }
}
