//! Takes a client's credentials from its connection and its `authorization` header, which is the
//! same in gRPC, raw TCP streams and HTTP.

use std::sync::Arc;

use kvorum_frontend::remote::Remote;
use kvorum_frontend::{Bearer, Credentials, Refusal};

use crate::api::{Action, Gate, Method, Principal};

pub(super) const AUTHORIZATION: &str = "authorization";

/// Presents a client to the gate. `headers` are the values of its `authorization` headers.
pub(super) fn admit<'a>(
    gate: &Arc<Gate>,
    remote: &'a Remote,
    headers: impl Iterator<Item = &'a [u8]>,
    action: Action<'_>,
) -> Result<Principal, Refusal> {
    let credentials = Credentials::of(remote, bearer_token(headers));
    let principal = gate.admit(credentials, action)?;
    if principal.method() != Method::Anonymous {
        remote.mark_authenticated();
    }
    Ok(principal)
}

/// Parses `Bearer TOKEN` (RFC 6750, section 2.1). The scheme is case-insensitive.
fn bearer_token<'a>(mut headers: impl Iterator<Item = &'a [u8]>) -> Bearer<'a> {
    let Some(header) = headers.next() else { return Bearer::Absent };
    let parts = str::from_utf8(header).ok().and_then(|header| header.trim().split_once(' '));
    match parts {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
            if headers.next().is_some() { Bearer::Malformed } else { Bearer::Text(token.trim()) }
        }
        _ => Bearer::Malformed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse<'a>(headers: &[&'a [u8]]) -> Bearer<'a> {
        bearer_token(headers.iter().copied())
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
