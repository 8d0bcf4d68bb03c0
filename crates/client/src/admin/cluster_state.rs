//! The cluster metadata as operators see it, and recovery from loss of the metadata quorum.

mod upgrade;

use kvorum_wire::v1;
use tokio::time::Instant;

use crate::admin::calls;
use crate::routing::route::Target;
use crate::{Client, Error};

/// The cluster metadata, as known to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct ClusterState {
    /// The cluster's id; empty if the node has not joined a cluster.
    pub cluster: String,
    /// The metadata version. Increases with every change; 0 before bootstrap.
    pub version: u64,
    /// The number of times the cluster was recovered with [`Client::recover_cluster`].
    pub recoveries: u32,
    /// The version of the peer protocol in use.
    pub protocol: u32,
    /// The members, sorted by name.
    pub members: Vec<ClusterMember>,
    /// The reason why metadata changes are currently impossible; `None` if they are possible.
    pub undecidable: Option<String>,
    /// The name of the node that responded.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub answered_by: String,
}

/// One member in a [`ClusterState`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct ClusterMember {
    /// The member's name.
    pub name: String,
    /// The member's id.
    pub id: String,
    /// As in [`Member::state`](crate::Member::state).
    pub state: String,
    /// Whether the member votes on metadata changes.
    #[cfg_attr(feature = "serde", serde(rename = "voter"))]
    pub is_voter: bool,
    /// The member's metadata version; `None` if not known yet.
    pub version: Option<u64>,
    /// The newest peer protocol version that the member supports; `None` if not known yet.
    pub protocol: Option<u32>,
}

impl Client {
    /// Returns the cluster metadata, as known to one of the endpoints.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status).
    pub async fn cluster_state(&self) -> Result<ClusterState, Error> {
        let core = self.core();
        calls::cluster_state(&core.routes, core.config.timeout).await.map(ClusterState::from)
    }

    /// Recovers from the permanent loss of a majority of the voters. The first endpoint continues
    /// from its own metadata, and the other members follow it. Without `force`, only reports the
    /// consequences.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the voters still have a quorum, or if `force` is false.
    pub async fn recover_cluster(&self, force: bool) -> Result<ClusterState, Error> {
        let core = self.core();
        let deadline = Instant::now() + core.config.timeout;
        let node = core
            .routes
            .candidates(Target::Anything)
            .next()
            .expect("a client has at least one endpoint");
        calls::recover(&node, force, deadline).await.map(ClusterState::from)
    }
}

impl From<v1::ShowClusterResponse> for ClusterState {
    fn from(response: v1::ShowClusterResponse) -> Self {
        let member = |member: v1::ClusterMember| ClusterMember {
            name: member.name,
            id: member.id,
            state: member.state,
            is_voter: member.voter,
            version: Some(member.version).filter(|version| *version > 0),
            protocol: Some(member.protocol).filter(|protocol| *protocol > 0),
        };
        Self {
            cluster: response.cluster,
            version: response.version,
            recoveries: response.recoveries,
            protocol: response.protocol,
            members: response.members.into_iter().map(member).collect(),
            undecidable: Some(response.undecidable).filter(|why| !why.is_empty()),
            answered_by: response.answered_by,
        }
    }
}
