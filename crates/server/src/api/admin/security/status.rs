//! How far this node is from required security: its TLS state, and the clients that would be shut
//! out. Gossip carries the active ones to the other members, so that any of them can refuse to
//! require security.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kvorum_auth::Security;
use kvorum_control::ControlInput;
use kvorum_frontend::Right;

use crate::api::admin::{Admin, AdminError, NodeHandle};
use crate::api::{Action, OpenClient};
use crate::net::certificate::ServerCertificate;
use crate::runtime::control_loop::Snapshot;

/// How long after its last request a client counts as active. An operator who has moved the last
/// client waits this long, or forces the change.
const ACTIVE_MS: u64 = 30_000;
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);

/// The security of the cluster and of this node.
#[derive(Debug)]
pub(crate) struct SecurityStatus {
    pub(crate) security: Arc<Security>,
    pub(crate) has_cluster_key: bool,
    pub(crate) offers_peer_tls: bool,
    /// `None` without a certificate.
    pub(crate) certificate_expires: Option<SystemTime>,
    /// The recent anonymous or unencrypted clients, most recent first.
    pub(crate) clients: Vec<OpenClient>,
    pub(crate) unix_ms: u64,
}

impl Admin {
    pub(crate) fn security_status(&self) -> Result<SecurityStatus, AdminError> {
        let node = self.authorize(Action::new("security.status", Right::Monitor))?;
        let unix_ms = self.unix_ms();
        Ok(SecurityStatus {
            security: node.security()?,
            has_cluster_key: node.has_cluster_key(),
            offers_peer_tls: node.gate.peer_credentials.offers_tls(),
            certificate_expires: node.certificate.as_ref().map(ServerCertificate::expires),
            clients: node.gate.observer.open_clients(unix_ms),
            unix_ms,
        })
    }
}

impl NodeHandle {
    /// Keeps the other members informed of this node's certificate and its active insecure clients.
    pub(crate) async fn keep_announcing_clients(self: Arc<Self>) {
        if self.certificate.is_none() {
            return self.warn_once_tls_is_required().await;
        }
        loop {
            self.announce_clients().await;
            tokio::time::sleep(ANNOUNCE_INTERVAL).await;
        }
    }

    /// A node can join or restart without a certificate after TLS was required. No client can then
    /// ask for its status, so the log has to tell.
    async fn warn_once_tls_is_required(&self) {
        let is_required = |it: &Snapshot| it.view.catalog.security().policy().clients_need_tls();
        if self.snapshot.clone().wait_for(is_required).await.is_ok() {
            tracing::warn!(
                "the cluster requires TLS of clients and this node has no certificate, so it \
                 serves none; restart it with --tls-dir, or with --tls-cert and --tls-key"
            );
        }
    }

    pub(super) async fn announce_clients(&self) {
        if self.certificate.is_none() {
            return;
        }
        let now_ms = self.clock.now().unix_ms;
        let addresses = active(&self.gate.observer.open_clients(now_ms), now_ms);
        // This fails only while the node stops.
        let _ = self.control.send(ControlInput::InsecureClients(addresses).into()).await;
    }
}

/// The addresses of the active clients. They are sorted, so that gossip has nothing new to spread
/// while the same clients stay active.
fn active(clients: &[OpenClient], now_ms: u64) -> Vec<IpAddr> {
    let active = clients.iter().filter(|it| now_ms.saturating_sub(it.last_seen_ms) < ACTIVE_MS);
    let mut addresses: Vec<IpAddr> = active.map(|client| client.address).collect();
    addresses.sort_unstable();
    addresses.dedup();
    addresses
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_active_once_and_only_for_a_while_after_its_last_request() {
        let host = |number: u8| IpAddr::from([192, 0, 2, number]);
        let client = |(number, last_seen_ms)| OpenClient {
            address: host(number),
            user: "shop".into(),
            is_anonymous: false,
            is_encrypted: false,
            last_seen_ms,
        };
        let clients = [(3, ACTIVE_MS + 5), (1, 900), (3, 1), (2, 0)].map(client);
        assert_eq!(active(&clients, ACTIVE_MS), [host(1), host(3)]);
    }
}
