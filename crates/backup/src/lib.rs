#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod backup;
mod create;
mod error;
mod export;
mod format;
mod id;
mod pace;
mod placement;
mod progress;
mod prune;
mod repository;
mod restore;
mod retry;
mod run;
mod storage;
#[cfg(test)]
mod tests;
mod verify;

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

pub use backup::{Backup, BackupInfo, Entries, Entry};
pub use create::{CreateOptions, Created, MAX_PARALLEL, Warning};
pub use error::Error;
pub use export::{ExportError, Exported};
pub use format::index::ValueInfo;
pub use format::key::Key;
pub use format::keyspace::KeyspaceInfo;
pub use id::{BackupId, BadBackupId};
pub use progress::Progress;
pub use prune::{PruneOptions, Pruned};
pub use repository::{Listing, Repository, Selector, Unfinished};
pub use restore::{
    KeyChange, KeyspaceAction, KeyspaceRestore, Restore, RestoreCounts, RestoreError, RestoreMode,
    RestoreOptions, RestoreReplication, Restored, SettingDifference,
};
pub use storage::{
    Credentials, Location, Object, Storage, StorageError, StorageErrorKind, StorageOptions,
};
pub use verify::{Problem, Verified, VerifyOptions};

pub use kvorum_bulk::{StopHandle, StopSignal};

/// The wall clock, in milliseconds since the Unix epoch.
fn unix_ms() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
}

/// Ignores poisoning: every mutex belongs to one operation, which a panic ends.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
