//! How a client secures its connections and proves who it is. `transport/dialer.rs` applies this
//! to every connection.

use core::fmt;
use core::panic::AssertUnwindSafe;
use std::net::IpAddr;
use std::sync::Arc;

use kvorum_tls_client::ClientTls;
use tonic::metadata::AsciiMetadataValue;

use crate::Error;

/// The maximum length of a token. Real ones have 85 characters.
const MAX_TOKEN_BYTES: usize = 1024;
/// The prefix of a token that is derived from the cluster key.
const CLUSTER_KEY_PREFIX: &str = "kvk_";

/// The TLS settings and the token of a client, for its endpoints and for the members that it
/// discovers. By default there is neither: connections are unencrypted, and the user is
/// `anonymous`.
///
/// ```no_run
/// use kvorum_client::{AuthToken, ClientTls, Config, Credentials};
///
/// let credentials = Credentials::new()
///     .tls(ClientTls::with_ca_file("ca.crt".as_ref(), None)?)
///     .token(AuthToken::new(&std::env::var("KVORUM_TOKEN")?)?);
/// let config = Config::new(["db1.example:7400"]).credentials(credentials);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, Default)]
pub struct Credentials {
    /// Unwind safe because it is immutable, which keeps `Config` unwind safe.
    tls: Option<Arc<AssertUnwindSafe<ClientTls>>>,
    token: Option<AuthToken>,
    allows_token_without_tls: bool,
}

/// A bearer token, as `kvctl user create` prints it. `Debug` does not show it.
#[derive(Clone)]
pub struct AuthToken(Arc<str>);

impl Credentials {
    /// Creates credentials without TLS and without a token.
    #[must_use]
    pub fn new() -> Credentials {
        Credentials::default()
    }

    /// Uses TLS for all connections. Each node's certificate must name the host by which the client
    /// reaches it: that of an endpoint, or the one that the node advertises.
    #[must_use]
    pub fn tls(mut self, tls: ClientTls) -> Credentials {
        self.tls = Some(Arc::new(AssertUnwindSafe(tls)));
        self
    }

    /// Sends this token with every call. Without TLS, it goes only to loopback addresses: any other
    /// endpoint is an [`Error::Config`], and other members are reached through the endpoints.
    #[must_use]
    pub fn token(mut self, token: AuthToken) -> Credentials {
        self.token = Some(token);
        self
    }

    /// Sends the token to any address even without TLS, so that anyone on the network path can read
    /// it. The token of a cluster key is never sent in this way.
    #[must_use]
    pub fn token_without_tls(mut self, is_allowed: bool) -> Credentials {
        self.allows_token_without_tls = is_allowed;
        self
    }

    /// Whether a user's token or password may be sent to `host`: with TLS, on loopback, or after
    /// [`Credentials::token_without_tls`].
    #[must_use]
    pub fn may_send_secret_to(&self, host: &str) -> bool {
        self.is_encrypted() || is_loopback(host) || self.allows_token_without_tls
    }

    /// Whether connections use TLS.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.tls.is_some()
    }

    /// The token, if there is one. Call [`Credentials::check_host`] before you send it anywhere.
    #[must_use]
    pub fn auth_token(&self) -> Option<&AuthToken> {
        self.token.as_ref()
    }

    /// The TLS settings, which also apply to a node's other client ports.
    #[must_use]
    pub fn client_tls(&self) -> Option<&ClientTls> {
        self.tls.as_deref().map(|tls| &tls.0)
    }

    /// The value of the `authorization` header, if there is a token.
    pub(crate) fn authorization(&self) -> Option<AsciiMetadataValue> {
        let header = format!("Bearer {}", self.token.as_ref()?.0);
        let mut header: AsciiMetadataValue = header.parse().expect("a token is visible ASCII");
        header.set_sensitive(true);
        Some(header)
    }

    /// Checks that the token may be sent to `host`.
    ///
    /// # Errors
    /// [`Error::Config`] if a connection would reveal the token.
    pub fn check_host(&self, host: &str) -> Result<(), Error> {
        let Some(token) = &self.token else { return Ok(()) };
        // No option covers the cluster key's token: it has all rights and cannot be revoked.
        if token.0.starts_with(CLUSTER_KEY_PREFIX) && !self.is_encrypted() && !is_loopback(host) {
            return Err(Error::Config(format!(
                "the cluster key's token is not sent to {host} without TLS; use TLS (--tls-ca), \
                 or connect to 127.0.0.1 on the node's own machine"
            )));
        }
        if !self.may_send_secret_to(host) {
            return Err(Error::Config(format!(
                "the token is not sent to {host} without TLS; use TLS (--tls-ca), or let the \
                 network read it (--token-without-tls, in Rust Credentials::token_without_tls)"
            )));
        }
        Ok(())
    }
}

impl AuthToken {
    /// Takes the token from `text`, without surrounding white space or a byte-order mark.
    ///
    /// # Errors
    /// [`Error::Config`] unless that leaves 1 to 1,024 visible ASCII characters. The message does
    /// not include the text.
    pub fn new(text: &str) -> Result<AuthToken, Error> {
        let text = text.trim_start_matches('\u{feff}').trim();
        let problem = if text.is_empty() {
            "is empty"
        } else if text.len() > MAX_TOKEN_BYTES {
            "is too long"
        } else if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            "has several lines, spaces or characters other than ASCII"
        } else {
            return Ok(AuthToken(text.into()));
        };
        Err(Error::Config(format!("the token {problem}; use what `kvctl user create` printed")))
    }

    /// The secret text. Never log it.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for AuthToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuthToken(secret)")
    }
}

/// Other names do not count even if they resolve to loopback, because that can change.
fn is_loopback(host: &str) -> bool {
    let address = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    address.map_or(host.eq_ignore_ascii_case("localhost"), |it| it.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Client, Config, Route};

    fn with_token(text: &str) -> Credentials {
        Credentials::new().token(AuthToken::new(text).unwrap())
    }

    #[test]
    fn a_token_is_trimmed_and_a_malformed_one_is_not_quoted() {
        let header = with_token("\u{feff} kvt_1\r\n").authorization().unwrap();
        assert_eq!(header, "Bearer kvt_1");
        for text in ["", " \n", "kvt_1\nkvt_2", "Bearer kvt_1", "kvt_\u{e4}", &"kvt_".repeat(257)] {
            let message = AuthToken::new(text).unwrap_err().to_string();
            assert!(!message.contains("kvt_"), "{message}");
        }
    }

    #[test]
    fn a_token_is_sent_unencrypted_only_to_loopback_unless_that_is_allowed() {
        for host in ["127.0.0.1", "127.8.0.1", "[::1]", "[::ffff:127.0.0.1]", "LocalHost"] {
            assert!(with_token("kvk_1").check_host(host).is_ok(), "{host}");
            assert!(with_token("kvt_1").check_host(host).is_ok(), "{host}");
        }
        for host in ["192.0.2.1", "[2001:db8::1]", "localhost.example", "127.0.0.1.example"] {
            assert!(Credentials::new().check_host(host).is_ok(), "{host}");
            assert!(with_token("kvt_1").check_host(host).is_err(), "{host}");
            assert!(with_token("kvt_1").token_without_tls(true).check_host(host).is_ok(), "{host}");
            let key = with_token("kvk_1").token_without_tls(true);
            assert!(key.check_host(host).is_err(), "{host}");
        }
    }

    #[tokio::test]
    async fn debug_output_omits_the_token() {
        let config = Config::new(["127.0.0.1:1"]).credentials(with_token("kvt_1"));
        // With this route, nothing connects before the first call.
        let text = format!("{:?}", Client::lazy(config.route(Route::Endpoints)).unwrap());
        assert!(text.contains("AuthToken(secret)") && !text.contains("kvt_1"), "{text}");
    }
}
