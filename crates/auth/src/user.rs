//! One user: a name, rights, rate limits and tokens.

use std::sync::Arc;

use crate::error::quotable;
use crate::{MAX_NAME_BYTES, RateLimits, Rights, SecurityError, TokenRecord};

/// The user of every client that presents no credentials. It always exists, and has no tokens.
pub const ANONYMOUS: &str = "anonymous";
/// The name under which holders of the cluster key appear. No user can have it.
pub const CLUSTER_KEY_USER: &str = "cluster-key";

/// A person or a program that uses the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    name: Arc<str>,
    pub(crate) rights: Rights,
    pub(crate) limits: RateLimits,
    pub(crate) tokens: Vec<TokenRecord>,
}

impl User {
    /// Builds a user from its parts.
    ///
    /// # Errors
    /// Fails if the name is invalid or reserved, or if [`ANONYMOUS`] is given a token.
    pub fn from_parts(
        name: Arc<str>,
        rights: Rights,
        limits: RateLimits,
        tokens: Vec<TokenRecord>,
    ) -> Result<Self, SecurityError> {
        let is_valid = name.len() <= MAX_NAME_BYTES
            && name.starts_with(|first: char| first.is_ascii_alphanumeric())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte));
        match &*name {
            _ if !is_valid => Err(SecurityError::BadName { name: quotable(&name) }),
            CLUSTER_KEY_USER => Err(SecurityError::Reserved { name: CLUSTER_KEY_USER }),
            ANONYMOUS if !tokens.is_empty() => Err(SecurityError::AnonymousToken),
            _ => Ok(Self { name, rights, limits, tokens }),
        }
    }

    /// The user [`ANONYMOUS`] of a new cluster.
    pub(crate) fn initial_anonymous() -> Self {
        let (rights, limits) = (Rights::all(), RateLimits::default());
        Self { name: ANONYMOUS.into(), rights, limits, tokens: Vec::new() }
    }

    /// This user with only the rights that were granted beside `admin`.
    #[must_use]
    pub fn without_admin(&self) -> Self {
        let mut user = self.clone();
        user.rights.remove(&Rights::all());
        user
    }

    /// The name.
    #[must_use]
    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    /// What the user may do.
    #[must_use]
    pub fn rights(&self) -> &Rights {
        &self.rights
    }

    /// How much the user may ask of each node.
    #[must_use]
    pub fn limits(&self) -> RateLimits {
        self.limits
    }

    /// The tokens, oldest first, including expired ones.
    #[must_use]
    pub fn tokens(&self) -> &[TokenRecord] {
        &self.tokens
    }

    /// Whether this is the user [`ANONYMOUS`].
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        *self.name == *ANONYMOUS
    }
}
