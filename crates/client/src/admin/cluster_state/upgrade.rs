//! Holding and finishing an upgrade of the cluster.

use std::sync::Arc;

use kvorum_wire::internal::v1::cluster_client::ClusterClient;
use kvorum_wire::internal::v1::{FinishUpgradeRequest, HoldUpgradeRequest, ShowClusterResponse};
use tokio::time::{Instant, timeout_at};
use tonic::{Response, Status};

use crate::admin::calls;
use crate::admin::change::change;
use crate::compat::error_text::is_unknown_call;
use crate::routing::node::Node;
use crate::transport::channel::Channel;
use crate::{Client, ClusterState, Error};

impl Client {
    /// Keeps the peer protocol and data formats in use until [`Client::finish_upgrade`], so that
    /// nodes can be rolled back. An endpoint that is too old for this only names the other members.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if no member is upgraded yet, and [`Error::Invalid`] while the
    /// cluster is switching.
    pub async fn hold_upgrade(&self) -> Result<ClusterState, Error> {
        self.set_hold(true).await.map(ClusterState::from)
    }

    /// Ends the hold. The cluster switches afterwards, once all members are upgraded.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if no member is upgraded yet.
    pub async fn finish_upgrade(&self) -> Result<ClusterState, Error> {
        self.set_hold(false).await.map(ClusterState::from)
    }

    async fn set_hold(&self, is_held: bool) -> Result<ShowClusterResponse, Error> {
        let timeout = self.core().config.timeout;
        let send = async move |node, _| call(node, is_held).await;
        let endpoint = match change(&self.core().routes, timeout, ClusterClient::new, send).await {
            Err(Error::Protocol { endpoint, message }) if is_unknown_call(&message) => endpoint,
            result => return result,
        };
        let members = self.present().await?;
        let deadline = Instant::now() + timeout;
        let ask = |_, node: Arc<Node>, _| async move {
            let client = ClusterClient::new(calls::channel(&node, deadline).await?);
            calls::convert_result(&node, timeout, timeout_at(deadline, call(client, is_held)).await)
        };
        let (mut answers, unanswered) = self.ask_each(members, ask).await?;
        answers.pop().ok_or_else(|| {
            let mut errors = unanswered.into_iter().map(|member| member.error);
            let message = "no node supports this yet; upgrade one node first".to_owned();
            let other = errors.find(|error| !matches!(error, Error::Protocol { .. }));
            other.unwrap_or(Error::Unsupported { endpoint, message })
        })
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
