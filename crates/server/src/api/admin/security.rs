//! Users, tokens and the security policy. `kvorum-auth` and `kvorum-node` decide which changes are
//! allowed.

mod status;

use std::sync::Arc;
use std::time::Duration;

use kvorum_auth::{
    Change, RateLimits, Rights, Security, SecurityError, Token, TokenId, TokenRecord, User,
};
use kvorum_cluster::SAFE_DEFAULTS_PROTOCOL;
use kvorum_control::{ChangeError, ChangeErrorKind, ClusterChange, Proposal, SecurityRequest};
use kvorum_frontend::Right;

use super::{Action, Admin, AdminError, NodeHandle, layout_of};
use crate::host::random;

pub(crate) use status::SecurityStatus;

/// Who a client is.
#[derive(Debug)]
pub(crate) struct WhoAmI {
    /// `None` for a holder of the cluster key.
    pub(crate) user: Option<Arc<User>>,
    pub(crate) token_id: Option<TokenId>,
    pub(crate) is_encrypted: bool,
}

/// The outcome of a successful change.
#[derive(Debug)]
pub(crate) struct SecurityChanged {
    /// The state after the change, or a later one.
    pub(crate) security: Arc<Security>,
    /// The names of the members that have not confirmed the change.
    pub(crate) unconfirmed: Vec<String>,
}

/// A new token, whose secret exists nowhere else.
#[derive(Debug)]
pub(crate) struct IssuedToken {
    pub(crate) token: Token,
    pub(crate) record: TokenRecord,
    pub(crate) changed: SecurityChanged,
}

impl Admin {
    pub(crate) fn who_am_i(&self) -> Result<WhoAmI, AdminError> {
        let principal = self.principal.resolve_again();
        principal.authorize(Action::new("whoami", Right::Connect))?;
        let caller = principal.caller();
        let (token_id, is_encrypted) = (caller.token_id, caller.origin.is_encrypted);
        Ok(WhoAmI { user: principal.user().cloned(), token_id, is_encrypted })
    }

    /// All users, as this node knows them.
    pub(crate) fn users(&self) -> Result<Arc<Security>, AdminError> {
        self.authorize(Action::new("user.list", Right::Admin))?.security()
    }

    pub(crate) fn user(&self, name: &str) -> Result<Arc<User>, AdminError> {
        let security = self.authorize(Action::new("user.show", Right::Admin))?.security()?;
        Ok(Arc::clone(security.user(name).ok_or_else(|| SecurityError::missing_user(name))?))
    }

    /// Creates a user with one token, which expires after `ttl_ms`.
    pub(crate) async fn create_user(
        &self,
        name: Arc<str>,
        (rights, limits): (Rights, RateLimits),
        ttl_ms: Option<u64>,
        timeout: Duration,
    ) -> Result<IssuedToken, AdminError> {
        let change = |token| Change::CreateUser { name, rights, limits, token: Some(token) };
        self.issue_token(change, ttl_ms, timeout).await
    }

    /// Gives a user another token, which expires after `ttl_ms`.
    pub(crate) async fn create_token(
        &self,
        name: Arc<str>,
        ttl_ms: Option<u64>,
        timeout: Duration,
    ) -> Result<IssuedToken, AdminError> {
        self.issue_token(|token| Change::CreateToken { name, token }, ttl_ms, timeout).await
    }

    async fn issue_token(
        &self,
        change: impl FnOnce(TokenRecord) -> Change,
        ttl_ms: Option<u64>,
        timeout: Duration,
    ) -> Result<IssuedToken, AdminError> {
        let token = random::token().map_err(|error| {
            AdminError::Internal(format!(
                "cannot get random numbers from the operating system: {error}"
            ))
        })?;
        let now_ms = self.unix_ms();
        let record = token.record(now_ms, ttl_ms.map(|ttl_ms| now_ms.saturating_add(ttl_ms)));
        match self.change_security(change(record.clone()), timeout).await {
            Ok(changed) => Ok(IssuedToken { token, record, changed }),
            Err(AdminError::Change(error)) if error.kind == ChangeErrorKind::Indeterminate => {
                let message = format!(
                    "{}; if `kvctl user show` lists token {}, nobody has its secret: revoke it, \
                     and use `kvctl token create`",
                    error.message,
                    token.id()
                );
                Err(AdminError::change(error.kind, message))
            }
            Err(error) => Err(error),
        }
    }

    /// Shuts out anonymous and unencrypted clients. Unless forced, it fails while some are active.
    pub(crate) async fn require_security(
        &self,
        is_forced: bool,
        timeout: Duration,
    ) -> Result<SecurityChanged, AdminError> {
        let mut request = SecurityRequest::from(Change::Require);
        request.is_forced = is_forced;
        self.request_security(request, timeout).await
    }

    pub(crate) async fn change_security(
        &self,
        change: Change,
        timeout: Duration,
    ) -> Result<SecurityChanged, AdminError> {
        self.request_security(change.into(), timeout).await
    }

    async fn request_security(
        &self,
        mut request: SecurityRequest,
        timeout: Duration,
    ) -> Result<SecurityChanged, AdminError> {
        let forced = if request.is_forced { ", forced" } else { "" };
        let subject = request.change.subject() + forced;
        let action = Action::new(request.change.action(), Right::Admin).on(&subject);
        let requester = self.requester(&[action]);
        self.administer(action, async |node| {
            let audits_writes = match &request.change {
                Change::AuditWrites { .. } => true,
                Change::Import(import) => !import.audited_writes().is_empty(),
                _ => false,
            };
            // An older node would record nothing, and would drop the setting from the next cluster
            // state that it proposes.
            if audits_writes && node.view().protocol() < SAFE_DEFAULTS_PROTOCOL {
                let message = "writes can be audited with their keys once the cluster has \
                               finished its upgrade; see `kvctl status`";
                return Err(AdminError::change(ChangeErrorKind::Refused, message.to_owned()));
            }
            // Each node records only the requests that it receives. Other nodes without a log warn
            // in their status.
            if matches!(
                request.change,
                Change::Audit { is_on: true, .. } | Change::AuditWrites { .. }
            ) && node.gate.observer.audit_log().is_none()
            {
                let message = format!(
                    "{} has no audit log, and would record nothing; restart every node with \
                     --audit-log FILE first",
                    node.name
                );
                return Err(AdminError::change(ChangeErrorKind::Refused, message));
            }
            if request.change == Change::Require {
                node.announce_clients().await;
            }
            request.has_cluster_key = node.has_cluster_key();
            let proposal = Proposal::new(ClusterChange::Security(request), requester);
            let version = node.propose(proposal, timeout).await?.version;
            let security = Arc::clone(node.view().catalog.security());
            Ok(SecurityChanged { security, unconfirmed: node.unconfirmed(version) })
        })
        .await
    }
}

impl NodeHandle {
    /// The users and the policy. A node without a layout may not have heard of them yet.
    pub(super) fn security(&self) -> Result<Arc<Security>, AdminError> {
        let view = self.view();
        layout_of(&view)?;
        Ok(Arc::clone(view.catalog.security()))
    }

    pub(super) fn has_cluster_key(&self) -> bool {
        self.gate.peer_credentials.has_cluster_key()
    }
}

impl From<SecurityError> for AdminError {
    fn from(error: SecurityError) -> Self {
        ChangeError::from(error).into()
    }
}
