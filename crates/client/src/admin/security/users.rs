//! Users, their rights, limits and tokens, and the results of changing them.

use core::fmt;
use core::num::NonZeroU64;
use core::time::Duration;

use kvorum_wire::v1;

use super::{nonzero, ttl_ms};
use crate::{AuthToken, Error, SecurityPolicy};

/// A set of rights. Each string is a keyspace name, or a prefix followed by `*`. `Display` gives
/// `write carts, monitor`, or `none`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Rights {
    /// Get and scan keys.
    pub read: Vec<String>,
    /// Put and delete keys. Includes `read`.
    pub write: Vec<String>,
    /// Create, alter, truncate and drop the keyspaces.
    pub manage: Vec<String>,
    /// See the state of the cluster.
    pub monitor: bool,
    /// Everything.
    pub admin: bool,
}

/// How much a user may ask of each node. `None` means unlimited.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct RateLimits {
    /// Reads and writes per second.
    pub requests_per_second: Option<u64>,
    /// Bytes of keys and values per second.
    pub bytes_per_second: Option<u64>,
}

/// A change of [`RateLimits`]. `None` keeps a limit, and `Some(None)` removes it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct LimitChange {
    /// The new limit on requests.
    pub requests_per_second: Option<Option<NonZeroU64>>,
    /// The new limit on bytes.
    pub bytes_per_second: Option<Option<NonZeroU64>>,
}

/// A user to create.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewUser {
    /// 1 to 64 letters, digits, `-`, `_`, `.` or `@`, starting with a letter or digit.
    pub name: String,
    /// What the user may do.
    pub rights: Rights,
    /// The lifetime of the first token; by default it does not expire.
    pub token_ttl: Option<Duration>,
}

/// A user.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct User {
    /// The name.
    pub name: String,
    /// What the user may do.
    pub rights: Rights,
    /// The rate limits.
    pub limits: RateLimits,
    /// The tokens, oldest first.
    pub tokens: Vec<TokenInfo>,
}

/// The public part of a token.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct TokenInfo {
    /// 16 hexadecimal digits; also the part of the token between its underscores.
    pub id: String,
    /// When it was created, in milliseconds since the Unix epoch.
    #[cfg_attr(feature = "serde", serde(rename = "created_at"))]
    pub created_ms: u64,
    /// When it expires, if it does.
    #[cfg_attr(feature = "serde", serde(rename = "expires_at"))]
    pub expires_ms: Option<u64>,
    /// Whether it has expired, by the node's clock.
    pub expired: bool,
}

/// A new token. The cluster keeps only its hash, and cannot show it again.
// It has no JSON form, so that its secret is never serialised by accident.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct IssuedToken {
    /// The secret.
    pub token: AuthToken,
    /// Its id and lifetime.
    pub info: TokenInfo,
    /// Its user.
    pub user: User,
    /// As [`SecurityChange::unconfirmed`].
    pub unconfirmed: Vec<String>,
}

/// The result of a change to a user or to the policy.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct SecurityChange {
    /// The affected user after the change; none if it was dropped, or if the policy changed.
    pub user: Option<User>,
    /// The policy after the change.
    pub policy: SecurityPolicy,
    /// The members that were down or did not confirm in time. They apply the change when they hear
    /// of it.
    pub unconfirmed: Vec<String>,
}

/// Who a client is to the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
pub struct Identity {
    /// `anonymous` without credentials, and `cluster-key` for a holder of the cluster key.
    pub user: String,
    /// The id of the token, if the client sent one.
    pub token_id: Option<String>,
    /// What the user may do.
    pub rights: Rights,
    /// The user's rate limits.
    pub limits: RateLimits,
    /// Whether the call reached the node over TLS.
    pub encrypted: bool,
}

impl Rights {
    /// Whether there is no right at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Rights::default()
    }

    pub(super) fn from_wire(rights: Option<v1::Rights>) -> Rights {
        let v1::Rights { read, write, manage, monitor, admin } = rights.unwrap_or_default();
        Rights { read, write, manage, monitor, admin }
    }

    pub(super) fn change_of(&self, user: &str, timeout_ms: u32) -> v1::ChangeRightsRequest {
        v1::ChangeRightsRequest { user: user.into(), rights: Some(self.to_wire()), timeout_ms }
    }

    fn to_wire(&self) -> v1::Rights {
        let Rights { read, write, manage, monitor, admin } = self.clone();
        v1::Rights { read, write, manage, monitor, admin }
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        for (access, all) in
            [("read", &self.read), ("write", &self.write), ("manage", &self.manage)]
        {
            parts.extend(all.iter().map(|keyspaces| format!("{access} {keyspaces}")));
        }
        parts.extend(self.monitor.then(|| "monitor".to_owned()));
        parts.extend(self.admin.then(|| "admin".to_owned()));
        if parts.is_empty() { f.write_str("none") } else { f.write_str(&parts.join(", ")) }
    }
}

impl RateLimits {
    fn from_wire(limits: Option<v1::RateLimits>) -> RateLimits {
        let limits = limits.unwrap_or_default();
        RateLimits {
            requests_per_second: nonzero(limits.requests_per_second),
            bytes_per_second: nonzero(limits.bytes_per_second),
        }
    }
}

impl LimitChange {
    pub(super) fn to_wire(self, user: &str, timeout_ms: u32) -> v1::SetLimitsRequest {
        let number = |limit: Option<NonZeroU64>| limit.map_or(0, NonZeroU64::get);
        v1::SetLimitsRequest {
            user: user.into(),
            requests_per_second: self.requests_per_second.map(number),
            bytes_per_second: self.bytes_per_second.map(number),
            timeout_ms,
        }
    }
}

impl NewUser {
    /// A user with these rights, no limits, and a token that does not expire.
    pub fn new(name: impl Into<String>, rights: Rights) -> NewUser {
        NewUser { name: name.into(), rights, token_ttl: None }
    }

    pub(super) fn to_wire(&self, timeout_ms: u32) -> v1::CreateUserRequest {
        v1::CreateUserRequest {
            name: self.name.clone(),
            rights: Some(self.rights.to_wire()),
            limits: None,
            token_ttl_ms: ttl_ms(self.token_ttl),
            timeout_ms,
        }
    }
}

impl User {
    pub(super) fn from_wire(user: v1::User) -> User {
        User {
            name: user.name,
            rights: Rights::from_wire(user.rights),
            limits: RateLimits::from_wire(user.limits),
            tokens: user.tokens.into_iter().map(TokenInfo::from_wire).collect(),
        }
    }
}

impl TokenInfo {
    fn from_wire(token: v1::TokenInfo) -> TokenInfo {
        let v1::TokenInfo { id, created_ms, expires_ms, expired } = token;
        TokenInfo { id, created_ms, expires_ms: nonzero(expires_ms), expired }
    }
}

impl IssuedToken {
    pub(super) fn from_wire(issued: v1::CreateTokenResponse) -> Result<IssuedToken, Error> {
        Ok(IssuedToken {
            token: AuthToken::new(&issued.token)?,
            info: TokenInfo::from_wire(issued.info.unwrap_or_default()),
            user: User::from_wire(issued.user.unwrap_or_default()),
            unconfirmed: issued.unconfirmed,
        })
    }
}

impl SecurityChange {
    pub(super) fn from_wire(change: v1::SecurityChangeResponse) -> SecurityChange {
        SecurityChange {
            user: change.user.map(User::from_wire),
            policy: SecurityPolicy::from_wire(change.policy),
            unconfirmed: change.unconfirmed,
        }
    }
}

impl Identity {
    pub(super) fn from_wire(identity: v1::WhoAmIResponse) -> Identity {
        Identity {
            user: identity.user,
            token_id: Some(identity.token_id).filter(|id| !id.is_empty()),
            rights: Rights::from_wire(identity.rights),
            limits: RateLimits::from_wire(identity.limits),
            encrypted: identity.encrypted,
        }
    }
}
