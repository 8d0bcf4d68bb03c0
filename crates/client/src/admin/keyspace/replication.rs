//! Starting and watching a change of a keyspace's replicas. The nodes carry it out.

use core::convert::identity;
use core::time::Duration;

use kvorum_ring::Replication;
use kvorum_wire::v1;
use kvorum_wire::v1::keyspaces_client::KeyspacesClient;
use tokio::time::{Instant, sleep};
use tonic::{Response, Status};

use super::conversion::{MAX_OUTAGE, POLL_PERIOD, require_catalog};
use crate::admin::{calls, change};
use crate::transport::channel::Channel;
use crate::{Admin, ConversionStatus, Error, Keyspace};

/// The risks that [`Admin::replicate_keyspace`] may take; none by default.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[must_use]
pub struct ReplicateOptions {
    force: bool,
    may_reject_writes: bool,
}

/// The result of planning, starting or finishing a change of a keyspace's replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicationChange {
    /// The keyspace. It has the new replication once its writes go to the new replicas.
    pub keyspace: Keyspace,
    /// `None` unless a change is in progress.
    pub progress: Option<ReplicationProgress>,
    /// Whether the change copies the keyspace, and rejects its writes meanwhile.
    pub rejects_writes: bool,
    /// If it does, the estimated size of one copy of the keyspace.
    pub bytes: u64,
    /// If it does, an estimate of how long writes are rejected.
    pub duration: Duration,
    /// The old copies that the nodes cannot delete, each with its remedy.
    pub warnings: Vec<String>,
    /// The requested replication, as the nodes print it.
    requested: String,
    /// A node with an older catalog does not know of the change yet.
    catalog_version: u64,
}

/// The progress of a change of a keyspace's replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct ReplicationProgress {
    /// The replication that the keyspace is getting.
    pub replication: String,
    /// `copying` (writes are rejected), `moving` or `deleting` (the old copies).
    pub phase: String,
    /// In phase `copying`, the progress of the copy.
    pub conversion: Option<ConversionStatus>,
    /// The number of replicas and ranges that have yet to move.
    pub moves_left: u32,
    /// In phase `deleting`, the names of the members that may still have old copies.
    pub waiting_for: Vec<String>,
    /// What keeps the change from going on, with the remedy.
    pub obstacle: Option<String>,
}

impl ReplicateOptions {
    /// Creates the default options.
    pub fn new() -> Self {
        Self::default()
    }

    /// See [`NewKeyspace::force_replication`](crate::NewKeyspace::force_replication).
    pub fn force(self, force: bool) -> Self {
        Self { force, ..self }
    }

    /// Sets whether the keyspace may [reject writes](ReplicationChange::rejects_writes) while it is
    /// copied. Its first change needs that, unless it has placement `range`.
    pub fn may_reject_writes(self, may_reject_writes: bool) -> Self {
        Self { may_reject_writes, ..self }
    }

    fn request(self, name: &str, replication: &str) -> v1::ReplicateKeyspaceRequest {
        v1::ReplicateKeyspaceRequest {
            name: name.into(),
            replication: replication.into(),
            force: self.force,
            may_reject_writes: self.may_reject_writes,
            ..Default::default()
        }
    }
}

impl Admin<'_> {
    /// Starts to give a keyspace its own replication: `5`, which counts for each data centre, or
    /// `paris=3,rome=2`. The keyspace no longer follows the cluster's, even if the two are equal.
    /// The call is idempotent. [`Admin::abort_conversion`] ends a change in phase `copying`.
    ///
    /// ```no_run
    /// # use kvorum_client::{Client, Error, ReplicateOptions};
    /// # async fn example(client: Client) -> Result<(), Error> {
    /// let admin = client.admin();
    /// let started = admin.replicate_keyspace("ledger", "5", ReplicateOptions::new()).await?;
    /// admin.wait_for_replication(&started, |progress| println!("{}", progress.phase)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Admin::alter_keyspace`]. [`Error::Invalid`] also for an unknown data centre, too few
    /// nodes, too many keyspaces with their own replication, or a risk that `options` do not allow.
    pub async fn replicate_keyspace(
        self,
        name: &str,
        replication: &str,
        options: ReplicateOptions,
    ) -> Result<ReplicationChange, Error> {
        let requested = normalised(replication)?;
        let request = options.request(name, replication);
        let call = async move |channel: Channel, timeout_ms| {
            let request = v1::ReplicateKeyspaceRequest { timeout_ms, ..request.clone() };
            let response =
                KeyspacesClient::new(channel.clone()).replicate_keyspace(request).await?;
            // The change is decided, even if this node fails now.
            let version = require_catalog(channel, 0).await.unwrap_or(0);
            Ok(response.map(|response| (response, version)))
        };
        let core = self.client.core();
        let (response, version) =
            change::change(&core.routes, core.config.timeout, identity, call).await?;
        core.routes.request_refresh();
        Ok(ReplicationChange::from_wire(response, requested, version))
    }

    /// Checks a change of replication and estimates its cost, without starting it.
    ///
    /// # Errors
    /// As [`Admin::replicate_keyspace`], but a plan needs no permission to reject writes.
    pub async fn plan_replication(
        self,
        name: &str,
        replication: &str,
        options: ReplicateOptions,
    ) -> Result<ReplicationChange, Error> {
        let requested = normalised(replication)?;
        let answer = self.read_replication(options.request(name, replication), &requested, 0).await;
        answer.map(|(_, planned)| planned)
    }

    /// Waits until a change that [`Admin::replicate_keyspace`] returned has deleted the old copies,
    /// and reports its progress several times a second. That includes waiting for nodes that are
    /// down. Cancelling the wait does not affect the change.
    ///
    /// # Errors
    /// [`Error::Precondition`] if it was aborted or replaced by another, and [`Error::NotFound`] if
    /// the keyspace was dropped. As [`Admin::status`] after a minute without an answer.
    pub async fn wait_for_replication(
        self,
        started: &ReplicationChange,
        mut progress: impl FnMut(&ReplicationProgress),
    ) -> Result<ReplicationChange, Error> {
        let ReplicationChange { keyspace: Keyspace { name, .. }, requested, .. } = started;
        let mut min_version = started.catalog_version;
        let mut answered = Instant::now();
        let endpoint = loop {
            let poll = ReplicateOptions::new().request(name, "");
            match self.read_replication(poll, requested, min_version).await {
                Ok((_, now)) if now.is_complete() => {
                    self.client.core().routes.request_refresh();
                    return Ok(now);
                }
                Ok((endpoint, now)) => match &now.progress {
                    Some(running) if now.is_in_progress() => {
                        progress(running);
                        min_version = now.catalog_version;
                        answered = Instant::now();
                    }
                    _ => break endpoint,
                },
                Err(error @ Error::NotFound { .. }) => return Err(error),
                Err(error) if error.is_denied() || answered.elapsed() > MAX_OUTAGE => {
                    return Err(error);
                }
                Err(_) => {}
            }
            sleep(POLL_PERIOD).await;
        };
        let message = format!(
            "`{name}` is no longer getting replication {requested}: the change has failed or was \
             aborted or replaced, or the keyspace was truncated; see `kvctl status`"
        );
        Err(Error::Precondition { endpoint, message, needs_context: false })
    }

    /// Sends a dry run to a node whose catalog has at least `min_version`, and also returns that
    /// node's address.
    async fn read_replication(
        self,
        request: v1::ReplicateKeyspaceRequest,
        requested: &str,
        min_version: u64,
    ) -> Result<(String, ReplicationChange), Error> {
        let call = async move |channel: Channel| -> Result<Response<_>, Status> {
            let version = require_catalog(channel.clone(), min_version).await?;
            let dry_run = v1::ReplicateKeyspaceRequest { dry_run: true, ..request.clone() };
            let response = KeyspacesClient::new(channel).replicate_keyspace(dry_run).await?;
            Ok(response.map(|response| (response, version)))
        };
        let core = self.client.core();
        let (endpoint, (response, version)) =
            calls::ask_on(&core.routes, core.config.timeout, identity, call).await?;
        Ok((endpoint, ReplicationChange::from_wire(response, requested.to_owned(), version)))
    }
}

impl ReplicationChange {
    /// Whether the keyspace has the requested replication as its own, and no old copies are left.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.progress.is_none()
            && self.keyspace.has_own_replication()
            && self.keyspace.replication == self.requested
    }

    /// Whether the keyspace is getting the requested replication, and not another.
    #[must_use]
    pub fn is_in_progress(&self) -> bool {
        self.progress.as_ref().is_some_and(|progress| progress.replication == self.requested)
    }

    fn from_wire(
        response: v1::ReplicateKeyspaceResponse,
        requested: String,
        catalog_version: u64,
    ) -> Self {
        Self {
            keyspace: response.keyspace.unwrap_or_default().into(),
            progress: response.progress.map(ReplicationProgress::from_wire),
            rejects_writes: response.rejects_writes,
            bytes: response.bytes,
            duration: Duration::from_millis(response.duration_ms),
            warnings: response.warnings,
            requested,
            catalog_version,
        }
    }
}

impl ReplicationProgress {
    fn from_wire(progress: v1::ReplicationProgress) -> Self {
        Self {
            replication: progress.replication,
            phase: progress.phase,
            conversion: progress.conversion.map(ConversionStatus::from_wire),
            moves_left: progress.moves_left,
            waiting_for: progress.waiting_for,
            obstacle: progress.obstacle,
        }
    }
}

/// Also rejects an empty text, which a node would take for a request for the progress.
fn normalised(replication: &str) -> Result<String, Error> {
    match replication.parse::<Replication>() {
        Ok(parsed) => Ok(parsed.to_string()),
        Err(error) => Err(Error::Config(format!("invalid replication: {error}"))),
    }
}
