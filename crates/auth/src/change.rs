//! Changes of users and the policy, and the rules that refuse them.

#[cfg(test)]
mod tests;

use core::fmt::Display;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::quotable;
use crate::{
    ANONYMOUS, Import, MAX_TOKENS_PER_USER, Pattern, Policy, RateLimits, Rights, Security,
    SecurityError, TokenId, TokenRecord, User,
};

/// A change that is applied as a whole. It contains no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Creates a user. A no-op if the user exists and has this very token.
    CreateUser {
        /// The user's name.
        name: Arc<str>,
        /// Its rights.
        rights: Rights,
        /// Its rate limits.
        limits: RateLimits,
        /// Its first token.
        token: Option<TokenRecord>,
    },
    /// Removes a user with its tokens.
    DropUser {
        /// The user's name.
        name: Arc<str>,
    },
    /// Adds rights.
    Grant {
        /// The user's name.
        name: Arc<str>,
        /// The rights to add.
        rights: Rights,
    },
    /// Removes rights, including grants of the same access on narrower patterns. Refused if the
    /// user would keep one of them through a wider right.
    Revoke {
        /// The user's name.
        name: Arc<str>,
        /// The rights to remove.
        rights: Rights,
    },
    /// Changes rate limits. `None` leaves a limit unchanged, and 0 removes it.
    SetLimits {
        /// The user's name.
        name: Arc<str>,
        /// The new limit on requests.
        requests_per_second: Option<u64>,
        /// The new limit on bytes.
        bytes_per_second: Option<u64>,
    },
    /// Adds a token. If the user is at the limit, its expired tokens make room.
    CreateToken {
        /// The user's name.
        name: Arc<str>,
        /// The new token.
        token: TokenRecord,
    },
    /// Removes a token.
    RevokeToken {
        /// The token's id.
        id: TokenId,
    },
    /// Starts or stops auditing reads and writes. Stopping also ends [`Self::AuditWrites`].
    Audit {
        /// The affected keyspaces.
        keyspaces: Pattern,
        /// Whether they are audited afterwards.
        is_on: bool,
    },
    /// Starts auditing writes with their commands and keys.
    AuditWrites {
        /// The affected keyspaces.
        keyspaces: Pattern,
    },
    /// Makes nodes require TLS of each other. There is no way back.
    RequirePeerTls,
    /// Takes all rights from [`ANONYMOUS`], and requires TLS of clients. Refused unless nodes
    /// require TLS of each other and an admin has a valid token.
    Require,
    /// Undoes [`Self::Require`]: clients no longer need TLS.
    Relax {
        /// Whether [`ANONYMOUS`] also gets all rights back.
        restores_anonymous: bool,
    },
    /// Adds or replaces users, and adds to the policy. Refused if it would not have the planned
    /// effect.
    Import(Import),
}

impl Change {
    /// A stable name for logs, such as `user.create`.
    #[must_use]
    pub fn action(&self) -> &'static str {
        match self {
            Self::CreateUser { .. } => "user.create",
            Self::DropUser { .. } => "user.drop",
            Self::Grant { .. } => "user.grant",
            Self::Revoke { .. } => "user.revoke",
            Self::SetLimits { .. } => "user.limit",
            Self::CreateToken { .. } => "token.create",
            Self::RevokeToken { .. } => "token.revoke",
            Self::Audit { .. } | Self::AuditWrites { .. } => "security.audit",
            Self::RequirePeerTls => "security.require_peer_tls",
            Self::Require => "security.require",
            Self::Relax { .. } => "security.relax",
            Self::Import(_) => "user.import",
        }
    }

    /// What the change applies to, for logs: for example `shop: write app-*`. It never contains a
    /// token, even if one was given in place of a name.
    #[must_use]
    pub fn subject(&self) -> String {
        let user = |name: &str, detail: &dyn Display| format!("{}: {detail}", quotable(name));
        match self {
            Self::CreateUser { name, rights, token: Some(token), .. } => {
                user(name, &format_args!("{rights}; token {}", token.id()))
            }
            Self::CreateUser { name, rights, .. }
            | Self::Grant { name, rights }
            | Self::Revoke { name, rights } => user(name, rights),
            Self::DropUser { name } | Self::SetLimits { name, .. } => quotable(name),
            Self::CreateToken { name, token } => user(name, &format_args!("token {}", token.id())),
            Self::RevokeToken { id } => format!("token {id}"),
            Self::Audit { keyspaces, is_on: true } => format!("{keyspaces}: on"),
            Self::Audit { keyspaces, is_on: false } => format!("{keyspaces}: off"),
            Self::AuditWrites { keyspaces } => format!("{keyspaces}: writes"),
            Self::RequirePeerTls | Self::Relax { restores_anonymous: false } => "tls".to_owned(),
            Self::Require | Self::Relax { .. } => "tls and tokens".to_owned(),
            Self::Import(import) => import.subject(),
        }
    }
}

/// The facts outside the state that decide whether a change is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Circumstances {
    now_ms: u64,
    has_cluster_key: bool,
}

impl Circumstances {
    /// `now_ms` is Unix time. A cluster key counts as an admin, so with one the last admin may go.
    #[must_use]
    pub fn new(now_ms: u64, has_cluster_key: bool) -> Self {
        Self { now_ms, has_cluster_key }
    }
}

impl Security {
    /// The state after a change. It equals the current one if the change is a no-op.
    ///
    /// # Errors
    /// Fails if the change is invalid, exceeds a limit, or would lock everybody out.
    pub fn apply(&self, change: &Change, given: Circumstances) -> Result<Self, SecurityError> {
        let users = self.users().map(|user| (Arc::clone(user.name()), Arc::clone(user))).collect();
        let mut draft = Draft { users, policy: self.policy().clone(), now_ms: given.now_ms };
        draft.apply(change, self)?;
        let next = Self::from_parts(draft.users.into_values(), draft.policy)?;
        let has_admin = |state: &Self| {
            state.anonymous().rights().is_admin() || state.has_admin_token(given.now_ms)
        };
        match change {
            _ if has_admin(&next) || !has_admin(self) => Ok(next),
            Change::Import(_) if self.has_admin_token(given.now_ms) => {
                Err(SecurityError::ReplacesLastAdmin)
            }
            _ if given.has_cluster_key => Ok(next),
            _ => Err(SecurityError::LastAdmin),
        }
    }
}

/// A state while it is being changed. Limits are checked afterwards.
struct Draft {
    users: BTreeMap<Arc<str>, Arc<User>>,
    policy: Policy,
    now_ms: u64,
}

impl Draft {
    fn apply(&mut self, change: &Change, before: &Security) -> Result<(), SecurityError> {
        match change {
            Change::CreateUser { name, rights, limits, token } => {
                let user = User::from_parts(Arc::clone(name), rights.clone(), *limits, Vec::new())?;
                self.create_user(user, token.as_ref())?;
            }
            Change::DropUser { name } if **name == *ANONYMOUS => {
                return Err(SecurityError::Permanent);
            }
            Change::DropUser { name } => {
                self.users.remove(name).ok_or_else(|| SecurityError::missing_user(name))?;
            }
            Change::Grant { rights, .. } | Change::Revoke { rights, .. } if rights.is_empty() => {
                return Err(SecurityError::NoRights);
            }
            Change::Grant { name, rights } => self.user(name)?.rights.add(rights),
            Change::Revoke { name, rights } => self.revoke(name, rights)?,
            Change::SetLimits { name, requests_per_second, bytes_per_second } => {
                let limits = &mut self.user(name)?.limits;
                *limits = RateLimits::new(
                    requests_per_second.or(limits.requests_per_second()),
                    bytes_per_second.or(limits.bytes_per_second()),
                );
            }
            Change::CreateToken { name, token } => self.create_token(name, token)?,
            Change::RevokeToken { id } => {
                let (owner, _) =
                    before.owner(*id).ok_or(SecurityError::MissingToken { id: *id })?;
                self.user(owner.name())?.tokens.retain(|token| token.id() != *id);
            }
            Change::Audit { keyspaces, is_on: true } => {
                self.policy = self.policy.clone().with_audited([keyspaces.clone()]);
            }
            Change::Audit { keyspaces, is_on: false } => self.stop_auditing(keyspaces)?,
            Change::AuditWrites { keyspaces } => {
                self.policy = self.policy.clone().with_audited_writes([keyspaces.clone()]);
            }
            Change::RequirePeerTls => self.policy.peers_need_tls = true,
            Change::Require if !self.policy.peers_need_tls => return Err(SecurityError::OpenPeers),
            Change::Require if !before.has_admin_token(self.now_ms) => {
                return Err(SecurityError::NoAdmin);
            }
            Change::Require => {
                self.policy.clients_need_tls = true;
                self.user(ANONYMOUS)?.rights = Rights::default();
            }
            Change::Relax { restores_anonymous } => {
                self.policy.clients_need_tls = false;
                if *restores_anonymous {
                    self.user(ANONYMOUS)?.rights = Rights::all();
                }
            }
            Change::Import(import) => {
                let users = import.users(before)?.into_iter();
                self.users.extend(users.map(|user| (Arc::clone(user.name()), user)));
                self.policy = (self.policy.clone())
                    .with_audited(import.audited().iter().cloned())
                    .with_audited_writes(import.audited_writes().iter().cloned());
                self.policy.clients_need_tls |= import.requires_tls();
            }
        }
        Ok(())
    }

    fn user(&mut self, name: &str) -> Result<&mut User, SecurityError> {
        self.users.get_mut(name).map(Arc::make_mut).ok_or_else(|| SecurityError::missing_user(name))
    }

    fn create_user(
        &mut self,
        user: User,
        token: Option<&TokenRecord>,
    ) -> Result<(), SecurityError> {
        let name = Arc::clone(user.name());
        match self.users.get(&name) {
            Some(_) if user.is_anonymous() => Err(SecurityError::Reserved { name: ANONYMOUS }),
            Some(existing) if token.is_some_and(|token| existing.tokens.contains(token)) => Ok(()),
            Some(_) => Err(SecurityError::Exists { name }),
            None => {
                self.users.insert(Arc::clone(&name), Arc::new(user));
                token.map_or(Ok(()), |token| self.create_token(&name, token))
            }
        }
    }

    fn create_token(&mut self, name: &str, token: &TokenRecord) -> Result<(), SecurityError> {
        let now_ms = self.now_ms;
        let user = self.user(name)?;
        if user.is_anonymous() {
            return Err(SecurityError::AnonymousToken);
        }
        if user.tokens.contains(token) {
            return Ok(());
        }
        if !token.is_live(now_ms) {
            return Err(SecurityError::AlreadyExpired);
        }
        // Expired tokens stay until then, so that their holders learn why they are refused.
        if user.tokens.len() >= MAX_TOKENS_PER_USER {
            user.tokens.retain(|token| token.is_live(now_ms));
        }
        user.tokens.push(token.clone());
        Ok(())
    }

    fn revoke(&mut self, name: &Arc<str>, rights: &Rights) -> Result<(), SecurityError> {
        let held = &mut self.user(name)?.rights;
        held.remove(rights);
        held.overlap(rights).map_or(Ok(()), |(right, source_right)| {
            Err(SecurityError::StillGranted { name: Arc::clone(name), right, source_right })
        })
    }

    fn stop_auditing(&mut self, keyspaces: &Pattern) -> Result<(), SecurityError> {
        self.policy.audited.retain(|audited| !keyspaces.covers(audited));
        self.policy.audited_writes.retain(|audited| !keyspaces.covers(audited));
        let mut remaining = self.policy.audited.iter().chain(&self.policy.audited_writes);
        remaining.find(|audited| audited.covers(keyspaces)).map_or(Ok(()), |it| {
            let (keyspaces, pattern) = (keyspaces.to_string(), it.to_string());
            Err(SecurityError::StillAudited { keyspaces, pattern })
        })
    }
}
