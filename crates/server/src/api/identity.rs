//! Decides who a client is, from its credentials and this node's view of the cluster.
//!
//! A token takes precedence over a certificate, and only a client with neither is `anonymous`:
//! credentials that are not valid are refused, whatever `anonymous` may do. But a cluster without
//! users ignores what is not a Kvorum token at all, such as the header that a proxy or Prometheus
//! adds to every request.
//!
//! In protected mode, `anonymous` has its initial right `admin` only from loopback.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use kvorum_auth::{
    ANONYMOUS, Access, AuthError, CLUSTER_KEY_USER, Token, TokenId, TokenRecord, User,
};
use kvorum_cluster::View;
use kvorum_config::{Protection, is_loopback};
use kvorum_frontend::{Bearer, Credentials, Origin, Refusal, Right};
use kvorum_gossip::State;

use super::action::Action;
use super::refusal;
use super::voucher::Verified;
use crate::peer::credentials::PeerCredentials;

/// How a client has tried to authenticate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    Anonymous,
    Token,
    Certificate,
    ClusterKey,
}

/// The credentials that count, kept to identify the client again.
#[derive(Clone)]
pub(super) enum Proof {
    None,
    Token(Result<Token, AuthError>),
    MalformedHeader,
    Certificate(Arc<str>),
    /// The id of a user's token, whose secret the relaying member has checked.
    RelayedToken(TokenId),
    /// The same for the token of a cluster key.
    RelayedClusterKey(TokenId),
}

/// What may be recorded about a client, whether or not it was accepted.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub(super) origin: Origin,
    pub(super) method: Method,
    /// `None` if the credentials belong to nobody.
    pub(super) user: Option<Arc<str>>,
    /// The id that the token claims.
    pub(super) token_id: Option<TokenId>,
}

/// Whose rights a client has.
pub(super) enum Holder {
    User(Arc<User>),
    ClusterKey,
    /// An anonymous client of a node that waits for its cluster. It may only monitor, and must
    /// retry everything else, for this reason.
    Waiting(Refusal),
}

pub(super) struct Identity {
    pub(super) caller: Caller,
    pub(super) holder: Result<Holder, Refusal>,
    /// When the accepted token expires, in Unix time.
    pub(super) expires_at_ms: Option<u64>,
}

/// What the decision depends on, apart from the client.
#[derive(Clone, Copy)]
pub(super) struct Facts<'a> {
    pub(super) view: &'a View,
    pub(super) unix_ms: u64,
    /// This node has a cluster key or a peer certificate, so its cluster may be closed.
    pub(super) has_peer_credentials: bool,
    /// This node has a certificate for clients, as every member of a closed cluster does.
    pub(super) has_certificate: bool,
    pub(super) protection: Protection,
    /// The client's token is that of one of this node's cluster keys.
    pub(super) is_cluster_key: bool,
}

impl Proof {
    pub(super) fn of(credentials: Credentials<'_>) -> Self {
        match credentials.token {
            Bearer::Text(text) => Self::Token(text.parse()),
            Bearer::Malformed => Self::MalformedHeader,
            Bearer::Absent => {
                credentials.certificate_user.map_or(Self::None, |it| Self::Certificate(it.into()))
            }
        }
    }

    pub(super) fn relayed(credential: &Verified) -> Self {
        match credential {
            Verified::None => Self::None,
            Verified::Token(id) => Self::RelayedToken(*id),
            Verified::ClusterKey(id) => Self::RelayedClusterKey(*id),
            Verified::Certificate(user) => Self::Certificate(Arc::clone(user)),
        }
    }

    /// Whether it claims to come from a cluster key.
    pub(super) fn claims_cluster_key(&self) -> bool {
        match self {
            Self::Token(Ok(token)) => token.is_from_cluster_key(),
            Self::RelayedClusterKey(_) => true,
            _ => false,
        }
    }

    /// Whether it comes from one of this node's cluster keys.
    pub(super) fn is_cluster_key(&self, own: &PeerCredentials) -> bool {
        match self {
            Self::Token(Ok(token)) => token.is_from_cluster_key() && own.accepts_token(token),
            Self::RelayedClusterKey(id) => own.has_token_id(*id),
            _ => false,
        }
    }
}

impl Holder {
    pub(super) fn may(&self, action: Action<'_>) -> bool {
        let user = match self {
            Self::User(user) => user,
            Self::ClusterKey => return true,
            Self::Waiting(_) => return matches!(action.right, Right::Connect | Right::Monitor),
        };
        let rights = user.rights();
        let allows = |access| action.keyspace.is_some_and(|name| rights.allows(access, name));
        match action.right {
            Right::Connect => true,
            Right::Read => allows(Access::Read),
            Right::Write => allows(Access::Write),
            Right::Manage => allows(Access::Manage),
            Right::Monitor => rights.can_monitor(),
            Right::Admin => rights.is_admin(),
        }
    }

    pub(super) fn may_see(&self, keyspace: &str) -> bool {
        match self {
            Self::User(user) => user.rights().sees(keyspace),
            Self::ClusterKey => true,
            Self::Waiting(_) => false,
        }
    }
}

pub(super) fn identify(origin: Origin, proof: &Proof, facts: Facts<'_>) -> Identity {
    let mut caller = Caller { origin, method: Method::Token, user: None, token_id: None };
    let mut expires_at_ms = None;
    let has_users = || facts.view.catalog.security().users().any(|user| !user.is_anonymous());
    let is_foreign = matches!(proof, Proof::MalformedHeader | Proof::Token(Err(_)));
    let proof = if is_foreign && !has_users() { &Proof::None } else { proof };
    let mut holder = match proof {
        Proof::None => {
            let name = facts.view.catalog.security().anonymous().name();
            (caller.method, caller.user) = (Method::Anonymous, Some(Arc::clone(name)));
            anonymous(origin, facts)
        }
        Proof::Certificate(name) => {
            caller.method = Method::Certificate;
            certificate_user(name, facts)
        }
        Proof::MalformedHeader => Err(refusal::unauthenticated(
            "the authorization header is malformed; send it once, as `Bearer TOKEN`",
        )),
        Proof::Token(Err(malformed)) => Err(refusal::unauthenticated(malformed)),
        Proof::Token(Ok(token)) if token.is_from_cluster_key() => {
            (caller.method, caller.token_id) = (Method::ClusterKey, Some(token.id()));
            cluster_key(facts)
        }
        Proof::Token(Ok(token)) => {
            caller.token_id = Some(token.id());
            let found = facts.view.catalog.security().authenticate(token, facts.unix_ms);
            expires_at_ms = found.as_ref().ok().and_then(|(_, record)| record.expires_ms());
            token_user(found, &mut caller, facts.view)
        }
        Proof::RelayedClusterKey(id) => {
            (caller.method, caller.token_id) = (Method::ClusterKey, Some(*id));
            cluster_key(facts)
        }
        Proof::RelayedToken(id) => {
            caller.token_id = Some(*id);
            let found = facts.view.catalog.security().token(*id, facts.unix_ms);
            expires_at_ms = found.as_ref().ok().and_then(|(_, record)| record.expires_ms());
            token_user(found, &mut caller, facts.view)
        }
    };
    match &holder {
        Ok(Holder::User(user)) => caller.user = Some(Arc::clone(user.name())),
        Ok(Holder::ClusterKey) => caller.user = Some(CLUSTER_KEY_USER.into()),
        Ok(Holder::Waiting(_)) | Err(_) => {}
    }
    if !origin.is_encrypted && facts.view.catalog.security().policy().clients_need_tls() {
        holder = Err(refusal::unauthenticated(
            "this cluster requires TLS, and the connection is not encrypted; connect with \
             --tls-ca FILE",
        ));
    }
    Identity { caller, expires_at_ms: expires_at_ms.filter(|_| holder.is_ok()), holder }
}

fn anonymous(origin: Origin, facts: Facts<'_>) -> Result<Holder, Refusal> {
    let anonymous = facts.view.catalog.security().anonymous();
    // A client whose address is unknown may be anywhere.
    let is_stranger =
        facts.protection == Protection::Protected && !origin.address.is_some_and(is_loopback);
    if facts.has_peer_credentials && !knows_cluster(facts.view) {
        let refusal = refusal::not_ready(facts.view);
        if facts.has_certificate || is_stranger {
            Err(refusal)
        } else {
            Ok(Holder::Waiting(refusal))
        }
    } else if anonymous.rights().is_empty() {
        Err(refusal::unauthenticated(
            "this cluster requires a token; pass it with --token-file or KVORUM_TOKEN, or in the \
             header `authorization: Bearer TOKEN`",
        ))
    } else if is_stranger && anonymous.rights().is_admin() {
        // Every cluster starts with `admin`, so nobody has chosen to give it to other machines.
        // Any other right was granted by name.
        let granted = anonymous.without_admin();
        if granted.rights().is_empty() {
            return Err(refusal::protected());
        }
        Ok(Holder::User(Arc::new(granted)))
    } else {
        Ok(Holder::User(Arc::clone(anonymous)))
    }
}

/// The owner of an expired token is refused, but recorded in `caller`.
fn token_user(
    found: Result<(&Arc<User>, &TokenRecord), AuthError>,
    caller: &mut Caller,
    view: &View,
) -> Result<Holder, Refusal> {
    match found {
        Ok((user, _)) => Ok(Holder::User(Arc::clone(user))),
        Err(error @ AuthError::Unknown { .. }) => Err(unknown(error, view)),
        Err(error) => {
            if let AuthError::Expired { user, .. } = &error {
                caller.user = Some(Arc::clone(user));
            }
            Err(refusal::unauthenticated(error))
        }
    }
}

fn certificate_user(name: &str, facts: Facts<'_>) -> Result<Holder, Refusal> {
    let user = facts.view.catalog.security().user(name).filter(|_| name != ANONYMOUS);
    user.map(|user| Holder::User(Arc::clone(user))).ok_or_else(|| {
        let why = format!(
            "the client certificate names `{}`, who is not a user; create the user with `kvctl \
             user create`, or send a token",
            name.escape_debug()
        );
        unknown(why, facts.view)
    })
}

fn cluster_key(facts: Facts<'_>) -> Result<Holder, Refusal> {
    facts.is_cluster_key.then_some(Holder::ClusterKey).ok_or_else(|| {
        refusal::unauthenticated(
            "this node does not have that cluster key; use the file that the node was given with \
             --cluster-key-file",
        )
    })
}

/// Refuses credentials that this node does not know. If it may not have heard of them yet, the
/// client should try another node.
fn unknown(why: impl std::fmt::Display, view: &View) -> Refusal {
    let version = view.catalog.version();
    if !knows_cluster(view) {
        refusal::not_ready(view)
    } else if view.members.values().any(|it| it.state == State::Up && it.catalog > version) {
        refusal::out_of_date()
    } else {
        refusal::unauthenticated(why)
    }
}

/// Until it has a layout, a node may still join a cluster with other users.
fn knows_cluster(view: &View) -> bool {
    view.layout.is_some()
}
