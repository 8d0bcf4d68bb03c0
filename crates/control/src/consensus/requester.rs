//! The user on whose behalf a change is proposed.
//!
//! A node authorises a change by the state that it knows, which is out of date after a restart or a
//! partition. The change is applied to the newest state, so the right is checked there again.
//! Otherwise a revoked token could create a new admin through such a node.

use std::sync::Arc;

use kvorum_auth::{Access, Security, TokenId};

use crate::ChangeError;

/// The user who has requested a change, and the right that the change needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requester {
    user: Arc<str>,
    token: Option<TokenId>,
    keyspaces: Vec<Arc<str>>,
    access: Access,
}

impl Requester {
    /// `token` is the one with which the user has authenticated, if any. The change needs the right
    /// `manage` on all `keyspaces`, or `admin` if there are none.
    #[must_use]
    pub fn new(user: Arc<str>, token: Option<TokenId>, keyspaces: Vec<Arc<str>>) -> Self {
        Self { user, token, keyspaces, access: Access::Manage }
    }

    /// The same for a change that needs the right `write` instead of `manage`.
    #[must_use]
    pub fn with_write_access(self) -> Self {
        Self { access: Access::Write, ..self }
    }

    /// The same for a change that needs the right `read` instead of `manage`.
    #[must_use]
    pub fn with_read_access(self) -> Self {
        Self { access: Access::Read, ..self }
    }

    /// Fails unless the user still has the right in `security`.
    pub(super) fn check(&self, security: &Security, now_ms: u64) -> Result<(), ChangeError> {
        let user = match self.token {
            Some(id) => security.token(id, now_ms).ok().map(|(user, _)| user),
            None => security.user(&self.user),
        };
        let is_allowed = user.map(|user| user.rights()).is_some_and(|rights| {
            let covers = |name: &Arc<str>| rights.allows(self.access, name);
            rights.is_admin() || !self.keyspaces.is_empty() && self.keyspaces.iter().all(covers)
        });
        if is_allowed {
            return Ok(());
        }
        // The client's next attempt is refused by the entry point, with the precise reason.
        Err(ChangeError::rejected(format!(
            "the user `{}` has lost the token or the right that this change needs; nothing changed",
            self.user
        )))
    }
}
