//! What a client presents, what it may ask for, and why it is turned away. The node decides.

use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use kvorum_node::{ClientOperation, FailureKind, RequestError};

use crate::ApiRequest;
use crate::remote::Remote;

/// What a client presents. It has no `Debug`, because it holds a secret.
#[derive(Clone, Copy)]
pub struct Credentials<'a> {
    pub remote: Option<&'a Remote>,
    pub origin: Origin,
    pub token: Bearer<'a>,
    /// The name in a client certificate that the handshake has verified.
    pub certificate_user: Option<&'a str>,
}

/// A client's connection.
#[derive(Clone, Copy, Debug)]
pub struct Origin {
    pub address: Option<SocketAddr>,
    pub is_encrypted: bool,
}

/// What a front end found in the place of a token.
#[derive(Clone, Copy)]
pub enum Bearer<'a> {
    Absent,
    Text(&'a str),
    /// Something else, such as another authentication scheme.
    Malformed,
}

impl<'a> Bearer<'a> {
    /// Parses `Bearer TOKEN` (RFC 6750, section 2.1). The scheme is case-insensitive.
    pub fn of_headers(mut headers: impl Iterator<Item = &'a [u8]>) -> Self {
        let Some(header) = headers.next() else { return Bearer::Absent };
        let parts = str::from_utf8(header).ok().and_then(|header| header.trim().split_once(' '));
        match parts {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
                if headers.next().is_some() {
                    Bearer::Malformed
                } else {
                    Bearer::Text(token.trim())
                }
            }
            _ => Bearer::Malformed,
        }
    }
}

impl<'a> Credentials<'a> {
    pub fn of(remote: &'a Remote, token: Bearer<'a>) -> Self {
        let origin = Origin { address: remote.address(), is_encrypted: remote.is_encrypted() };
        Self { remote: Some(remote), origin, token, certificate_user: remote.certificate_user() }
    }
}

/// A class of requests that is granted as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// See what every client needs for routing. All users have it, and so has `anonymous` as long
    /// as it has another right.
    Connect,
    /// Get and scan the keys of a keyspace, and inspect their replicas.
    Read,
    /// Put and delete the keys of a keyspace.
    Write,
    /// Create, alter, truncate and drop a keyspace.
    Manage,
    /// See the state of the cluster.
    Monitor,
    /// Change the cluster and its users, and start maintenance.
    Admin,
}

impl fmt::Display for Right {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Connect => "connect",
            Self::Read => "read",
            Self::Write => "write",
            Self::Manage => "manage",
            Self::Monitor => "monitor",
            Self::Admin => "admin",
        })
    }
}

/// A keyspace that a protocol manages for its clients.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The keyspace whose rights apply.
    pub keyspace: &'static str,
    /// The keyspace that holds the data, if it is another.
    pub stored_in: Option<&'static str>,
}

impl Target {
    /// The keyspace that holds the data.
    pub fn storage(self) -> &'static str {
        self.stored_in.unwrap_or(self.keyspace)
    }

    pub fn request(self, timeout: Duration, operation: ClientOperation) -> ApiRequest {
        let mut request = ApiRequest::new(self.keyspace.to_owned(), timeout, operation);
        request.stored_in = self.stored_in;
        request
    }
}

/// Why the API did not let a request start. It refines the [`RequestError`], whose kinds are fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// The credentials are missing or not valid, or the connection must be encrypted.
    Unauthenticated,
    /// The client is on another machine and has no credential, and the node is in protected mode.
    Protected,
    /// The user lacks a right.
    PermissionDenied,
    /// This node does not know the users yet. Another node may accept the request.
    NotReady,
    /// The user has used up a rate limit.
    RateLimited { retry_after_ms: u32 },
}

/// The message is for the client, and never quotes its credentials.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub kind: RefusalKind,
    pub message: String,
}

impl From<Refusal> for RequestError {
    /// What a client makes of a refusal if it does not know the kind: it retries elsewhere only if
    /// another node may decide differently.
    fn from(refusal: Refusal) -> Self {
        let kind = match refusal.kind {
            RefusalKind::Unauthenticated
            | RefusalKind::Protected
            | RefusalKind::PermissionDenied => FailureKind::Invalid,
            RefusalKind::NotReady => FailureKind::Rejected,
            RefusalKind::RateLimited { .. } => FailureKind::Overloaded,
        };
        Self::new(kind, refusal.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse<'a>(headers: &[&'a [u8]]) -> Bearer<'a> {
        Bearer::of_headers(headers.iter().copied())
    }

    #[test]
    fn only_a_missing_header_is_no_token() {
        assert!(matches!(parse(&[]), Bearer::Absent));
        for header in ["Bearer abc", "bearer abc", "BEARER   abc "] {
            assert!(matches!(parse(&[header.as_bytes()]), Bearer::Text("abc")), "{header}");
        }
        for header in [&b""[..], b"Bearer", b"Bearer ", b"abc", b"Basic abc", b"Bearer \xff"] {
            assert!(matches!(parse(&[header]), Bearer::Malformed), "{header:?}");
        }
        assert!(matches!(parse(&[b"Bearer abc", b"Bearer def"]), Bearer::Malformed));
    }
}
