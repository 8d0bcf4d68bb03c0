//! Logs a connection in: with `AUTH`, or at its first command with its certificate or as
//! `anonymous`. Waiting for that command keeps a client that is about to send `AUTH` from being
//! recorded as refused.

use std::sync::Arc;

use bytes::Bytes;
use kvorum_redis::Error;
use kvorum_redis::resp::Limits;

use super::Dispatcher;
use crate::api::data::SESSION;
use crate::api::{Bearer, Credentials, Method, Origin, Principal, Refusal, RefusalKind};
use crate::config::RedisPort;
use crate::frontend::redis::store::{Store, refusal_error};

/// The name that Redis clients send if they are given only a password.
const DEFAULT_USER: &[u8] = b"default";

const NO_AUTH: Error = Error::fixed("NOAUTH Authentication required.");
const WRONG_PASSWORD: Error =
    Error::fixed("WRONGPASS invalid username-password pair or user is disabled.");
const NEEDS_TLS: Error = Error::fixed(
    "NOAUTH this cluster requires TLS, and the connection is not encrypted; connect with rediss:// \
     or redis-cli --tls",
);

pub(super) struct Login {
    principal: Principal,
    pub(super) store: Store,
    /// The store has not been polled, and so cannot wake the task yet.
    is_new: bool,
}

impl Dispatcher {
    fn is_logged_in(&self) -> bool {
        self.login.is_some()
    }

    /// Whether the client has logged in since the last call, so that a poll is due.
    pub(in crate::frontend::redis) fn take_new_login(&mut self) -> bool {
        self.login.as_mut().is_some_and(|login| std::mem::take(&mut login.is_new))
    }

    /// The limits of the next request.
    pub(in crate::frontend::redis) fn limits(&self) -> Limits {
        let needs_no_token = || {
            let credentials = self.credentials(Bearer::Absent);
            !self.has_failed_login && self.server.node.gate.accepts(credentials, SESSION)
        };
        if self.is_logged_in() || needs_no_token() {
            self.server.store.memory.limits.request()
        } else {
            Limits::UNAUTHENTICATED
        }
    }

    /// Why the connection must end, once its credentials are no longer accepted.
    pub(in crate::frontend::redis) fn revocation(&self) -> Option<Error> {
        self.login.as_ref()?.store.refusal().map(refusal_error)
    }

    /// The client of a command that is not allowed before authentication.
    pub(super) fn principal(&self) -> &Principal {
        &self.login.as_ref().expect("the command follows a login").principal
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
        let admitted = self.server.node.gate.admit(self.credentials(Bearer::Absent), SESSION);
        self.log_in(admitted.map_err(|refusal| self.refused(&refusal, error))?);
        Ok(())
    }

    /// After a failure, the client keeps a user that it had proved to be, but not `anonymous`.
    pub(super) fn authenticate(&mut self, user: Option<&Bytes>, token: &[u8]) -> Result<(), Error> {
        let token = str::from_utf8(token).map_or(Bearer::Malformed, Bearer::Text);
        let (gate, credentials) = (&self.server.node.gate, self.credentials(token));
        let admitted = match user.filter(|user| *user != DEFAULT_USER) {
            Some(user) => gate.admit_user(credentials, user, SESSION),
            None => gate.admit(credentials, SESSION),
        };
        match admitted {
            Ok(principal) => {
                self.log_in(principal);
                Ok(())
            }
            Err(refusal) => {
                if self.login.as_ref().is_some_and(|it| it.principal.method() == Method::Anonymous)
                {
                    self.log_out();
                }
                self.has_failed_login = true;
                Err(self.refused(&refusal, WRONG_PASSWORD))
            }
        }
    }

    fn log_in(&mut self, principal: Principal) {
        self.log_out();
        if principal.method() != Method::Anonymous {
            self.remote.mark_authenticated();
        }
        self.client.set_user(&principal);
        let cluster =
            (self.client.port == RedisPort::Cluster).then(|| Arc::clone(&self.server.discovery));
        let store = Store::open(
            principal.clone(),
            Arc::clone(&self.server.store),
            self.account.clone(),
            cluster,
        );
        self.login = Some(Login { principal, store, is_new: true });
    }

    fn log_out(&mut self) {
        self.has_lost_watch |= self.login.take().is_some_and(|login| login.store.is_watching());
    }

    fn credentials<'a>(&'a self, token: Bearer<'a>) -> Credentials<'a> {
        let remote = &self.remote;
        let origin = Origin { address: remote.address(), is_encrypted: remote.is_encrypted() };
        Credentials { origin, token, certificate_user: remote.certificate_user() }
    }

    /// Clients match Redis's texts, so `usual` replaces the reason for wrong credentials.
    fn refused(&self, refusal: &Refusal, usual: Error) -> Error {
        match refusal.kind {
            RefusalKind::Unauthenticated => self.unauthenticated(usual),
            _ => refusal_error(refusal),
        }
    }

    fn unauthenticated(&self, usual: Error) -> Error {
        let needs_tls = !self.remote.is_encrypted() && self.server.node.gate.requires_tls();
        if needs_tls { NEEDS_TLS } else { usual }
    }
}
