//! Calls that manage users, tokens and the security policy. The types are in `security/users.rs`,
//! and the status of all members in `security/status.rs`.

pub(crate) mod status;
pub(crate) mod users;

use core::time::Duration;

use kvorum_wire::v1;
use kvorum_wire::v1::security_client::SecurityClient;
use tonic::{Response, Status};

use self::users::{Identity, IssuedToken, LimitChange, NewUser, Rights, SecurityChange, User};
use crate::admin::{calls, change};
use crate::convert::millis;
use crate::transport::channel::Channel;
use crate::{Client, Error};

type Service = SecurityClient<Channel>;

impl Client {
    /// Returns the user that this client's credentials identify. Needs no right.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status); [`Error::Unauthenticated`] if the credentials
    /// are not accepted.
    pub async fn who_am_i(&self) -> Result<Identity, Error> {
        let call = async |mut node: Service| node.who_am_i(v1::WhoAmIRequest {}).await;
        self.read_security(call).await.map(Identity::from_wire)
    }

    /// Lists all users by name, including `anonymous`. Like all changes to users and to the policy,
    /// this needs the right `admin`.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status).
    pub async fn users(&self) -> Result<Vec<User>, Error> {
        let call = async |mut node: Service| node.list_users(v1::ListUsersRequest {}).await;
        Ok(self.read_security(call).await?.users.into_iter().map(User::from_wire).collect())
    }

    /// Returns one user.
    ///
    /// # Errors
    /// As [`Admin::status`](crate::Admin::status); [`Error::NotFound`] if there is no such user.
    pub async fn user(&self, name: &str) -> Result<User, Error> {
        let call = async |mut node: Service| {
            node.show_user(v1::ShowUserRequest { name: name.into() }).await
        };
        self.read_security(call).await.map(User::from_wire)
    }

    /// Creates a user with one token. On return, the token works on every node that is up.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`](crate::Admin::create_keyspace); [`Error::Invalid`] if the name
    /// is in use. After [`Error::Indeterminate`] the user may exist with a token that nobody knows:
    /// call [`Client::create_token`].
    pub async fn create_user(&self, new: &NewUser) -> Result<IssuedToken, Error> {
        let call =
            async |mut node: Service, timeout_ms| node.create_user(new.to_wire(timeout_ms)).await;
        IssuedToken::from_wire(self.change_security(call).await?)
    }

    /// Removes a user and its tokens.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`](crate::Admin::create_keyspace); [`Error::NotFound`] if there
    /// is no such user, and [`Error::Invalid`] if nobody could manage the cluster afterwards.
    pub async fn drop_user(&self, name: &str) -> Result<SecurityChange, Error> {
        let call = async |mut node: Service, timeout_ms| {
            node.drop_user(v1::DropUserRequest { name: name.into(), timeout_ms }).await
        };
        self.change_security(call).await.map(SecurityChange::from_wire)
    }

    /// Adds rights to a user.
    ///
    /// # Errors
    /// As [`Client::drop_user`].
    pub async fn grant_rights(&self, user: &str, rights: &Rights) -> Result<SecurityChange, Error> {
        let call = async |mut node: Service, timeout_ms| {
            node.grant_rights(rights.change_of(user, timeout_ms)).await
        };
        self.change_security(call).await.map(SecurityChange::from_wire)
    }

    /// Removes rights from a user.
    ///
    /// # Errors
    /// As [`Client::drop_user`]; [`Error::Invalid`] if the user would keep one of them through a
    /// wider right.
    pub async fn revoke_rights(
        &self,
        user: &str,
        rights: &Rights,
    ) -> Result<SecurityChange, Error> {
        let call = async |mut node: Service, timeout_ms| {
            node.revoke_rights(rights.change_of(user, timeout_ms)).await
        };
        self.change_security(call).await.map(SecurityChange::from_wire)
    }

    /// Changes a user's rate limits.
    ///
    /// # Errors
    /// As [`Client::drop_user`].
    pub async fn limit_user(
        &self,
        user: &str,
        change: LimitChange,
    ) -> Result<SecurityChange, Error> {
        let call = async |mut node: Service, timeout_ms| {
            node.set_limits(change.to_wire(user, timeout_ms)).await
        };
        self.change_security(call).await.map(SecurityChange::from_wire)
    }

    /// Gives a user another token, which expires after `ttl` if that is set.
    ///
    /// # Errors
    /// As [`Client::drop_user`].
    pub async fn create_token(
        &self,
        user: &str,
        ttl: Option<Duration>,
    ) -> Result<IssuedToken, Error> {
        let call = async |mut node: Service, timeout_ms| {
            let (user, ttl_ms) = (user.into(), ttl_ms(ttl));
            node.create_token(v1::CreateTokenRequest { user, ttl_ms, timeout_ms }).await
        };
        IssuedToken::from_wire(self.change_security(call).await?)
    }

    /// Removes the token with this [id](crate::TokenInfo::id), and ends the sessions that use it.
    ///
    /// # Errors
    /// As [`Client::drop_user`].
    pub async fn revoke_token(&self, id: &str) -> Result<SecurityChange, Error> {
        let call = async |mut node: Service, timeout_ms| {
            node.revoke_token(v1::RevokeTokenRequest { id: id.into(), timeout_ms }).await
        };
        self.change_security(call).await.map(SecurityChange::from_wire)
    }

    /// Starts or stops recording reads and writes in the audit log. `keyspaces` is a name, or a
    /// prefix followed by `*`. Stopping also ends [`Self::audit_writes`].
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`](crate::Admin::create_keyspace).
    pub async fn set_audit(&self, keyspaces: &str, enabled: bool) -> Result<SecurityChange, Error> {
        let call = async |mut node: Service, timeout_ms| {
            let keyspaces = keyspaces.into();
            node.set_audit(v1::SetAuditRequest { keyspaces, enabled, timeout_ms }).await
        };
        self.change_security(call).await.map(SecurityChange::from_wire)
    }

    /// Starts recording each write in the audit log, with its command and key. `keyspaces` is as
    /// for [`Self::set_audit`].
    ///
    /// # Errors
    /// As [`Self::set_audit`], and while the cluster has not finished its upgrade.
    pub async fn audit_writes(&self, keyspaces: &str) -> Result<SecurityChange, Error> {
        let call = async |mut node: Service, timeout_ms| {
            let keyspaces = keyspaces.into();
            node.audit_writes(v1::AuditWritesRequest { keyspaces, timeout_ms }).await
        };
        self.change_security(call).await.map(SecurityChange::from_wire)
    }

    /// Takes all rights from `anonymous`, and requires TLS of clients.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`](crate::Admin::create_keyspace); [`Error::Invalid`] if the
    /// cluster lacks a key, a certificate or an admin, or if active clients would be shut out and
    /// `force` is false.
    pub async fn require_security(&self, force: bool) -> Result<SecurityChange, Error> {
        let call = async |mut node: Service, timeout_ms| {
            node.require(v1::RequireRequest { force, timeout_ms }).await
        };
        self.change_security(call).await.map(SecurityChange::from_wire)
    }

    /// Undoes [`Client::require_security`]. With `tls_only`, `anonymous` stays without rights.
    ///
    /// # Errors
    /// As [`Admin::create_keyspace`](crate::Admin::create_keyspace).
    pub async fn relax_security(&self, tls_only: bool) -> Result<SecurityChange, Error> {
        let call = async |mut node: Service, timeout_ms| {
            node.relax(v1::RelaxRequest { tls_only, timeout_ms }).await
        };
        self.change_security(call).await.map(SecurityChange::from_wire)
    }

    async fn read_security<T>(
        &self,
        call: impl AsyncFn(Service) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let core = self.core();
        let answer = calls::ask_on(&core.routes, core.config.timeout, service, call).await;
        answer.map(|(_, answer)| answer)
    }

    async fn change_security<T>(
        &self,
        call: impl AsyncFn(Service, u32) -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        let core = self.core();
        change::change(&core.routes, core.config.timeout, service, call).await
    }
}

fn service(channel: Channel) -> Service {
    SecurityClient::new(channel).max_decoding_message_size(calls::MAX_RESPONSE_BYTES)
}

/// Encodes a token's lifetime. Never returns 0 for one that is set, which would mean no expiry.
fn ttl_ms(ttl: Option<Duration>) -> u64 {
    ttl.map_or(0, |ttl| millis(ttl).max(1))
}

/// Decodes a number for which 0 means none.
fn nonzero(number: u64) -> Option<u64> {
    (number > 0).then_some(number)
}
