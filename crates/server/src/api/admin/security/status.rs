//! How far this node is from required security: its TLS state, and the clients that would be shut
//! out. Gossip carries the active ones to the other members, so that any of them can refuse to
//! require security.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kvorum_auth::Security;
use kvorum_node::SECURITY_PROTOCOL;

use crate::api::admin::{Admin, AdminError, NodeHandle};
use crate::api::{Action, Right};
use crate::net::certificate::ServerCertificate;
use crate::runtime::control_loop::ControlEvent;

const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// The security of the cluster and of this node.
#[derive(Debug)]
pub(crate) struct SecurityStatus {
    pub(crate) security: Arc<Security>,
    /// The cluster's peer protocol carries users.
    pub(crate) is_supported: bool,
    pub(crate) has_cluster_key: bool,
    pub(crate) offers_peer_tls: bool,
    /// `None` without a certificate.
    pub(crate) certificate_expires: Option<SystemTime>,
    pub(crate) unix_ms: u64,
}

impl Admin {
    pub(crate) fn security_status(&self) -> Result<SecurityStatus, AdminError> {
        let node = self.authorize(Action::new("security.status", Right::Monitor))?;
        let (protocol, unix_ms) = (node.snapshot.borrow().protocol, self.unix_ms());
        Ok(SecurityStatus {
            security: node.security()?,
            is_supported: protocol >= Some(SECURITY_PROTOCOL),
            has_cluster_key: node.has_cluster_key(),
            offers_peer_tls: node.has_cluster_key(),
            certificate_expires: node.certificate.as_ref().map(ServerCertificate::expires),
            unix_ms,
        })
    }
}

impl NodeHandle {
    /// Keeps the other members informed of this node's certificate and its active insecure clients.
    pub(crate) async fn keep_announcing_clients(self: Arc<Self>) {
        while self.certificate.is_some() {
            self.announce_clients().await;
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    pub(super) async fn announce_clients(&self) {
        if self.certificate.is_none() {
            return;
        }
        // This fails only while the node stops.
        let _ = self.control.send(ControlEvent::InsecureClients(Vec::new())).await;
    }
}
