//! An endpoint with its login, and TCP or TLS connections to it. Kvorum's own client, and the
//! drivers of etcd and Cassandra, open their connections themselves.

use std::fmt;

use kvorum_client::{Credentials, Error};
use kvorum_tls_client::Protocol;
use percent_encoding::percent_decode_str;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// `HOST:PORT`, or `USER:PASSWORD@HOST:PORT` with both parts percent-encoded. `Debug` shows only
/// the address.
#[derive(Clone)]
pub(super) struct Endpoint {
    pub(super) address: String,
    pub(super) user: Option<String>,
    pub(super) password: Option<String>,
}

pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

impl Endpoint {
    pub(super) fn parse(text: &str) -> Endpoint {
        let (login, address) = text.rsplit_once('@').unwrap_or(("", text));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let decoded = |part: &str| {
            let part = percent_decode_str(part).decode_utf8_lossy();
            if part.is_empty() { None } else { Some(part.into_owned()) }
        };
        Endpoint { address: address.to_owned(), user: decoded(user), password: decoded(password) }
    }

    pub(super) fn host(&self) -> &str {
        self.address.rsplit_once(':').map_or(&self.address, |(host, _)| host)
    }

    /// Fails if the network could read the password.
    pub(super) fn check_password(&self, credentials: &Credentials) -> Result<(), String> {
        if self.password.is_some() && !credentials.may_send_secret_to(self.host()) {
            return Err(format!(
                "the password is not sent to {} without TLS; use TLS (--tls-ca), or let the \
                 network read it (--token-without-tls)",
                self.host()
            ));
        }
        Ok(())
    }

    /// The password, or else the token. Fails if the network could read it.
    pub(super) fn secret<'a>(
        &'a self,
        credentials: &'a Credentials,
    ) -> Result<Option<&'a str>, Error> {
        if let Some(password) = &self.password {
            self.check_password(credentials).map_err(Error::Config)?;
            return Ok(Some(password));
        }
        credentials.check_host(self.host())?;
        Ok(credentials.auth_token().map(kvorum_client::AuthToken::expose))
    }

    /// Opens a connection, with TLS if the credentials have it. There is no timeout.
    pub(super) async fn dial(
        &self,
        credentials: &Credentials,
        protocol: Protocol,
    ) -> Result<Box<dyn Stream>, Error> {
        let failed = |error: std::io::Error| self.no_connection(&error);
        let stream = TcpStream::connect(&self.address).await.map_err(failed)?;
        // Otherwise a request could wait for the acknowledgement of the one before it.
        stream.set_nodelay(true).map_err(failed)?;
        let Some(tls) = credentials.client_tls() else { return Ok(Box::new(stream)) };
        let host = self.host().trim_start_matches('[').trim_end_matches(']');
        match tls.connect(host, protocol, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) => Err(self.no_connection(&error)),
        }
    }

    /// The error of a request that was never sent.
    pub(super) fn no_connection(&self, cause: &dyn fmt::Display) -> Error {
        Error::Rejected { endpoint: self.address.clone(), message: cause.to_string() }
    }

    /// The error of a login that the server has refused.
    pub(super) fn login_failed(&self, reply: &dyn fmt::Display) -> Error {
        let message = format!("the login failed: {reply}; check the token or the password");
        Error::Invalid { endpoint: self.address.clone(), message }
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::AuthToken;

    use super::*;

    #[test]
    fn a_login_is_split_from_the_address() {
        let endpoint = Endpoint::parse("ada:p%40ss:word@[::1]:7403");
        assert_eq!((&endpoint.address[..], endpoint.host()), ("[::1]:7403", "[::1]"));
        assert_eq!(endpoint.user.as_deref(), Some("ada"));
        assert_eq!(endpoint.password.as_deref(), Some("p@ss:word"));
        assert_eq!(format!("{endpoint:?}"), "[::1]:7403");
        assert_eq!(Endpoint::parse(":secret@db1:1").user, None);
    }

    #[test]
    fn a_secret_goes_only_to_loopback_unless_that_is_allowed() {
        let credentials = Credentials::new().token(AuthToken::new("kvt_1").unwrap());
        let allowed = credentials.clone().token_without_tls(true);
        for (login, secret) in [("", "kvt_1"), (":kvt_2@", "kvt_2")] {
            let local = Endpoint::parse(&format!("{login}127.0.0.1:7403"));
            assert_eq!(local.secret(&credentials).unwrap(), Some(secret));
            let remote = Endpoint::parse(&format!("{login}db1.example:7403"));
            let refusal = remote.secret(&credentials).unwrap_err().to_string();
            assert!(refusal.contains("--token-without-tls") && !refusal.contains("kvt_"));
            assert_eq!(remote.secret(&allowed).unwrap(), Some(secret));
        }
    }
}
