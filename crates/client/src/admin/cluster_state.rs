//! Owns what the nodes of a cluster have agreed on, as operators see it, and going on when most of
//! those that decide are lost.

use kvorum_wire::v1;
use tokio::time::Instant;

use crate::admin::calls;
use crate::routing::route::Target;
use crate::{Client, Error};

/// What the nodes of a cluster have agreed on, as one of them knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterState {
    /// The cluster's id; empty while the node belongs to none.
    pub cluster: String,
    /// Rises with every change; 0 before anything is agreed on.
    pub version: u64,
    /// How often the cluster was recovered.
    pub recoveries: u32,
    /// The version of the peer protocol in use.
    pub protocol: u32,
    /// The members, by name.
    pub members: Vec<ClusterMember>,
    /// Why nothing can be decided now; none if it can.
    pub undecidable: Option<String>,
    /// The name of the node that told.
    pub answered_by: String,
}

/// One member in an [`ClusterState`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterMember {
    /// Its name.
    pub name: String,
    /// Its id.
    pub id: String,
    /// As in [`Member::state`](crate::Member::state).
    pub state: String,
    /// Whether it votes on changes.
    pub is_voter: bool,
    /// The version that it knows; none when that was not heard yet.
    pub version: Option<u64>,
    /// The newest peer protocol that it speaks; none when that was not heard yet.
    pub protocol: Option<u32>,
}

impl Client {
    /// What the nodes have agreed on, as one of the endpoints knows it.
    ///
    /// # Errors
    /// As [`Client::status`].
    pub async fn cluster_state(&self) -> Result<ClusterState, Error> {
        let core = self.core();
        calls::cluster_state(&core.routes, core.config.timeout).await.map(ClusterState::from)
    }

    /// Has the first endpoint go on alone when most of the voters are lost for good; the other
    /// members follow it. Without `force` it only says what that would cost.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the voters can decide, or without `force`.
    pub async fn recover_cluster(&self, force: bool) -> Result<ClusterState, Error> {
        let core = self.core();
        let deadline = Instant::now() + core.config.timeout;
        let node = core.routes.tour(Target::Anything).next().expect("a client has an endpoint");
        calls::recover(&node, force, deadline).await.map(ClusterState::from)
    }
}

impl From<v1::ShowClusterResponse> for ClusterState {
    fn from(told: v1::ShowClusterResponse) -> Self {
        let member = |member: v1::ClusterMember| ClusterMember {
            name: member.name,
            id: member.id,
            state: member.state,
            is_voter: member.voter,
            version: Some(member.version).filter(|version| *version > 0),
            protocol: Some(member.protocol).filter(|protocol| *protocol > 0),
        };
        Self {
            cluster: told.cluster,
            version: told.version,
            recoveries: told.recoveries,
            protocol: told.protocol,
            members: told.members.into_iter().map(member).collect(),
            undecidable: Some(told.undecidable).filter(|why| !why.is_empty()),
            answered_by: told.answered_by,
        }
    }
}
