//! Restores the users of a backup.

use kvorum_client::{Bytes, Client, ImportUsersOptions, ImportedUsers};

use super::walk::Pass;
use super::{RestoreError, RestoreMode};
use crate::Backup;
use crate::retry::retrying;

/// Adds the backup's users, and replaces existing ones only in [`RestoreMode::Replace`]. Planning
/// makes a dry run, which also checks the caller's rights.
pub(super) async fn import(
    backup: &Backup,
    client: &Client,
    mode: RestoreMode,
    pass: Pass,
) -> Result<ImportedUsers, RestoreError> {
    let users = Bytes::copy_from_slice(backup.users().ok_or(RestoreError::NoUsers)?);
    let options =
        ImportUsersOptions::new().replace(mode == RestoreMode::Replace).dry_run(pass == Pass::Plan);
    retrying(|| client.import_users(users.clone(), options))
        .await
        .map_err(|error| RestoreError::cluster("restore the users", error))
}

/// Warnings for an import into the cluster that was backed up, where it undoes revocations.
pub(super) fn revivals(users: &ImportedUsers) -> impl Iterator<Item = String> {
    let groups = [
        ("users dropped since the backup become valid again, with their tokens", &users.added),
        ("tokens and rights revoked since the backup become valid again for", &users.replaced),
    ];
    let groups = groups.into_iter().filter(|(_, names)| !names.is_empty());
    groups.map(|(effect, names)| format!("{effect}: {}", names.join(", ")))
}

/// The warning that a part of the backup's policy cannot be restored.
pub(super) fn missing_tls(users: &ImportedUsers) -> Option<String> {
    if !users.lacks_tls {
        return None;
    }
    let warning = "the backup's cluster required TLS, which this one cannot, so clients need only \
                   a token; start the nodes with --tls-dir and --cluster-key-file, and run `kvctl \
                   security require`";
    Some(warning.to_owned())
}
