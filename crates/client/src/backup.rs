//! What a backup needs of the cluster besides its keys: the record of the last success, users, and
//! version floors.

use core::time::Duration;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use kvorum_wire::v1;
use kvorum_wire::v1::backup_client::BackupClient;
use tonic::{Response, Status};

use crate::admin::calls;
use crate::admin::change;
use crate::convert::millis;
#[cfg(feature = "serde")]
use crate::json::field;
use crate::transport::channel::Channel;
use crate::{Client, Error};

type Service = BackupClient<Channel>;

/// A successful backup, for [`Client::record_backup`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupRecord {
    id: String,
    started_ms: u64,
    ended_ms: u64,
}

impl BackupRecord {
    /// `id` has 1 to 64 letters, digits, `-`, `_` or `.`. The times are milliseconds since the Unix
    /// epoch, on this machine's clock.
    pub fn new(id: impl Into<String>, started_ms: u64, ended_ms: u64) -> Self {
        Self { id: id.into(), started_ms, ended_ms }
    }
}

/// The last successful backup that a cluster has recorded.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct LastBackup {
    /// The backup's id.
    pub id: String,
    /// When it started, in milliseconds since the Unix epoch.
    pub started_ms: u64,
    /// When it ended, in milliseconds since the Unix epoch.
    pub ended_ms: u64,
    /// The time since it ended, on the responding node's clock.
    #[cfg_attr(feature = "serde", serde(rename = "age_ms", serialize_with = "field::millis"))]
    pub age: Duration,
}

/// How [`Client::import_users`] treats the cluster. By default it only adds.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[must_use]
pub struct ImportUsersOptions {
    replace: bool,
    dry_run: bool,
}

impl ImportUsersOptions {
    /// Creates the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets whether existing users get the exported rights, limits and tokens in place of their
    /// own. The caller's own user never does.
    pub fn replace(self, replace: bool) -> Self {
        Self { replace, ..self }
    }

    /// Sets whether to only report what would change.
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }
}

/// The result of [`Client::import_users`]. All lists are sorted.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct ImportedUsers {
    /// The users that did not exist.
    pub added: Vec<String>,
    /// The users whose rights, limits or tokens were replaced.
    pub replaced: Vec<String>,
    /// The exported users that exist and were left alone.
    pub kept: Vec<String>,
    /// The keyspace patterns that were not audited before.
    pub audited: Vec<String>,
    /// The members that have not confirmed the change. They apply it when they hear of it.
    pub unconfirmed: Vec<String>,
    /// Whether `anonymous` gets its exported rights and limits.
    pub restores_anonymous: bool,
    /// Whether clients start to need TLS.
    pub requires_tls: bool,
    /// The exported cluster required TLS of clients, and this one lacks a key or certificate for
    /// that.
    pub lacks_tls: bool,
}

impl Client {
    /// Records a successful backup, unless it or a later one is recorded already. If this machine's
    /// clock is ahead of the cluster's, the times are moved back by the difference. Needs the right
    /// `read` on `*`.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`](crate::Admin::create_keyspace); [`Error::Unsupported`] until
    /// all nodes are upgraded.
    pub async fn record_backup(&self, backup: &BackupRecord) -> Result<(), Error> {
        let call = async |mut node: Service, timeout_ms| {
            let BackupRecord { id, started_ms, ended_ms } = backup.clone();
            let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis);
            let request = v1::RecordBackupRequest { id, started_ms, ended_ms, now_ms, timeout_ms };
            node.record_backup(request).await
        };
        self.change_for_backup(call).await.map(|v1::RecordBackupResponse {}| ())
    }

    /// Returns the last recorded backup, if there is one. Needs the right `monitor`.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status).
    pub async fn last_backup(&self) -> Result<Option<LastBackup>, Error> {
        let call =
            async |mut node: Service| node.show_last_backup(v1::ShowLastBackupRequest {}).await;
        Ok(self.read_for_backup(call).await?.last_backup.map(LastBackup::from_wire))
    }

    /// Returns the users with their rights, limits and token hashes, and the security policy, in
    /// an opaque form for [`Client::import_users`]. Needs the right `admin`.
    ///
    /// # Errors
    /// As [`Client::last_backup`].
    pub async fn export_users(&self) -> Result<Bytes, Error> {
        let call = async |mut node: Service| node.export_users(v1::ExportUsersRequest {}).await;
        Ok(self.read_for_backup(call).await?.users)
    }

    /// Adds the users and the policy from [`Client::export_users`] of any cluster, in one change.
    /// Their tokens work afterwards, and if that cluster required tokens or TLS, so does this one.
    /// It never removes a user, changes the caller's named user, makes `anonymous` an admin, or
    /// lifts a TLS requirement. Needs the right `admin`.
    ///
    /// # Errors
    /// As [`Client::record_backup`]; [`Error::Invalid`] if the bytes are damaged or from a later
    /// version, if there would be too many users, or if no admin would be left.
    pub async fn import_users(
        &self,
        users: Bytes,
        options: ImportUsersOptions,
    ) -> Result<ImportedUsers, Error> {
        let ImportUsersOptions { replace, dry_run } = options;
        let call = async |mut node: Service, timeout_ms| {
            let users = users.clone();
            node.import_users(v1::ImportUsersRequest { users, replace, dry_run, timeout_ms }).await
        };
        let response = self.change_for_backup(call).await?;
        Ok(ImportedUsers {
            added: response.added,
            replaced: response.replaced,
            kept: response.kept,
            audited: response.audited,
            unconfirmed: response.unconfirmed,
            restores_anonymous: response.restores_anonymous,
            requires_tls: response.requires_tls,
            lacks_tls: response.lacks_tls,
        })
    }

    /// Makes all later versions in a `strong` keyspace higher than `version`, which is the number
    /// in a [`Timestamp`](crate::Timestamp). Returns the keyspace's floor, which never falls. Needs
    /// the right `manage` on the keyspace, and `admin` if `version` is more than 10 minutes ahead
    /// of the node's clock.
    ///
    /// # Errors
    /// As [`Client::record_backup`]; [`Error::Invalid`] if the keyspace is not `strong`, or
    /// `version` is more than a year ahead. After [`Error::Indeterminate`], lower versions may
    /// still be issued: call it again.
    pub async fn raise_version_floor(
        &self,
        keyspace: impl Into<String>,
        version: u64,
    ) -> Result<u64, Error> {
        let keyspace = keyspace.into();
        let call = async |mut node: Service, timeout_ms| {
            let keyspace = keyspace.clone();
            let request = v1::RaiseVersionFloorRequest { keyspace, version, timeout_ms };
            node.raise_version_floor(request).await
        };
        Ok(self.change_for_backup(call).await?.version_floor)
    }

    async fn read_for_backup<T>(
        &self,
        call: impl AsyncFn(Service) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let core = self.core();
        let answer = calls::ask_on(&core.routes, core.config.timeout, Service::new, call).await;
        answer.map(|(_, answer)| answer)
    }

    async fn change_for_backup<T>(
        &self,
        call: impl AsyncFn(Service, u32) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let core = self.core();
        change::change(&core.routes, core.config.timeout, Service::new, call).await
    }
}

impl LastBackup {
    pub(crate) fn from_wire(backup: v1::LastBackup) -> Self {
        let v1::LastBackup { id, started_ms, ended_ms, age_ms } = backup;
        Self { id, started_ms, ended_ms, age: Duration::from_millis(age_ms) }
    }
}
