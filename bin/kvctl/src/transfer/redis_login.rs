//! The password and the TLS settings of the Redis server that an import reads or an export fills.

use std::path::Path;

use kvorum_bulk::RedisUrl;
use kvorum_cli::{Exit, Failure};
use kvorum_client::{ClientTls, IdentityFiles};
use kvorum_inspect::internal::transfer::redis::PASSWORD_VARIABLE;

use crate::args;

/// Takes the password from the environment, unless the URL has one.
pub(super) fn with_password(url: RedisUrl) -> RedisUrl {
    match std::env::var_os(PASSWORD_VARIABLE).filter(|text| !text.is_empty()) {
        Some(password) => url.or_password(args::bytes(password)),
        None => url,
    }
}

/// Loads the TLS files for a `rediss://` URL. Without `key`, the key is in the file `cert`.
pub(super) fn tls(
    url: &RedisUrl,
    ca: Option<&Path>,
    cert: Option<&Path>,
    key: Option<&Path>,
) -> Result<Option<ClientTls>, Failure> {
    if !url.is_tls() {
        return Ok(None);
    }
    let identity = cert.map(|cert| IdentityFiles::new(cert, key.unwrap_or(cert)));
    let tls = match ca {
        Some(ca) => ClientTls::with_ca_file(ca, identity.as_ref()),
        None => ClientTls::with_system_roots(identity.as_ref()),
    };
    tls.map(Some).map_err(|error| Failure::new(Exit::Usage, error.to_string()))
}
