//! How far a cluster is secured. Only a member knows its certificate and its clients, so every
//! member is queried.

use core::time::Duration;

use kvorum_wire::v1;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::{Service, nonzero, service};
use crate::admin::calls;
use crate::admin::members::route::MemberRoute;
#[cfg(feature = "serde")]
use crate::json::field;
use crate::{Client, Error, Rights, Unanswered};

/// What the cluster requires of connections, and what it audits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SecurityPolicy {
    /// Whether nodes refuse clients without TLS.
    pub clients_need_tls: bool,
    /// Whether nodes refuse other nodes without TLS.
    pub peers_need_tls: bool,
    /// The keyspaces whose reads and writes are audited: names, or prefixes followed by `*`.
    pub audited_keyspaces: Vec<String>,
    /// Those whose writes are audited with their commands and keys.
    pub audited_writes: Vec<String>,
}

/// The security of a cluster and of its members.
#[derive(Debug, Clone)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SecurityStatus {
    /// Whether the cluster's peer protocol supports users.
    pub supported: bool,
    /// The policy, as the first responding node knows it.
    pub policy: SecurityPolicy,
    /// What clients without a token may do.
    pub anonymous_rights: Rights,
    /// The number of users other than `anonymous`.
    pub users: u32,
    /// Whether an admin has a token that has not expired.
    pub has_admin: bool,
    /// The members that responded, by name.
    pub nodes: Vec<NodeSecurity>,
    /// The members that did not, by name.
    #[cfg_attr(feature = "serde", serde(rename = "silent", serialize_with = "field::names"))]
    pub unanswered: Vec<Unanswered>,
}

/// The security of one member.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct NodeSecurity {
    /// The member's name.
    pub name: String,
    /// Whether it has a cluster key.
    pub has_cluster_key: bool,
    /// Whether it offers TLS to other nodes.
    pub peer_tls: bool,
    /// Whether it offers TLS to clients.
    pub client_tls: bool,
    /// When its certificate for clients expires, in milliseconds since the Unix epoch.
    #[cfg_attr(feature = "serde", serde(rename = "certificate_expires_at"))]
    pub certificate_expires_ms: Option<u64>,
    /// Its recent clients that [`Client::require_security`] would shut out, most recent first.
    pub clients: Vec<InsecureClient>,
    /// The number of further such clients.
    pub clients_omitted: u64,
}

/// A client that sent no token, did not use TLS, or both.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct InsecureClient {
    /// Its IP address.
    pub address: String,
    /// Its user.
    pub user: String,
    /// Whether it sent no credentials.
    pub anonymous: bool,
    /// Whether it did not use TLS.
    pub unencrypted: bool,
    /// The time since its last request.
    #[cfg_attr(feature = "serde", serde(rename = "idle_ms", serialize_with = "field::millis"))]
    pub idle: Duration,
}

impl Client {
    /// Returns the security status. Asks one endpoint, and then all other members concurrently.
    /// Needs the right `monitor`. These calls do not count as activity of an insecure client.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status). An unresponsive member is not an error, and is
    /// listed in [`SecurityStatus::unanswered`].
    pub async fn security_status(&self) -> Result<SecurityStatus, Error> {
        let core = self.core();
        let call = async |mut node: Service| node.status(v1::SecurityStatusRequest {}).await;
        let first = self.read_security(call).await?;
        let members = calls::topology(&core.routes, core.config.timeout).await?.nodes;
        let deadline = Instant::now() + core.config.timeout;
        let mut asked = JoinSet::new();
        for member in members.into_iter().filter(|member| member.name != first.node) {
            let route = MemberRoute::new(self, &member.name, &member.client);
            asked.spawn(async move {
                let state = if member.up { "up" } else { "down" }.to_owned();
                let answer = ask(route, deadline).await;
                answer.map_err(|error| Unanswered { name: member.name, state, error })
            });
        }
        let mut status = SecurityStatus {
            supported: first.supported,
            policy: SecurityPolicy::from_wire(first.policy.clone()),
            anonymous_rights: Rights::from_wire(first.anonymous_rights.clone()),
            users: first.users,
            has_admin: first.has_admin,
            nodes: vec![NodeSecurity::from_wire(first)],
            unanswered: Vec::new(),
        };
        for answer in asked.join_all().await {
            match answer {
                Ok(node) => status.nodes.push(node),
                Err(member) => status.unanswered.push(member),
            }
        }
        status.nodes.sort_by(|a, b| alphanumeric_sort::compare_str(&a.name, &b.name));
        status.unanswered.sort_by(|a, b| alphanumeric_sort::compare_str(&a.name, &b.name));
        Ok(status)
    }
}

/// Fetches the status of one member.
async fn ask(member: MemberRoute, deadline: Instant) -> Result<NodeSecurity, Error> {
    let now = Instant::now();
    let (node, channel) = member.connect(deadline).await?;
    let mut client = service(channel);
    let answer = timeout_at(deadline, client.status(v1::SecurityStatusRequest {})).await;
    let status = calls::convert_result(&node, deadline.saturating_duration_since(now), answer)?;
    calls::expect_name(&node, &member.name, &status.node)?;
    Ok(NodeSecurity::from_wire(status))
}

impl SecurityPolicy {
    pub(super) fn from_wire(policy: Option<v1::SecurityPolicy>) -> SecurityPolicy {
        let v1::SecurityPolicy {
            clients_need_tls,
            peers_need_tls,
            audited_keyspaces,
            audited_writes,
        } = policy.unwrap_or_default();
        SecurityPolicy { clients_need_tls, peers_need_tls, audited_keyspaces, audited_writes }
    }
}

impl NodeSecurity {
    fn from_wire(status: v1::SecurityStatusResponse) -> NodeSecurity {
        let client = |client: v1::InsecureClient| InsecureClient {
            address: client.address,
            user: client.user,
            anonymous: client.anonymous,
            unencrypted: client.unencrypted,
            idle: Duration::from_millis(client.idle_ms),
        };
        NodeSecurity {
            name: status.node,
            has_cluster_key: status.has_cluster_key,
            peer_tls: status.peer_tls,
            client_tls: status.client_tls,
            certificate_expires_ms: nonzero(status.certificate_expires_ms),
            clients: status.clients.into_iter().map(client).collect(),
            clients_omitted: status.clients_omitted,
        }
    }
}
