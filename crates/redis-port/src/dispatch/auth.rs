//! Logs a connection in: with `AUTH`, or at its first command with its certificate or as
//! `anonymous`. Waiting for that command keeps a client that is about to send `AUTH` from being
//! recorded as refused.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_frontend::{Bearer, Principal, Refusal, RefusalKind, memory};
use kvorum_redis::Error;
use kvorum_redis::resp::Limits;

use super::Dispatcher;
use crate::fault::refusal_error;
use crate::jobs::Jobs;
use crate::server::Server;
use crate::settings::RedisPort;
use crate::shared::client::ClientState;

/// The name that Redis clients send if they are given only a password.
const DEFAULT_USER: &[u8] = b"default";

const NO_AUTH: Error = Error::fixed("NOAUTH Authentication required.");
const WRONG_PASSWORD: Error =
    Error::fixed("WRONGPASS invalid username-password pair or user is disabled.");
/// Libraries compare the whole text with that of Redis.
const NO_PASSWORD: Error = Error::fixed(
    "ERR AUTH <password> called without any password configured for the default user. Are you \
     sure your configuration is correct?",
);
const NEEDS_TLS: Error = Error::fixed(
    "NOAUTH this cluster requires TLS, and the connection is not encrypted; connect with rediss:// \
     or redis-cli --tls",
);

pub(super) struct Login {
    principal: Arc<dyn Principal>,
    pub(super) jobs: Jobs,
    /// The jobs have not been polled, and so cannot wake the task yet.
    is_new: bool,
}

impl Dispatcher {
    fn is_logged_in(&self) -> bool {
        self.login.is_some()
    }

    /// Whether the client has logged in since the last call, so that a poll is due.
    pub(crate) fn take_new_login(&mut self) -> bool {
        self.login.as_mut().is_some_and(|login| std::mem::take(&mut login.is_new))
    }

    /// The limits of the next request.
    pub(crate) fn limits(&self) -> Limits {
        let needs_no_token =
            || !self.has_failed_login && self.server.host.accepts_without_token(&self.remote);
        if !self.is_logged_in() && !needs_no_token() {
            return Limits::UNAUTHENTICATED;
        }
        let memory::Limits { buffers, value, .. } = self.server.shared.memory.current_limits();
        let mut limits = Limits::DEFAULT;
        limits.request_bytes = limits.request_bytes.max(value + limits.inline_bytes).min(buffers);
        limits.arguments = limits.arguments.min(buffers / 64);
        limits
    }

    /// Why the connection must end, once its credentials are no longer accepted.
    pub(crate) fn revocation(&self) -> Option<Error> {
        self.login.as_ref()?.jobs.revocation()
    }

    /// The client of a command that is not allowed before authentication.
    pub(super) fn principal(&self) -> &dyn Principal {
        &*self.login.as_ref().expect("the command follows a login").principal
    }

    pub(super) fn require_login(&mut self) -> Result<(), Error> {
        self.require_login_or(NO_AUTH)
    }

    /// Logs in without a token, unless the client is logged in. Fails with `error` if it needs one.
    pub(super) fn require_login_or(&mut self, error: Error) -> Result<(), Error> {
        if self.is_logged_in() {
            return Ok(());
        }
        if self.has_failed_login {
            return Err(self.unauthenticated(error));
        }
        let admitted = self.server.host.authenticate(&self.remote, Bearer::Absent, None);
        self.log_in(admitted.map_err(|refusal| self.refused(&refusal, error))?);
        Ok(())
    }

    /// After a failure, the client keeps a user that it had proved to be. It stays `anonymous` only
    /// in a cluster without users.
    pub(super) fn authenticate(&mut self, user: Option<&Bytes>, token: &[u8]) -> Result<(), Error> {
        let token = str::from_utf8(token).map_or(Bearer::Malformed, Bearer::Text);
        let named = user.map(|user| &user[..]).filter(|user| *user != DEFAULT_USER);
        match self.server.host.authenticate(&self.remote, token, named) {
            // A cluster without users ignores tokens. A client must not conclude from `OK` that its
            // password protects the data. Like Redis, only the user `default` takes any password.
            Ok(principal) if principal.is_anonymous() && user.is_none() => Err(NO_PASSWORD),
            Ok(principal) if principal.is_anonymous() && named.is_some() => Err(WRONG_PASSWORD),
            Ok(principal) => {
                self.log_in(principal);
                Ok(())
            }
            Err(refusal) => {
                if self.login.as_ref().is_some_and(|login| login.principal.is_anonymous()) {
                    self.log_out();
                }
                self.has_failed_login = true;
                Err(self.refused(&refusal, WRONG_PASSWORD))
            }
        }
    }

    /// Drops the running jobs wherever they are, so that they make no further request.
    pub(super) fn drop_jobs(&mut self) {
        if let Some(login) = &self.login {
            self.log_in(Arc::clone(&login.principal));
        }
    }

    fn log_in(&mut self, principal: Arc<dyn Principal>) {
        self.log_out();
        let Server { shared, shard, discovery, .. } = &*self.server;
        let cluster =
            if self.client.port == RedisPort::Cluster { Some(Arc::clone(discovery)) } else { None };
        let state = ClientState::open(
            Arc::clone(shared),
            *shard,
            self.remote.clone(),
            Arc::clone(&principal),
            self.account.clone(),
            cluster,
        );
        self.login = Some(Login { principal, jobs: Jobs::new(state), is_new: true });
    }

    fn log_out(&mut self) {
        self.has_lost_watch |= self.login.take().is_some_and(|login| login.jobs.is_watching());
    }

    /// Clients match Redis's texts, so `usual` replaces the reason for wrong credentials.
    fn refused(&self, refusal: &Refusal, usual: Error) -> Error {
        match refusal.kind {
            RefusalKind::Unauthenticated => self.unauthenticated(usual),
            _ => refusal_error(refusal),
        }
    }

    fn unauthenticated(&self, usual: Error) -> Error {
        let needs_tls = !self.remote.is_encrypted() && self.server.host.requires_tls();
        if needs_tls { NEEDS_TLS } else { usual }
    }
}
