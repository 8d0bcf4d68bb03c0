//! Calls of the `Monitor` service. The node that is asked queries all members, so these calls need
//! neither a quorum nor a route from the client to every member.

pub(crate) mod big_keys;
pub(crate) mod clients;
mod convert;
pub(crate) mod diagnostics;
pub(crate) mod disk;
pub(crate) mod hot_keys;
pub(crate) mod stats;

use kvorum_wire::v1;
use kvorum_wire::v1::monitor_client::MonitorClient;
use tonic::{Response, Status};

use crate::admin::calls::{self, MAX_RESPONSE_BYTES};
use crate::transport::channel::Channel;
use crate::{Client, Error};

type Service = MonitorClient<Channel>;

/// A member that the responding node has asked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Respondent {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: String,
    /// The member's data centre.
    pub dc: String,
    /// The member's rack.
    pub rack: String,
    /// As in [`Member::state`](crate::Member::state).
    pub state: String,
    /// `answered`, `no_answer`, `older_version`, or `omitted` if the response would have been too
    /// large. Later versions may add values.
    pub answer: String,
    /// Why the member's data is missing; `None` if it answered.
    pub error: Option<String>,
    /// The member's software version; `None` if it has never answered the responding node.
    pub version: Option<String>,
    /// The address of the member's HTTP port, as of its last answer.
    pub http: Option<String>,
}

/// A change in the cluster, as one node observed it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct ClusterEvent {
    /// The observer's time, in milliseconds since the Unix epoch.
    #[cfg_attr(feature = "serde", serde(rename = "at"))]
    pub at_ms: u64,
    /// A stable name, such as `down` or `rebalance_started`. Later versions may add names.
    pub kind: String,
    /// The name of the member or keyspace concerned, if any.
    pub subject: Option<String>,
    /// A human-readable description.
    pub message: String,
}

impl Respondent {
    /// Whether the result includes this member's data.
    #[must_use]
    pub fn has_answered(&self) -> bool {
        self.answer == "answered"
    }

    /// Whether the member runs a version without statistics.
    #[must_use]
    pub fn is_older_version(&self) -> bool {
        self.answer == "older_version"
    }

    /// Whether the member's data was left out to keep the response small.
    #[must_use]
    pub fn is_omitted(&self) -> bool {
        self.answer == "omitted"
    }
}

impl Client {
    /// Tries the nodes in turn.
    async fn monitor<T>(
        &self,
        call: impl AsyncFn(Service) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let core = self.core();
        let open = |channel| Service::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES);
        let (_, response) = calls::ask_on(&core.routes, core.config.timeout, open, call).await?;
        Ok(response)
    }
}

impl From<v1::Respondent> for Respondent {
    fn from(member: v1::Respondent) -> Self {
        Self {
            name: member.name,
            id: member.id,
            dc: member.dc,
            rack: member.rack,
            state: member.state,
            answer: member.answer,
            error: non_empty(member.error),
            version: non_empty(member.version),
            http: non_empty(member.http),
        }
    }
}

impl From<v1::ClusterEvent> for ClusterEvent {
    fn from(event: v1::ClusterEvent) -> Self {
        let v1::ClusterEvent { at_ms, kind, subject, message } = event;
        Self { at_ms, kind, subject: non_empty(subject), message }
    }
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}

fn convert_all<T, U: From<T>>(items: Vec<T>) -> Vec<U> {
    items.into_iter().map(U::from).collect()
}
