//! Holding and finishing an upgrade of the cluster.

use kvorum_wire::v1::cluster_client::ClusterClient;
use kvorum_wire::v1::{FinishUpgradeRequest, HoldUpgradeRequest, ShowClusterResponse};
use tonic::{Response, Status};

use crate::admin::change::change;
use crate::transport::channel::Channel;
use crate::{Client, ClusterState, Error};

impl Client {
    /// Keeps the peer protocol and data formats in use until [`Client::finish_upgrade`], so that
    /// nodes can be rolled back.
    ///
    /// # Errors
    /// [`Error::Invalid`] while the cluster is switching.
    pub async fn hold_upgrade(&self) -> Result<ClusterState, Error> {
        self.set_hold(true).await.map(ClusterState::from)
    }

    /// Ends the hold. The cluster switches afterwards, once all members are upgraded.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status).
    pub async fn finish_upgrade(&self) -> Result<ClusterState, Error> {
        self.set_hold(false).await.map(ClusterState::from)
    }

    async fn set_hold(&self, is_held: bool) -> Result<ShowClusterResponse, Error> {
        let timeout = self.core().config.timeout;
        let send = async move |node, _| call(node, is_held).await;
        change(&self.core().routes, timeout, ClusterClient::new, send).await
    }
}

async fn call(
    mut node: ClusterClient<Channel>,
    is_held: bool,
) -> Result<Response<ShowClusterResponse>, Status> {
    if is_held {
        node.hold_upgrade(HoldUpgradeRequest {}).await
    } else {
        node.finish_upgrade(FinishUpgradeRequest {}).await
    }
}
