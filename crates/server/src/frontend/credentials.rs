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
    let credentials = Credentials::of(remote, Bearer::of_headers(headers));
    let principal = gate.admit(credentials, action)?;
    remote.labels().user = principal.user_name().cloned();
    if principal.method() != Method::Anonymous {
        remote.mark_authenticated();
    }
    Ok(principal)
}
