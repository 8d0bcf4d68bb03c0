//! Each member's settings, metrics, events and view of the cluster.

use crate::{ClusterEvent, MemberState, Respondent};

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
    /// The name of a [`MemberState`], such as `up`.
    pub state: String,
    /// Milliseconds since the member's heartbeat last advanced; `None` if none was ever received.
    pub heartbeat_age_ms: Option<u64>,
}

impl SeenMember {
    /// The field `state` as an enum.
    #[must_use]
    pub fn member_state(&self) -> MemberState {
        self.state.as_str().into()
    }
}
