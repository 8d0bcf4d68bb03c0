//! What backups need besides keys: the record of the last one, users, and version floors.

use std::sync::Arc;
use std::time::Duration;

use kvorum_auth::{Change, Circumstances, Import, Security};
use kvorum_cluster::{BackupRecord, BadBackupRecord, KeyspaceChange};
use kvorum_control::{ChangeErrorKind, ClusterChange, Proposal, Requester};
use kvorum_frontend::{RefusalKind, Right};
use kvorum_vclock::Timestamp;
use tokio::time::{Instant, timeout_at};

use super::changes::MAX_TIMEOUT;
use super::{Action, Admin, AdminError, layout_of};

/// Only a right on this pattern matches it as a name.
const ALL_KEYSPACES: &str = "*";
/// How far ahead of the clock a version floor may be without the right `admin`.
const MAX_FLOOR_LEAD_MINUTES: u64 = 10;

/// The outcome of an import of users.
#[derive(Debug)]
pub(crate) struct Imported {
    pub(crate) import: Import,
    /// The exported cluster required TLS of clients, and this one cannot.
    pub(crate) lacks_tls: bool,
    /// The names of the members that have not confirmed the change.
    pub(crate) unconfirmed: Vec<String>,
}

impl Admin {
    /// Records a successful backup, whose times are from a clock that now reads `client_ms`. A
    /// missing right is reported before an invalid record.
    pub(crate) async fn record_backup(
        &self,
        backup: Result<BackupRecord, BadBackupRecord>,
        client_ms: u64,
        timeout: Duration,
    ) -> Result<(), AdminError> {
        let action = Action::new("backup.record", Right::Read).on_keyspace(ALL_KEYSPACES);
        let requester = self.requester(&[action]).map(Requester::with_read_access);
        let action = backup.as_ref().map_or(action, |backup| action.on(backup.id()));
        self.administer(action, async |node| {
            if let Some(fault) = node.view().fitness().clock {
                let message = fault.account(&node.name);
                return Err(AdminError::change(ChangeErrorKind::Rejected, message));
            }
            let backup = backup.clone()?.on_own_clock(client_ms, node.clock.now().unix_ms)?;
            let proposal = Proposal::new(ClusterChange::Backup(backup), requester);
            node.propose(proposal, timeout).await.map(drop)
        })
        .await
    }

    pub(crate) fn last_backup(&self) -> Result<Option<BackupRecord>, AdminError> {
        let view = self.authorize(Action::new("backup.show", Right::Monitor))?.view();
        // A node without a layout may not have heard of it yet.
        layout_of(&view)?;
        Ok(view.catalog.last_backup().cloned())
    }

    pub(crate) async fn export_users(&self) -> Result<Arc<Security>, AdminError> {
        self.administer(Action::new("user.export", Right::Admin), async |node| node.security())
            .await
    }

    /// What [`Self::import_users`] would do. Fails where that would.
    pub(crate) fn plan_import(
        &self,
        exported: Security,
        replaces: bool,
    ) -> Result<Imported, AdminError> {
        let (imported, current) = self.import_into_own_state(exported, replaces)?;
        let given = Circumstances::new(self.unix_ms(), self.node.has_cluster_key());
        current.apply(&Change::Import(imported.import.clone()), given)?;
        Ok(imported)
    }

    pub(crate) async fn import_users(
        &self,
        exported: Security,
        replaces: bool,
        timeout: Duration,
    ) -> Result<Imported, AdminError> {
        let (imported, _) = self.import_into_own_state(exported, replaces)?;
        let changed =
            self.change_security(Change::Import(imported.import.clone()), timeout).await?;
        Ok(Imported { unconfirmed: changed.unconfirmed, ..imported })
    }

    fn import_into_own_state(
        &self,
        exported: Security,
        replaces: bool,
    ) -> Result<(Imported, Arc<Security>), AdminError> {
        let current = self.authorize(Action::new("user.import", Right::Admin))?.security()?;
        let caller = self.principal.user_name().cloned();
        let needs_tls = exported.policy().clients_need_tls();
        let exported = match self.node.certificate {
            Some(_) => exported,
            // Requiring TLS would shut out every client. Tokens are required all the same.
            None => {
                let policy = exported.policy().clone().with_client_tls(false);
                Security::from_parts(exported.users().cloned(), policy)?
            }
        };
        let import = Import::plan(exported.into(), &current, replaces, caller);
        let lacks_tls = needs_tls && !import.requires_tls() && !current.policy().clients_need_tls();
        Ok((Imported { import, lacks_tls, unconfirmed: Vec::new() }, current))
    }

    /// Raises a version floor, and waits until no quorum is left that would accept a proposal from
    /// a leader without it. Returns the floor.
    pub(crate) async fn raise_version_floor(
        &self,
        name: Arc<str>,
        version: u64,
        timeout: Duration,
    ) -> Result<u64, AdminError> {
        self.authorize_distant_floor(&name, version)?;
        let deadline = Instant::now() + timeout.min(MAX_TIMEOUT);
        let change = KeyspaceChange::RaiseVersionFloor { name, version };
        let changed = self.change_catalog(change, timeout).await?;
        let mut snapshot = self.node.snapshot.clone();
        let complete = snapshot.wait_for(|it| match &changed.keyspace {
            Some(keyspace) => it.view.keyspace_has_catalog(keyspace.id, changed.version),
            None => it.view.quorums_have_catalog(changed.version),
        });
        if matches!(timeout_at(deadline, complete).await, Ok(Ok(_))) {
            let floor = changed.keyspace.map(|it| self.view().catalog.version_floor(it.id));
            return Ok(floor.unwrap_or(0).max(version));
        }
        let message = format!(
            "the version floor is agreed, but lower versions may still be issued, because too few \
             replicas have confirmed it. Try again once these nodes are reachable: {}",
            self.node.unconfirmed(changed.version).join(", ")
        );
        Err(AdminError::change(ChangeErrorKind::Indeterminate, message))
    }

    /// A floor cannot be lowered, and delays the purge in all strong keyspaces until the clock has
    /// passed it. So a right on one keyspace does not suffice for a distant one.
    fn authorize_distant_floor(&self, name: &str, version: u64) -> Result<(), AdminError> {
        let lead_ms = Timestamp::from_bits(version).millis().saturating_sub(self.unix_ms());
        let minutes = lead_ms.div_ceil(60_000);
        if minutes <= MAX_FLOOR_LEAD_MINUTES {
            return Ok(());
        }
        let action = |right| Action::new("keyspace.raise_floor", right).on_keyspace(name);
        self.authorize(action(Right::Manage))?;
        match self.authorize(action(Right::Admin)) {
            Err(AdminError::Refused(mut it)) if it.kind == RefusalKind::PermissionDenied => {
                it.message = format!(
                    "permission denied: the version floor is {minutes} minutes ahead of this \
                     node's clock, and more than {MAX_FLOOR_LEAD_MINUTES} need the right `admin`; \
                     check the clocks of this node, the client and the cluster that was backed up"
                );
                Err(it.into())
            }
            result => result.map(drop),
        }
    }
}

impl From<BadBackupRecord> for AdminError {
    fn from(bad: BadBackupRecord) -> Self {
        Self::invalid(bad.to_string())
    }
}
