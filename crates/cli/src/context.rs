//! Contexts: named clusters with their connection settings, which `kvctl` and `kvbench` share.
//!
//! A [`ContextFile`] stores them, and a [`Selection`] applies one to a command line. A context
//! names the files that hold secrets, and never a secret itself.

mod file;
mod parse;
mod selection;
#[cfg(test)]
mod tests;

use serde::Serialize;

use crate::{CredentialArgs, Exit, Failure, endpoint};

pub use file::ContextFile;
pub use selection::{Connection, FLAG, Selection, add_flag, flag_values};

const MAX_NAME_BYTES: usize = 64;

/// How to reach one cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Context {
    endpoints: Vec<String>,
    /// Takes the place of the keyspace `default`.
    keyspace: Option<String>,
    /// Its paths are absolute.
    #[serde(flatten)]
    credentials: CredentialArgs,
}

impl Context {
    /// The context with these settings. Relative paths start at the working directory.
    fn new(
        endpoints: Vec<String>,
        keyspace: Option<String>,
        mut credentials: CredentialArgs,
    ) -> Result<Context, Failure> {
        let usage = |message| Failure::new(Exit::Usage, message);
        check_endpoints(&endpoints).map_err(usage)?;
        // This also refuses a secret that was given in place of its file, before it is stored.
        credentials.check_files().map_err(usage)?;
        for (flag, file) in credentials.files_mut() {
            let Some(path) = file else { continue };
            let absolute = std::path::absolute(&*path).ok().filter(|path| path.to_str().is_some());
            *path = absolute.ok_or_else(|| {
                usage(format!("the full path of --{flag} cannot be stored as UTF-8; move the file"))
            })?;
        }
        Ok(Context { endpoints, keyspace, credentials })
    }

    /// Whether it has any setting besides its endpoints.
    fn has_settings(&self) -> bool {
        self.keyspace.is_some() || self.credentials != CredentialArgs::default()
    }

    /// Names its kinds of security: `TLS, token`.
    fn security(&self) -> String {
        let credentials = &self.credentials;
        let has_certificate = credentials.tls_client_cert.is_some();
        let kinds = [
            ("TLS", credentials.tls || credentials.tls_ca.is_some() || has_certificate),
            ("token", credentials.token_file.is_some()),
            ("cluster key", credentials.cluster_key_file.is_some()),
            ("certificate", has_certificate),
        ];
        let used: Vec<_> = kinds.iter().filter(|(_, is_used)| *is_used).map(|it| it.0).collect();
        if used.is_empty() { "none".to_owned() } else { used.join(", ") }
    }
}

/// Checks the name of a context. It cannot start with a capital, as every causal context does, so
/// `kvctl put` can tell the two meanings of `--context` apart.
///
/// # Errors
/// Returns a message that describes the valid names.
pub fn check_name(name: &str) -> Result<(), String> {
    let starts_well = name.starts_with(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit());
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if starts_well && name.len() <= MAX_NAME_BYTES && name.chars().all(is_allowed) {
        return Ok(());
    }
    Err(format!(
        "the name of a context has up to {MAX_NAME_BYTES} letters, digits, `-`, `_` or `.`, and \
         starts with a lower-case letter or a digit"
    ))
}

/// Checks normalised endpoints. The message quotes none, because one may include a password.
fn check_endpoints(endpoints: &[String]) -> Result<(), String> {
    let Ok((_, addresses)) = endpoint::split_cluster_id(endpoints.to_vec()) else {
        return Err("only the id of a single cluster may precede the @ of an endpoint".to_owned());
    };
    let is_address = |address: &String| {
        address.rsplit_once(':').is_some_and(|(host, port)| {
            !host.is_empty() && !host.contains(char::is_whitespace) && port.parse::<u16>().is_ok()
        })
    };
    if addresses.is_empty() || !addresses.iter().all(is_address) {
        return Err("a context needs endpoints of the form HOST or HOST:PORT".to_owned());
    }
    Ok(())
}
