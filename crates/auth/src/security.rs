//! All users and the policy, as one immutable value, and authentication against it. `change.rs`
//! computes its successors.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::{ANONYMOUS, AuthError, Policy, SecurityError, Token, TokenId, TokenRecord, User};

// The state is sent in one message and saved with every change. At these limits it takes less than
// 1 MiB.

/// The maximum number of users, including [`ANONYMOUS`].
pub const MAX_USERS: usize = 1000;
/// The maximum number of tokens of one user.
pub const MAX_TOKENS_PER_USER: usize = 64;
/// The maximum number of tokens of all users together.
pub const MAX_TOKENS: usize = 4000;
/// The maximum number of grants of one user.
pub const MAX_GRANTS_PER_USER: usize = 64;
/// The maximum number of grants of all users together.
pub const MAX_GRANTS: usize = 4000;
/// The maximum number of keyspace patterns whose data access is audited.
pub const MAX_AUDITED: usize = 64;

/// The users and the policy of a cluster. The default is an open cluster: its only user is
/// [`ANONYMOUS`], who has all rights.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Security {
    users: BTreeMap<Arc<str>, Arc<User>>,
    /// The name of each token's user, and the token's position among that user's.
    tokens: BTreeMap<TokenId, (Arc<str>, usize)>,
    policy: Policy,
}

impl Default for Security {
    fn default() -> Self {
        let anonymous = Arc::new(User::initial_anonymous());
        let users = BTreeMap::from([(Arc::clone(anonymous.name()), anonymous)]);
        Self { users, tokens: BTreeMap::new(), policy: Policy::default() }
    }
}

impl Security {
    /// Builds the state from received or stored parts.
    ///
    /// # Errors
    /// Fails if a limit is exceeded, a name or token id occurs twice, or [`ANONYMOUS`] is missing.
    pub fn from_parts(
        users: impl IntoIterator<Item = Arc<User>>,
        policy: Policy,
    ) -> Result<Self, SecurityError> {
        let mut state = Self { users: BTreeMap::new(), tokens: BTreeMap::new(), policy };
        let mut grants = 0;
        for user in users {
            at_most(MAX_TOKENS_PER_USER, "tokens per user", user.tokens().len())?;
            at_most(MAX_GRANTS_PER_USER, "grants per user", user.rights().grants().len())?;
            grants += user.rights().grants().len();
            for (index, token) in user.tokens().iter().enumerate() {
                if state.tokens.insert(token.id(), (Arc::clone(user.name()), index)).is_some() {
                    return Err(SecurityError::Unfit { what: "two tokens have the same id" });
                }
            }
            if state.users.insert(Arc::clone(user.name()), user).is_some() {
                return Err(SecurityError::Unfit { what: "two users have the same name" });
            }
        }
        at_most(MAX_USERS, "users", state.users.len())?;
        at_most(MAX_TOKENS, "tokens in a cluster", state.tokens.len())?;
        at_most(MAX_GRANTS, "grants in a cluster", grants)?;
        let audited = state.policy.audited().len() + state.policy.audited_writes().len();
        at_most(MAX_AUDITED, "audited keyspace patterns", audited)?;
        if !state.users.contains_key(ANONYMOUS) {
            return Err(SecurityError::Unfit { what: "the user `anonymous` is missing" });
        }
        Ok(state)
    }

    /// The state of a cluster that starts closed: clients and nodes need TLS, and [`ANONYMOUS`] has
    /// no rights. It has no admin, so only a cluster key can create the first user.
    #[must_use]
    pub fn closed() -> Self {
        let anonymous = Arc::new(User::initial_anonymous().without_admin());
        let users = BTreeMap::from([(Arc::clone(anonymous.name()), anonymous)]);
        let policy = Policy::default().with_client_tls(true).with_peer_tls(true);
        Self { users, tokens: BTreeMap::new(), policy }
    }

    /// Whether nothing differs from the default.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.users.len() == 1 && *self == Self::default()
    }

    /// The policy.
    #[must_use]
    pub fn policy(&self) -> &Policy {
        &self.policy
    }

    /// All users, sorted by name, including [`ANONYMOUS`].
    pub fn users(&self) -> impl Iterator<Item = &Arc<User>> {
        self.users.values()
    }

    /// Looks a user up by name.
    #[must_use]
    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// The user of clients that present no credentials.
    #[must_use]
    pub fn anonymous(&self) -> &Arc<User> {
        &self.users[ANONYMOUS]
    }

    /// Finds the user of the token that a client has presented. `now_ms` is Unix time.
    ///
    /// # Errors
    /// Fails if the token is unknown or expired. The token of a cluster key is unknown here.
    pub fn authenticate(
        &self,
        token: &Token,
        now_ms: u64,
    ) -> Result<(&Arc<User>, &TokenRecord), AuthError> {
        match self.owner(token.id()) {
            Some((_, record)) if record.matches(token) => self.token(token.id(), now_ms),
            _ => Err(AuthError::Unknown { id: token.id() }),
        }
    }

    /// Checks again a token that [`Self::authenticate`] has accepted. An id is public: it proves
    /// nothing by itself.
    ///
    /// # Errors
    /// Fails if the token has been revoked or has expired.
    pub fn token(&self, id: TokenId, now_ms: u64) -> Result<(&Arc<User>, &TokenRecord), AuthError> {
        match self.owner(id) {
            Some((user, record)) if record.is_live(now_ms) => Ok((user, record)),
            Some((user, _)) => Err(AuthError::Expired { id, user: Arc::clone(user.name()) }),
            None => Err(AuthError::Unknown { id }),
        }
    }

    /// The user that has a token, even an expired one.
    #[must_use]
    pub fn owner(&self, id: TokenId) -> Option<(&Arc<User>, &TokenRecord)> {
        let (name, index) = self.tokens.get(&id)?;
        let user = &self.users[name];
        Some((user, &user.tokens()[*index]))
    }

    /// Whether some admin has a token that has not expired.
    #[must_use]
    pub fn has_admin_token(&self, now_ms: u64) -> bool {
        let admins = self.users().filter(|user| user.rights().is_admin());
        admins.flat_map(|user| user.tokens()).any(|token| token.is_live(now_ms))
    }
}

fn at_most(limit: usize, what: &'static str, count: usize) -> Result<(), SecurityError> {
    if count <= limit { Ok(()) } else { Err(SecurityError::TooMany { what, limit }) }
}
