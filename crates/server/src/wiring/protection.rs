//! What protected mode means for a node's start. `api/identity.rs` applies it to clients, and
//! `peer/trust.rs` to peers.

use std::net::SocketAddr;

use kvorum_cluster::{Cluster, ClusterVersion, SAFE_DEFAULTS_PROTOCOL};
use kvorum_config::{Config, Protection, SecuritySettings, is_loopback};
use kvorum_frontend::PortSettings;

use crate::wiring::server::ServerError;

/// Whether every peer needs credentials, whatever the cluster state says.
pub(super) fn guards_peer_port(config: &Config, security: &SecuritySettings) -> bool {
    security.protection == Protection::Protected && !is_loopback(config.peer_listen)
}

/// Whether a cluster that this node bootstraps requires TLS and tokens from its first moment. That
/// needs a certificate to offer, and the cluster key as the first admin.
pub(super) fn founds_closed(config: &Config, security: &SecuritySettings) -> bool {
    security.protection == Protection::Protected
        && config.cluster_key_file.is_some()
        && security.tls.is_some()
}

/// Stops an upgrade at its first node, if protected mode would shut out machines that an earlier
/// release served. If the node started instead, their requests would fail over to the old nodes,
/// and the operator would learn of it only when the last one is upgraded.
pub(super) fn check_upgrade(
    settings: &Config,
    protocols: &[PortSettings],
    saved: Option<&Cluster>,
) -> Result<(), ServerError> {
    let config = settings;
    let Config { security, .. } = config;
    let Some(cluster) = saved else { return Ok(()) };
    // Several nodes bootstrap with the oldest protocol, and switch to the newest a moment later.
    let is_bootstrapping = cluster.layout.is_none()
        || cluster.version == ClusterVersion::FIRST
            && cluster.protocol == *config.peer_protocols.start();
    let is_upgrade = cluster.protocol < SAFE_DEFAULTS_PROTOCOL && !is_bootstrapping;
    if security.protection == Protection::Open || !is_upgrade {
        return Ok(());
    }

    let mut closed: Vec<(&str, SocketAddr)> = Vec::new();
    if cluster.catalog.security().anonymous().rights().is_admin() {
        closed.push(("listen", config.listen));
        closed.push(("http-listen", config.http_listen));
        for listen in protocols.iter().flat_map(|protocol| &protocol.listens) {
            closed.push((listen.flag, listen.address));
        }
    }
    if cluster.is_open_to_peers() {
        closed.push(("peer-listen", config.peer_listen));
    }
    closed.retain(|(_, address)| !is_loopback(*address));
    if closed.is_empty() {
        return Ok(());
    }
    let ports = closed.iter().map(|(flag, address)| format!("--{flag} {address}")).collect();
    Err(ServerError::UpgradeClosesPorts { data_dir: config.data_dir.clone(), ports })
}
