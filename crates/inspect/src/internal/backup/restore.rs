//! The notes and failures of `kvctl restore`.

pub mod report;

use std::collections::BTreeSet;
use std::path::Path;

use kvorum_backup::{BackupId, Error, RestoreError};
use kvorum_cli::{Exit, Failure};
use kvorum_client::Bytes;

use super::failure;
use crate::internal::wording::{amended, number_of_keys};

/// Reads the file of `--keys`.
pub fn read_keys(path: &Path) -> Result<BTreeSet<Bytes>, Failure> {
    kvorum_dump::read_key_list(path).map_err(|error| {
        Failure::new(Exit::Usage, format!("cannot read the keys in {}: {error}", path.display()))
    })
}

/// The note for the `count` keys that have expired since the backup.
pub fn expired_note(count: u64) -> String {
    format!(
        "note: skipping {} that expired since the backup; --revive-expired TTL restores expired \
         values with a new TTL",
        number_of_keys(count)
    )
}

/// The note for a backup that has nothing to restore, while an earlier one exists.
pub fn earlier_backup_note(backup: BackupId, earlier: BackupId) -> String {
    format!(
        "note: no key needs restoring from backup {backup}, but earlier backups exist. If it was \
         made after the loss or during a restore, choose another, such as --backup {earlier}; see \
         `kvctl backup list`"
    )
}

/// Explains why a restore was refused, or has failed.
pub fn explain(error: RestoreError) -> Failure {
    let exit = match error {
        RestoreError::Backup(error) => return failure::of(error),
        RestoreError::Cluster { action, source } => {
            return Failure::of(&action, &source);
        }
        RestoreError::NoLayout => Exit::Unavailable,
        RestoreError::Options(_) => Exit::Usage,
        RestoreError::UnknownKeyspace { .. } | RestoreError::NoUsers => Exit::Nothing,
        RestoreError::NotEmpty { .. }
        | RestoreError::Denied { .. }
        | RestoreError::PairTooLarge { .. }
        | RestoreError::NeedsJournal { .. }
        | RestoreError::WeakerGuarantees { .. }
        | RestoreError::Replication { .. }
        | RestoreError::OtherCentre { .. }
        | RestoreError::Mode { .. } => Exit::Refused,
        _ => Exit::Other,
    };
    Failure::new(exit, error.to_string())
}

/// Explains a failure after the first write may have been made. The advice names the backup,
/// because the same command may later pick a backup of the half-restored keyspace. `at` is
/// the value of `--at`.
pub fn explain_midway(error: RestoreError, backup: BackupId, at: Option<u64>) -> Failure {
    let instead = if at.is_some() { " instead of --at" } else { "" };
    let advice = match error {
        RestoreError::Backup(Error::Corrupt { .. }) => String::new(),
        _ => format!(". To continue it, run the command again with --backup {backup}{instead}"),
    };
    let failure = match error {
        RestoreError::Stopped => Failure::other("stopped"),
        _ => explain(error),
    };
    amended(failure, |message| format!("{message}; the restore is incomplete{advice}"))
}
