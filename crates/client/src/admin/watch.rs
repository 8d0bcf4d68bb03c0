//! Watching a cluster: the status, then each membership change as one node sees it.

use kvorum_wire::v1;
use tonic::Streaming;
use v1::watch_status_response::Update;

use crate::admin::calls;
use crate::{Client, Error, Status};

/// A stream of membership changes from one node. If that node becomes unavailable, start a new
/// watch.
#[derive(Debug)]
pub struct StatusWatch {
    endpoint: String,
    stream: Streaming<v1::WatchStatusResponse>,
}

/// An item of a [`StatusWatch`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Watched {
    /// A full status: sent first, and again whenever changes were missed.
    Present {
        /// The cluster as the node sees it now.
        status: Status,
        /// The number of changes missed because they were not read in time.
        missed: u64,
    },
    /// A membership change.
    Event(MemberEvent),
}

/// A membership change, as observed by one node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct MemberEvent {
    /// The time by the observer's wall clock, in milliseconds since the Unix epoch.
    #[cfg_attr(feature = "serde", serde(rename = "at"))]
    pub at_ms: u64,
    /// `joined`, `changed` (from one state to another), `restarted` or `forgotten`.
    #[cfg_attr(feature = "serde", serde(rename = "event"))]
    pub kind: String,
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: String,
    /// The member's previous state, if known.
    pub from: Option<String>,
    /// The member's new state, if the event has one.
    pub to: Option<String>,
    /// The name of the observing node.
    pub seen_by: String,
}

impl Client {
    /// Watches the members of the cluster, as one of the endpoints sees them.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status). Every endpoint is tried once.
    pub async fn watch_status(&self) -> Result<StatusWatch, Error> {
        let core = self.core();
        let (endpoint, stream) = calls::watch_status(&core.routes, core.config.timeout).await?;
        Ok(StatusWatch { endpoint, stream })
    }
}

impl StatusWatch {
    /// The address of the watched node.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Waits for the next item.
    ///
    /// # Errors
    /// If the node has become unavailable or is shutting down. This ends the watch.
    pub async fn next(&mut self) -> Result<Watched, Error> {
        loop {
            let response = self
                .stream
                .message()
                .await
                .map_err(|status| calls::lost(&self.endpoint, status))?;
            let Some(v1::WatchStatusResponse { update, missed }) = response else {
                return Err(calls::lost(
                    &self.endpoint,
                    tonic::Status::unavailable("the node is shutting down"),
                ));
            };
            match update {
                Some(Update::Present(status)) => {
                    return Ok(Watched::Present { status: status.into(), missed });
                }
                Some(Update::Event(event)) => return Ok(Watched::Event(event.into())),
                // Skip updates that only later versions know.
                None => {}
            }
        }
    }
}

impl From<v1::MemberEvent> for MemberEvent {
    fn from(event: v1::MemberEvent) -> MemberEvent {
        let v1::MemberEvent { at_ms, name, id, kind, from, to, seen_by, from_state: _ } = event;
        let state = |state: String| (!state.is_empty()).then_some(state);
        MemberEvent { at_ms, name, id, kind, from: state(from), to: state(to), seen_by }
    }
}
