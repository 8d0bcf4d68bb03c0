//! Users and the security status as clients see them. Token hashes never leave the cluster.

use std::time::UNIX_EPOCH;

use kvorum_auth::{Access, CLUSTER_KEY_USER, Policy, RateLimits, Rights, TokenRecord, User};
use kvorum_wire::v1;

use crate::api::OpenClient;
use crate::api::admin::{AdminError, IssuedToken, SecurityChanged, SecurityStatus, WhoAmI};

/// The most clients that a status lists.
const MAX_CLIENTS: usize = 256;

pub(super) fn rights_from_wire(wire: Option<v1::Rights>) -> Result<Rights, AdminError> {
    let v1::Rights { read, write, manage, monitor, admin } = wire.unwrap_or_default();
    let mut rights = if admin { Rights::all() } else { Rights::default() };
    for (access, patterns) in
        [(Access::Read, read), (Access::Write, write), (Access::Manage, manage)]
    {
        for pattern in patterns {
            rights = rights.with_grant(access, pattern.parse()?);
        }
    }
    Ok(if monitor { rights.with_monitor() } else { rights })
}

pub(super) fn user(user: &User, now_ms: u64) -> v1::User {
    v1::User {
        name: user.name().to_string(),
        rights: Some(rights(user.rights())),
        limits: Some(limits(user.limits())),
        tokens: user.tokens().iter().map(|record| token(record, now_ms)).collect(),
    }
}

pub(super) fn identity(who: WhoAmI) -> v1::WhoAmIResponse {
    let user = who.user.as_deref();
    v1::WhoAmIResponse {
        user: user.map_or(CLUSTER_KEY_USER, |user| user.name()).to_owned(),
        token_id: who.token_id.map_or_default(|id| id.to_string()),
        rights: Some(rights(user.map_or(&Rights::all(), User::rights))),
        limits: Some(limits(user.map_or_default(User::limits))),
        encrypted: who.is_encrypted,
    }
}

pub(super) fn changed(
    changed: SecurityChanged,
    name: Option<&str>,
    now_ms: u64,
) -> v1::SecurityChangeResponse {
    let SecurityChanged { security, unconfirmed } = changed;
    let user = name.and_then(|name| security.user(name)).map(|it| user(it, now_ms));
    v1::SecurityChangeResponse { user, policy: Some(policy(security.policy())), unconfirmed }
}

pub(super) fn issued(issued: IssuedToken, name: &str, now_ms: u64) -> v1::CreateTokenResponse {
    v1::CreateTokenResponse {
        token: issued.token.expose().to_owned(),
        info: Some(token(&issued.record, now_ms)),
        user: issued.changed.security.user(name).map(|it| user(it, now_ms)),
        unconfirmed: issued.changed.unconfirmed,
    }
}

pub(super) fn status(node: String, status: &SecurityStatus) -> v1::SecurityStatusResponse {
    let SecurityStatus { security, clients, unix_ms, .. } = status;
    let client = |client: &OpenClient| v1::InsecureClient {
        address: client.address.to_string(),
        user: client.user.to_string(),
        anonymous: client.is_anonymous,
        unencrypted: !client.is_encrypted,
        idle_ms: unix_ms.saturating_sub(client.last_seen_ms),
    };
    let expires = status.certificate_expires.and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    v1::SecurityStatusResponse {
        node,
        policy: Some(policy(security.policy())),
        anonymous_rights: Some(rights(security.anonymous().rights())),
        users: security.users().filter(|user| !user.is_anonymous()).count() as u32,
        has_admin: security.has_admin_token(*unix_ms),
        has_cluster_key: status.has_cluster_key,
        peer_tls: status.offers_peer_tls,
        client_tls: status.certificate_expires.is_some(),
        certificate_expires_ms: expires.map_or(0, |since_epoch| since_epoch.as_millis() as u64),
        clients: clients.iter().take(MAX_CLIENTS).map(client).collect(),
        clients_omitted: clients.len().saturating_sub(MAX_CLIENTS) as u64,
        supported: true,
    }
}

fn rights(rights: &Rights) -> v1::Rights {
    let patterns = |access| {
        let grants = rights.grants().iter().filter(|grant| grant.access == access);
        grants.map(|grant| grant.keyspaces.to_string()).collect()
    };
    v1::Rights {
        read: patterns(Access::Read),
        write: patterns(Access::Write),
        manage: patterns(Access::Manage),
        monitor: rights.has_monitor(),
        admin: rights.is_admin(),
    }
}

fn limits(limits: RateLimits) -> v1::RateLimits {
    v1::RateLimits {
        requests_per_second: limits.requests_per_second().unwrap_or(0),
        bytes_per_second: limits.bytes_per_second().unwrap_or(0),
    }
}

fn token(record: &TokenRecord, now_ms: u64) -> v1::TokenInfo {
    v1::TokenInfo {
        id: record.id().to_string(),
        created_ms: record.created_ms(),
        expires_ms: record.expires_ms().unwrap_or(0),
        expired: !record.is_live(now_ms),
    }
}

fn policy(policy: &Policy) -> v1::SecurityPolicy {
    v1::SecurityPolicy {
        clients_need_tls: policy.clients_need_tls(),
        peers_need_tls: policy.peers_need_tls(),
        audited_keyspaces: policy.audited().iter().map(ToString::to_string).collect(),
        audited_writes: policy.audited_writes().iter().map(ToString::to_string).collect(),
    }
}
