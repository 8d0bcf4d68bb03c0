//! Each member's settings, metrics, events and view of the cluster.

use kvorum_wire::v1;

use super::{ClusterEvent, Respondent, Service, convert_all};
use crate::{Client, Error};

/// The diagnostics of a cluster's members. They contain no keys, values or secrets.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Diagnostics {
    /// The name of the node that responded.
    pub answered_by: String,
    /// The members, sorted by name.
    pub members: Vec<MemberDiagnostics>,
}

/// One member in [`Diagnostics`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberDiagnostics {
    /// The member, and whether it answered.
    pub member: Respondent,
    /// `None` unless it answered.
    pub diagnostics: Option<NodeDiagnostics>,
}

/// The diagnostics of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeDiagnostics {
    /// The effective settings, as TOML.
    pub settings: String,
    /// The text of `/metrics`.
    pub metrics: String,
    /// The events that the node has seen, the oldest first.
    pub events: Vec<ClusterEvent>,
    /// The members as the node sees them.
    pub members: Vec<SeenMember>,
    /// The version of the node's layout.
    pub epoch: u64,
    /// The warnings of the node's status.
    pub warnings: Vec<String>,
}

/// A member as one node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SeenMember {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: String,
    /// The member's address for other nodes.
    pub peer: String,
    /// As in [`Member::state`](crate::Member::state).
    pub state: String,
    /// Milliseconds since the member's heartbeat last advanced; `None` if none was ever received.
    pub heartbeat_age_ms: Option<u64>,
}

impl Client {
    /// Returns the diagnostics of all members. In a large cluster some are
    /// [omitted](Respondent::is_omitted); fetch those with [`Client::diagnostics_of`]. Needs the
    /// right `admin`.
    ///
    /// # Errors
    /// As [`Client::stats`].
    pub async fn diagnostics(&self) -> Result<Diagnostics, Error> {
        self.diagnostics_of("").await
    }

    /// Returns the diagnostics of the member with this name, or of all if `node` is empty.
    ///
    /// # Errors
    /// As [`Client::stats`]; [`Error::NotFound`] if there is no such member.
    pub async fn diagnostics_of(&self, node: &str) -> Result<Diagnostics, Error> {
        let request = v1::DiagnosticsRequest { node: node.into() };
        let call = async |mut service: Service| service.diagnostics(request.clone()).await;
        let response = self.monitor(call).await?;
        let member = |member: v1::MemberDiagnostics| MemberDiagnostics {
            member: member.member.unwrap_or_default().into(),
            diagnostics: member.diagnostics.map(Into::into),
        };
        let members = response.members.into_iter().map(member).collect();
        Ok(Diagnostics { answered_by: response.answered_by, members })
    }
}

impl From<v1::NodeDiagnostics> for NodeDiagnostics {
    fn from(node: v1::NodeDiagnostics) -> Self {
        let seen = |member: v1::SeenMember| SeenMember {
            name: member.name,
            id: member.id,
            peer: member.peer,
            state: member.state,
            heartbeat_age_ms: member.heartbeat_age_ms,
        };
        Self {
            settings: node.settings,
            metrics: node.metrics,
            events: convert_all(node.events),
            members: node.members.into_iter().map(seen).collect(),
            epoch: node.epoch,
            warnings: node.warnings,
        }
    }
}
