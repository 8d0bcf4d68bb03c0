//! Why a token is refused, and why a change is. No error contains a secret.

use std::sync::Arc;

use crate::token::PREFIXES;
use crate::{ANONYMOUS, MAX_NAME_BYTES, TokenId};

/// Why a token identifies no user.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthError {
    /// The text does not have the form of a token.
    #[error(
        "the token is malformed: a token starts with `kvt_` and has 85 characters; check that it \
         was copied whole"
    )]
    Malformed,
    /// No user has the token.
    #[error(
        "token {id} is unknown: it is mistyped, revoked, or from another cluster; an admin can \
         create one with `kvctl token create USER`"
    )]
    Unknown {
        /// The id that the token claims.
        id: TokenId,
    },
    /// The token is correct, and has expired.
    #[error("token {id} has expired; an admin can create one with `kvctl token create {user}`")]
    Expired {
        /// The token's id.
        id: TokenId,
        /// Its user.
        user: Arc<str>,
    },
}

impl AuthError {
    /// The id of the refused token, if it has one.
    #[must_use]
    pub fn token_id(&self) -> Option<TokenId> {
        match self {
            Self::Malformed => None,
            Self::Unknown { id } | Self::Expired { id, .. } => Some(*id),
        }
    }
}

/// Invalid input, or a refused change. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SecurityError {
    /// The user name is invalid.
    #[error(
        "invalid user name `{name}`: use 1 to {MAX_NAME_BYTES} letters, digits, `-`, `_`, `.` or \
         `@`, starting with a letter or digit"
    )]
    BadName {
        /// The name.
        name: String,
    },
    /// The keyspace pattern is invalid.
    #[error(
        "invalid keyspace pattern `{pattern}`: use one keyspace name, a prefix followed by `*` \
         such as `app-*`, or `*` for all keyspaces"
    )]
    BadPattern {
        /// The pattern.
        pattern: String,
    },
    /// The token id is invalid.
    #[error("invalid token id: it has 16 hexadecimal digits; see `kvctl user show USER`")]
    BadTokenId,
    /// The name has a built-in meaning.
    #[error("the user name `{name}` is reserved; choose another one")]
    Reserved {
        /// The name.
        name: &'static str,
    },
    /// [`ANONYMOUS`] cannot have a token.
    #[error("`{ANONYMOUS}` stands for clients without a token, and cannot have one; create a user")]
    AnonymousToken,
    /// [`ANONYMOUS`] cannot be dropped.
    #[error(
        "the user `{ANONYMOUS}` cannot be dropped; `kvctl security require` takes its rights away"
    )]
    Permanent,
    /// A grant or a revocation names no right.
    #[error("no right is named: give read, write or manage on a keyspace, monitor or admin")]
    NoRights,
    /// A new token has already expired.
    #[error("the token would already have expired; choose a longer lifetime, or none")]
    AlreadyExpired,
    /// Another user has the name.
    #[error(
        "user `{name}` already exists; see `kvctl user show {name}`, or get a new token with \
         `kvctl token create {name}`"
    )]
    Exists {
        /// The name.
        name: Arc<str>,
    },
    /// No user has the name.
    #[error("there is no user `{name}`; see `kvctl user list`")]
    MissingUser {
        /// The name.
        name: String,
    },
    /// No token has the id.
    #[error("there is no token {id}; it may be revoked already: see `kvctl user show USER`")]
    MissingToken {
        /// The id.
        id: TokenId,
    },
    /// The user would keep a revoked right, because a wider one includes it.
    #[error(
        "user `{name}` would keep `{right}` through `{source_right}`; revoke that as well, and \
         grant what the user still needs"
    )]
    StillGranted {
        /// The user.
        name: Arc<str>,
        /// The right to revoke.
        right: String,
        /// The right that includes it.
        source_right: String,
    },
    /// The keyspaces would remain audited, because a wider pattern includes them.
    #[error("`{keyspaces}` would remain audited through `{pattern}`; turn that off instead")]
    StillAudited {
        /// The keyspaces that should no longer be audited.
        keyspaces: String,
        /// The pattern that includes them.
        pattern: String,
    },
    /// A limit on the size of the state would be exceeded.
    #[error("there can be at most {limit} {what}; remove some first")]
    TooMany {
        /// What is counted.
        what: &'static str,
        /// The limit.
        limit: usize,
    },
    /// Nobody could administer the cluster afterwards.
    #[error(
        "this would leave no admin with a valid token, and the node has no cluster key to recover \
         with; first create another admin with `kvctl user create NAME --admin`"
    )]
    LastAdmin,
    /// An import would replace the only admins.
    #[error(
        "replacing the users would leave no admin with a valid token; first create an admin with \
         another name, with `kvctl user create NAME --admin`"
    )]
    ReplacesLastAdmin,
    /// The users have changed since an import was planned.
    #[error("the users have changed during the import; nothing changed: try again")]
    Outdated,
    /// Security cannot be required before there is an admin.
    #[error(
        "there is no admin with a valid token, so nobody could manage the cluster; create one with \
         `kvctl user create NAME --admin`"
    )]
    NoAdmin,
    /// Security cannot be required before the nodes authenticate each other.
    #[error(
        "the nodes do not require TLS of each other yet, so a stranger could join the cluster; \
         restart every node with the same --cluster-key-file (or with --peer-tls-cert, \
         --peer-tls-key and --peer-tls-ca), and see `kvctl security status`"
    )]
    OpenPeers,
    /// Stored or received parts are inconsistent.
    #[error("invalid users: {what}")]
    Unfit {
        /// The inconsistency.
        what: &'static str,
    },
}

impl SecurityError {
    /// [`Self::MissingUser`] for a name from a request, which may be long or a misplaced token.
    #[must_use]
    pub fn missing_user(name: &str) -> Self {
        Self::MissingUser { name: quotable(name) }
    }
}

/// Input for an error message: shortened, and without a token or key pasted in the wrong place.
pub(crate) fn quotable(input: &str) -> String {
    let is_key = input.len() >= 64 && input.trim().bytes().all(|byte| byte.is_ascii_hexdigit());
    if is_key || PREFIXES.iter().any(|prefix| input.contains(prefix)) {
        return "(a secret, not shown)".to_owned();
    }
    let cut: String = input.chars().take(MAX_NAME_BYTES + 1).collect();
    if cut.len() < input.len() { format!("{cut}...") } else { cut }
}
