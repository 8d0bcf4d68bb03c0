//! The shapes of users and of the security status. [`IssuedToken`](crate::IssuedToken) has none, so
//! that its secret is never serialised by accident.

use crate::convert::millis;
use crate::{
    Identity, InsecureClient, NodeSecurity, RateLimits, Rights, SecurityChange, SecurityPolicy,
    SecurityStatus, TokenInfo, User,
};

shape!(Rights, |it| {
    read: it.read,
    write: it.write,
    manage: it.manage,
    monitor: it.monitor,
    admin: it.admin,
});

shape!(RateLimits, |it| {
    requests_per_second: it.requests_per_second,
    bytes_per_second: it.bytes_per_second,
});

shape!(TokenInfo, |it| {
    id: it.id,
    created_at: it.created_ms,
    expires_at: it.expires_ms,
    expired: it.expired,
});

shape!(User, |it| { name: it.name, rights: it.rights, limits: it.limits, tokens: it.tokens });

shape!(Identity, |it| {
    user: it.user,
    token_id: it.token_id,
    rights: it.rights,
    limits: it.limits,
    encrypted: it.encrypted,
});

shape!(SecurityPolicy, |it| {
    clients_need_tls: it.clients_need_tls,
    peers_need_tls: it.peers_need_tls,
    audited_keyspaces: it.audited_keyspaces,
});

shape!(SecurityChange, |it| { user: it.user, policy: it.policy, unconfirmed: it.unconfirmed });

shape!(SecurityStatus, |it| {
    supported: it.supported,
    policy: it.policy,
    anonymous_rights: it.anonymous_rights,
    users: it.users,
    has_admin: it.has_admin,
    nodes: it.nodes,
    silent: it.unanswered.iter().map(|member| &member.name).collect::<Vec<_>>(),
});

shape!(NodeSecurity, |it| {
    name: it.name,
    has_cluster_key: it.has_cluster_key,
    peer_tls: it.peer_tls,
    client_tls: it.client_tls,
    certificate_expires_at: it.certificate_expires_ms,
    clients: it.clients,
    clients_omitted: it.clients_omitted,
});

shape!(InsecureClient, |it| {
    address: it.address,
    user: it.user,
    anonymous: it.anonymous,
    unencrypted: it.unencrypted,
    idle_ms: millis(it.idle),
});
