//! The interface of a restore: its options, its plan and its result.
//!
//! A restore writes new versions, and keeps no state of its own. Planning and running both join the
//! backup with a scan of the target, key by key, so a repeated restore writes only what is left.

mod decide;
mod error;
mod floor;
mod guarantees;
mod job;
mod join;
mod listed;
mod paged;
mod plan;
mod replicas;
mod rights;
mod run;
mod select;
mod settings;
mod slices;
mod survey;
mod users;
mod walk;
mod write;

use std::collections::BTreeSet;
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::Duration;

use kvorum_client::{Bytes, Client, ImportedUsers};

use crate::{Backup, KeyspaceInfo};
pub use error::RestoreError;
use floor::Floor;
use job::Job;
use replicas::OwnReplication;
pub use replicas::RestoreReplication;
use settings::Settings;

/// What to restore, and how to treat existing data.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// The one keyspace to restore; all by default.
    pub keyspace: Option<String>,
    /// Another name for that keyspace in the target.
    pub into: Option<String>,
    /// Only keys with this prefix are written or deleted.
    pub prefix: Bytes,
    /// Only these keys are written or deleted; all by default.
    pub keys: Option<BTreeSet<Bytes>>,
    /// Makes the plan list the [keys that it changes](Restore::changes).
    pub lists_changes: bool,
    /// How to treat existing keys.
    pub mode: RestoreMode,
    /// Also restores the users and the security policy, after the data.
    pub users: bool,
    /// The most bytes of keys and values to write per second; unlimited by default.
    pub rate: Option<u64>,
    /// Restores the values that have expired since the backup, with this TTL. By default they are
    /// skipped.
    pub revive_expired: Option<Duration>,
    /// Restores the newest siblings of a key that has more than can be written. By default such a
    /// key is [skipped](RestoreCounts::skipped). Also restores into a keyspace with
    /// [weaker guarantees](RestoreError::WeakerGuarantees), and lets `replication` give a strong
    /// keyspace fewer than three replicas.
    pub accept_loss: bool,
    /// Replaces the replication of `keyspace`, or else of all keyspaces that have their own in the
    /// backup. An existing keyspace keeps its replication, but must stay within these data centres.
    pub replication: Option<RestoreReplication>,
}

/// How a restore treats the keys that the target already has.
///
/// Only in a `strong` keyspace is a key compared and written atomically. In an `lww` keyspace, any
/// mode can overwrite a key that another client creates between the two steps.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestoreMode {
    /// Refuses a target that has anything but restored copies of the backup's keys and siblings.
    /// The originals that were backed up are not such copies.
    #[default]
    Empty,
    /// Adds the keys that do not exist, and leaves the others and the settings alone.
    Missing,
    /// Overwrites the keys that differ, and deletes those that the backup does not have.
    Replace,
}

/// A restore that has passed all checks, and has not changed anything yet.
///
/// ```no_run
/// # use kvorum_backup::{Backup, Restore, RestoreError, RestoreOptions};
/// # use kvorum_bulk::StopSignal;
/// # async fn example(backup: Backup, client: kvorum_client::Client) -> Result<(), RestoreError> {
/// let restore = Restore::plan(&backup, &client, &RestoreOptions::default(), |_| {}).await?;
/// println!("{} keys to write", restore.counts().written);
/// let (_handle, stop) = StopSignal::channel();
/// restore.run(stop, |_| {}).await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "nothing is restored until it is run"]
pub struct Restore {
    backup: Backup,
    client: Client,
    options: RestoreOptions,
    /// One for each of `keyspaces`.
    steps: Vec<Step>,
    keyspaces: Vec<KeyspaceRestore>,
    users: Option<ImportedUsers>,
    changes: Vec<KeyChange>,
    warnings: Vec<String>,
}

/// The plan for one keyspace.
#[derive(Debug)]
struct Step {
    job: Arc<Job>,
    /// The keyspace in the backup.
    source: KeyspaceInfo,
    /// The target's settings; `None` if it does not exist.
    current: Option<Settings>,
    /// Its settings after the restore.
    settings: Settings,
    /// The replication with which a missing target is created, unless that is the cluster's.
    replication: Option<OwnReplication>,
    /// Whether the target had no key in the restored range.
    is_empty: bool,
    /// The version floor to give it, if it needs one.
    floor: Option<Floor>,
}

/// What a restore will do, or has done, to one keyspace.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyspaceRestore {
    /// Its name in the backup.
    pub source: String,
    /// Its name in the cluster.
    pub target: String,
    /// Its mode in the cluster.
    pub mode: String,
    /// The change of the keyspace itself.
    pub action: KeyspaceAction,
    /// The settings of an existing keyspace that differ from the backup's.
    pub settings: Vec<SettingDifference>,
    /// The changes of its keys.
    pub counts: RestoreCounts,
    /// The first 1,000 keys that are [skipped](RestoreCounts::skipped).
    pub skipped_keys: Vec<Bytes>,
}

/// A key that a restore is going to change.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct KeyChange {
    /// The name of its keyspace in the cluster.
    pub keyspace: Arc<str>,
    /// The key.
    pub key: Bytes,
    /// `add`, `overwrite` or `delete`.
    pub action: &'static str,
}

/// What a restore does to the definition of a keyspace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyspaceAction {
    /// Creates it with the backup's settings.
    Create,
    /// Gives it the backup's settings.
    Alter,
    /// Leaves its settings as they are.
    Keep,
}

/// A setting that differs between a keyspace and its backup.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SettingDifference {
    /// Its name, such as `read`, `min-w`, `ttl` or `max-pair`.
    pub name: &'static str,
    /// Its value before the restore.
    pub current: String,
    /// Its value in the backup, adapted to the cluster.
    pub backup: String,
}

/// Numbers of keys, by what a restore does with them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreCounts {
    /// Keys that are written.
    pub written: u64,
    /// Those of them that lose another value.
    pub overwritten: u64,
    /// Written keys in which an expired value gets a new TTL.
    pub revived: u64,
    /// Keys that are already as in the backup.
    pub unchanged: u64,
    /// Keys that differ from the backup, and are left alone.
    pub kept: u64,
    /// Keys that are deleted.
    pub deleted: u64,
    /// Keys of the backup that are skipped, because all their values have expired.
    pub expired: u64,
    /// Keys of the backup that are skipped, because not all their siblings can be written.
    pub skipped: u64,
    /// The size of the written keys and values, in bytes.
    pub bytes: u64,
}

/// The result of a complete restore.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Restored {
    /// What was done to each keyspace.
    pub keyspaces: Vec<KeyspaceRestore>,
    /// What was done to the users, if they were restored.
    pub users: Option<ImportedUsers>,
    /// Warnings in addition to [those of the plan](Restore::warnings).
    pub warnings: Vec<String>,
}

impl Restore {
    /// The planned changes of each keyspace.
    #[must_use]
    pub fn keyspaces(&self) -> &[KeyspaceRestore] {
        &self.keyspaces
    }

    /// The planned counts of all keyspaces.
    #[must_use]
    pub fn counts(&self) -> RestoreCounts {
        total(&self.keyspaces)
    }

    /// With [`RestoreOptions::lists_changes`], up to 100,000 of the keys that the plan writes or
    /// deletes, in ascending order.
    #[must_use]
    pub fn changes(&self) -> &[KeyChange] {
        &self.changes
    }

    /// The planned changes of the users, if they are restored.
    #[must_use]
    pub fn users(&self) -> Option<&ImportedUsers> {
        self.users.as_ref()
    }

    /// The ways in which the result will differ from the backup.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }
}

impl Restored {
    /// The counts of all keyspaces.
    #[must_use]
    pub fn counts(&self) -> RestoreCounts {
        total(&self.keyspaces)
    }
}

impl AddAssign for RestoreCounts {
    fn add_assign(&mut self, other: RestoreCounts) {
        self.written += other.written;
        self.overwritten += other.overwritten;
        self.revived += other.revived;
        self.unchanged += other.unchanged;
        self.kept += other.kept;
        self.deleted += other.deleted;
        self.expired += other.expired;
        self.skipped += other.skipped;
        self.bytes += other.bytes;
    }
}

fn total(keyspaces: &[KeyspaceRestore]) -> RestoreCounts {
    let mut total = RestoreCounts::default();
    keyspaces.iter().for_each(|keyspace| total += keyspace.counts);
    total
}
