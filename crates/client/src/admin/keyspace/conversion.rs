//! Starting, watching and aborting a change of a keyspace's placement. The nodes carry it out.

use core::convert::identity;
use core::time::Duration;

use kvorum_wire::v1;
use kvorum_wire::v1::admin_client::AdminClient;
use kvorum_wire::v1::keyspaces_client::KeyspacesClient;
use tokio::time::{Instant, sleep};
use tonic::Status;

use crate::admin::{calls, change};
use crate::transport::channel::Channel;
use crate::{Admin, Error, Keyspace};

pub(super) const POLL_PERIOD: Duration = Duration::from_millis(200);
/// How long a wait continues without an answer: enough for a node to restart.
pub(super) const MAX_OUTAGE: Duration = Duration::from_secs(60);

/// The result of planning, starting or aborting a conversion.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Conversion {
    /// The keyspace, with its current placement.
    pub keyspace: Keyspace,
    /// `None` unless the keyspace is being converted.
    pub status: Option<ConversionStatus>,
    /// The estimated size of one copy of the keyspace.
    pub bytes: u64,
    /// An estimate of how long a conversion rejects writes.
    pub duration: Duration,
    catalog_version: u64,
    failure: Option<String>,
}

/// The progress of a conversion.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct ConversionStatus {
    /// The keyspace's name.
    pub keyspace: String,
    /// The name of the new placement.
    pub placement: String,
    /// `draining`, `copying`, `sealing` (in a `strong` keyspace) or `switching`.
    pub phase: String,
    /// The number of keys copied.
    pub keys: u64,
    /// The number of bytes copied.
    pub bytes: u64,
    /// The names of the members that have not finished this phase.
    pub waiting_for: Vec<String>,
    /// What keeps it from going on, with the remedy.
    pub obstacle: Option<String>,
}

impl Admin<'_> {
    /// Starts to change a keyspace's placement to `key`, `tag` or `single`. Its writes are rejected
    /// until the nodes have finished; see [`Admin::wait_for_conversion`]. A strong keyspace with
    /// `single` can also change to `range`, at once. The call is idempotent.
    ///
    /// # Errors
    /// As [`Admin::alter_keyspace`].
    pub async fn convert_keyspace(self, name: &str, placement: &str) -> Result<Conversion, Error> {
        self.submit_conversion(request(name, placement)).await
    }

    /// Checks a conversion and estimates its cost, without starting it.
    ///
    /// # Errors
    /// As [`Admin::convert_keyspace`].
    pub async fn plan_conversion(self, name: &str, placement: &str) -> Result<Conversion, Error> {
        let answer = self.read_conversion(dry_run(name, placement), 0).await;
        answer.map(|(_, conversion)| conversion)
    }

    /// Ends a keyspace's conversion, if it has one, and keeps the old placement.
    ///
    /// # Errors
    /// As [`Admin::convert_keyspace`]; [`Error::Invalid`] in phase `switching`.
    pub async fn abort_conversion(self, name: &str) -> Result<Conversion, Error> {
        let abort = v1::ConvertKeyspaceRequest { abort: true, ..request(name, "") };
        self.submit_conversion(abort).await
    }

    /// Waits for the end of a conversion that [`Admin::convert_keyspace`] returned, and reports its
    /// progress several times a second. Cancelling the wait does not affect the conversion.
    ///
    /// # Errors
    /// [`Error::Precondition`] if it failed or was aborted, and [`Error::NotFound`] if the keyspace
    /// was dropped. As [`Admin::status`] after a minute without an answer from any node.
    pub async fn wait_for_conversion(
        self,
        started: &Conversion,
        mut progress: impl FnMut(&ConversionStatus),
    ) -> Result<Keyspace, Error> {
        let Some(wanted) = &started.status else { return Ok(started.keyspace.clone()) };
        progress(wanted);
        let mut min_version = started.catalog_version;
        let mut answered = Instant::now();
        let endpoint = loop {
            sleep(POLL_PERIOD).await;
            let poll = dry_run(&wanted.keyspace, &wanted.placement);
            match self.read_conversion(poll, min_version).await {
                Ok((endpoint, now)) => match &now.status {
                    Some(status) if status.placement == wanted.placement => {
                        progress(status);
                        min_version = now.catalog_version;
                        answered = Instant::now();
                    }
                    _ if now.keyspace.placement.name() == wanted.placement => {
                        self.client.core().routes.request_refresh();
                        return Ok(now.keyspace);
                    }
                    _ => match now.failure {
                        Some(message) => {
                            return Err(Error::Precondition {
                                endpoint,
                                message,
                                needs_context: false,
                            });
                        }
                        None => break endpoint,
                    },
                },
                // A conversion that is in progress or complete is never refused.
                Err(Error::Invalid { endpoint, .. }) => break endpoint,
                Err(error @ Error::NotFound { .. }) => return Err(error),
                Err(error) if error.is_denied() || answered.elapsed() > MAX_OUTAGE => {
                    return Err(error);
                }
                Err(_) => {}
            }
        };
        let message = format!("the conversion of `{}` was aborted", wanted.keyspace);
        Err(Error::Precondition { endpoint, message, needs_context: false })
    }

    async fn submit_conversion(
        self,
        request: v1::ConvertKeyspaceRequest,
    ) -> Result<Conversion, Error> {
        let call = async move |mut node: KeyspacesClient<Channel>, timeout_ms| {
            let request = v1::ConvertKeyspaceRequest { timeout_ms, ..request.clone() };
            node.convert_keyspace(request).await
        };
        let core = self.client.core();
        let answer = change::change(&core.routes, core.config.timeout, KeyspacesClient::new, call);
        answer.await.map(Conversion::from_wire)
    }

    /// Asks a node whose catalog has at least `min_version`, and also returns its address.
    async fn read_conversion(
        self,
        dry_run: v1::ConvertKeyspaceRequest,
        min_version: u64,
    ) -> Result<(String, Conversion), Error> {
        let call = async move |channel: Channel| {
            // A refusal has no version, so the response's own is not enough.
            require_catalog(channel.clone(), min_version).await?;
            KeyspacesClient::new(channel).convert_keyspace(dry_run.clone()).await
        };
        let core = self.client.core();
        let answer = calls::ask_on(&core.routes, core.config.timeout, identity, call).await;
        answer.map(|(endpoint, response)| (endpoint, Conversion::from_wire(response)))
    }
}

impl Conversion {
    fn from_wire(response: v1::ConvertKeyspaceResponse) -> Self {
        Self {
            keyspace: response.keyspace.unwrap_or_default().into(),
            status: response.conversion.map(ConversionStatus::from_wire),
            bytes: response.bytes,
            duration: Duration::from_millis(response.duration_ms),
            catalog_version: response.version,
            failure: response.failure,
        }
    }
}

impl ConversionStatus {
    pub(crate) fn from_wire(status: v1::ConversionStatus) -> Self {
        Self {
            keyspace: status.keyspace,
            placement: status.placement,
            phase: status.phase,
            keys: status.keys,
            bytes: status.bytes,
            waiting_for: status.waiting_for,
            obstacle: status.obstacle,
        }
    }
}

/// Returns the version of a node's catalog. Fails as unavailable if that is below `min_version`, so
/// that another node is asked.
pub(super) async fn require_catalog(channel: Channel, min_version: u64) -> Result<u64, Status> {
    let list = AdminClient::new(channel).list_keyspaces(v1::ListKeyspacesRequest {}).await?;
    let version = list.get_ref().version;
    if version < min_version {
        return Err(Status::unavailable("the node's list of keyspaces is out of date"));
    }
    Ok(version)
}

fn request(name: &str, placement: &str) -> v1::ConvertKeyspaceRequest {
    v1::ConvertKeyspaceRequest {
        name: name.into(),
        placement: placement.into(),
        ..Default::default()
    }
}

fn dry_run(name: &str, placement: &str) -> v1::ConvertKeyspaceRequest {
    v1::ConvertKeyspaceRequest { dry_run: true, ..request(name, placement) }
}
