//! The exit code and the message for each error of `kvorum-backup`.

use kvorum_backup::{Error, StorageError, StorageErrorKind};
use kvorum_cli::{Exit, Failure};

/// Explains an error of any operation on backups.
pub fn of(error: Error) -> Failure {
    let exit = match &error {
        Error::Storage(error) => return of_storage(error),
        Error::Cluster { action, source } => return Failure::of(action, source),
        Error::NoBackup { .. } => Exit::Nothing,
        Error::KeyFile { .. } => Exit::Usage,
        Error::NoQuorum { .. }
        | Error::NoCluster
        | Error::Busy { .. }
        | Error::Converted { .. }
        | Error::FellBehind { .. } => Exit::Unavailable,
        Error::NotAllKeyspaces { .. }
        | Error::KeyNeeded { .. }
        | Error::WrongKey { .. }
        | Error::UnfitKey { .. }
        | Error::OnlyPacks { .. }
        | Error::NotEncrypted { .. }
        | Error::NewerFormat { .. }
        | Error::OtherCluster { .. }
        | Error::Newest(_) => Exit::Refused,
        _ => Exit::Other,
    };
    Failure::new(exit, error.to_string())
}

/// Explains an error of the directory or the bucket.
pub fn of_storage(error: &StorageError) -> Failure {
    let exit = match error.kind() {
        StorageErrorKind::Usage => Exit::Usage,
        StorageErrorKind::Unavailable => Exit::Unavailable,
        StorageErrorKind::Denied => Exit::Refused,
        _ => Exit::Other,
    };
    Failure::new(exit, error.to_string())
}
