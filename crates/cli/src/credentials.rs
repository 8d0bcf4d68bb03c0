//! The flags for TLS and authentication, and the files that they name.

use std::path::{Path, PathBuf};

use clap::builder::BoolishValueParser;
use kvorum_auth::{Token, parse_cluster_keys};
use kvorum_client::{AuthToken, ClientTls, Credentials, IdentityFiles};

use crate::{Exit, Failure};

/// Not a flag: other users of a machine can read a command line, and clap shows the values of
/// variables in its help.
pub(crate) const TOKEN_VARIABLE: &str = "KVORUM_TOKEN";
/// How much of a token or key file is read. The wrong file could be of any size.
const MAX_FILE_BYTES: u64 = 64 * 1024;
const HEADING: &str = "Security options";

// The variables differ from those of `kvnode`, so that a node's environment does not turn every
// command in its container into one by an administrator.
#[derive(Debug, Clone, Default, PartialEq, Eq, clap::Args, serde::Serialize)]
#[expect(missing_docs, reason = "clap would use a doc comment as the help of the command")]
pub struct CredentialArgs {
    /// Use TLS, and trust the certificates in this PEM file
    #[arg(long, value_name = "FILE", env = "KVORUM_TLS_CA", global = true, help_heading = HEADING)]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Use TLS, and trust the system's root certificates unless --tls-ca is given
    #[arg(long, global = true, help_heading = HEADING)]
    pub(crate) tls: bool,
    /// Read the token from this file instead of the variable KVORUM_TOKEN
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    pub(crate) token_file: Option<PathBuf>,
    /// Send the token to other machines even without TLS, where the network can read it
    #[arg(
        long,
        env = "KVORUM_TOKEN_WITHOUT_TLS",
        value_parser = BoolishValueParser::new(),
        global = true,
        help_heading = HEADING
    )]
    pub(crate) token_without_tls: bool,
    /// Act as an admin with the nodes' cluster key; needs TLS, except on loopback
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    pub(crate) cluster_key_file: Option<PathBuf>,
    /// Use TLS, and present this certificate, whose common name is the user
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    pub(crate) tls_client_cert: Option<PathBuf>,
    /// Private key of --tls-client-cert, if it is not in the same file
    #[arg(long, value_name = "FILE", global = true, help_heading = HEADING)]
    pub(crate) tls_client_key: Option<PathBuf>,
}

impl CredentialArgs {
    /// Reads the files that the flags name, and `KVORUM_TOKEN` if no flag supplies a token.
    ///
    /// # Errors
    /// [`Exit::Usage`] if flags conflict or a file is unusable. Messages never include a secret.
    pub fn load(&self) -> Result<Credentials, Failure> {
        let variable = std::env::var_os(TOKEN_VARIABLE).unwrap_or_default();
        let usage = |message| Failure::new(Exit::Usage, message);
        let mut credentials = Credentials::new().token_without_tls(self.token_without_tls);
        if let Some(tls) = self.load_tls().map_err(usage)? {
            credentials = credentials.tls(tls);
        }
        if let Some(token) = self.load_token(&variable.to_string_lossy()).map_err(usage)? {
            credentials = credentials.token(token);
        }
        Ok(credentials)
    }

    /// Reads the files that the flags name, as [`Self::load`] would.
    pub(crate) fn check_files(&self) -> Result<(), String> {
        self.load_tls()?;
        self.load_token("").map(drop)
    }

    /// The flags that name files, by their long names.
    pub(crate) fn files_mut(&mut self) -> [(&'static str, &mut Option<PathBuf>); 5] {
        [
            ("tls-ca", &mut self.tls_ca),
            ("token-file", &mut self.token_file),
            ("cluster-key-file", &mut self.cluster_key_file),
            ("tls-client-cert", &mut self.tls_client_cert),
            ("tls-client-key", &mut self.tls_client_key),
        ]
    }

    /// The flags without a value, by their long names.
    pub(crate) fn switches_mut(&mut self) -> [(&'static str, &mut bool); 2] {
        [("tls", &mut self.tls), ("token-without-tls", &mut self.token_without_tls)]
    }

    // Combinations are checked here, because clap misses those that span a subcommand's name.
    fn load_tls(&self) -> Result<Option<ClientTls>, String> {
        let identity = match (&self.tls_client_cert, &self.tls_client_key) {
            (Some(cert), key) => Some(IdentityFiles::new(cert, key.as_ref().unwrap_or(cert))),
            (None, Some(_)) => return Err("--tls-client-key needs --tls-client-cert".into()),
            (None, None) => None,
        };
        let tls = match &self.tls_ca {
            Some(ca) => ClientTls::with_ca_file(ca, identity.as_ref()),
            None if self.tls || identity.is_some() => {
                ClientTls::with_system_roots(identity.as_ref())
            }
            None => return Ok(None),
        };
        tls.map(Some).map_err(|error| error.to_string())
    }

    fn load_token(&self, variable: &str) -> Result<Option<AuthToken>, String> {
        let (text, source) = match (&self.token_file, &self.cluster_key_file) {
            (Some(_), Some(_)) => {
                return Err("give either --token-file or --cluster-key-file, not both".into());
            }
            (Some(path), None) => (read(path, "--token-file")?, path.display().to_string()),
            (None, Some(path)) => (cluster_key_token(path)?, path.display().to_string()),
            (None, None) if variable.is_empty() => return Ok(None),
            (None, None) => (variable.to_owned(), TOKEN_VARIABLE.to_owned()),
        };
        // The key itself must never be sent.
        if Token::from_cluster_key_file(&text).is_some() {
            return Err(format!(
                "{source} holds a cluster key, not a token; use --cluster-key-file"
            ));
        }
        AuthToken::new(&text).map(Some).map_err(|error| format!("cannot use {source}: {error}"))
    }
}

/// Derives the token from the file's first key, which is the one that the nodes use.
fn cluster_key_token(path: &Path) -> Result<String, String> {
    let keys = parse_cluster_keys(&read(path, "--cluster-key-file")?).map_err(|problem| {
        let path = path.display();
        format!("{path} (--cluster-key-file) {problem}; use the file that the nodes have")
    })?;
    Ok(Token::from_cluster_key(&keys[0]).expose().to_owned())
}

/// Whether `text` is a token or a cluster key.
pub(crate) fn is_secret(text: &str) -> bool {
    text.parse::<Token>().is_ok() || Token::from_cluster_key_file(text).is_some()
}

/// Reads a small text file in any encoding that editors and shells produce.
fn read(path: &Path, flag: &str) -> Result<String, String> {
    let name = path.to_string_lossy();
    let unreadable = |error: &dyn std::error::Error| {
        if is_secret(&name) {
            format!("{flag} takes the name of a file, not the secret itself")
        } else {
            format!("cannot read {name} ({flag}): {error}")
        }
    };
    kvorum_textfile::read_to_string(path, MAX_FILE_BYTES).map_err(|error| unreadable(&error))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Loads the token with `content` in the file that `flag` sets.
    fn load(flag: fn(PathBuf) -> CredentialArgs, content: &[u8]) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, content).unwrap();
        let token = flag(file.path().into()).load_token("kvt_variable")?;
        Ok(token.unwrap().expose().to_owned())
    }

    fn token_file(path: PathBuf) -> CredentialArgs {
        CredentialArgs { token_file: Some(path), ..CredentialArgs::default() }
    }

    fn key_file(path: PathBuf) -> CredentialArgs {
        CredentialArgs { cluster_key_file: Some(path), ..CredentialArgs::default() }
    }

    #[test]
    fn a_token_file_is_read_as_people_save_it_and_overrides_the_variable() {
        let utf16: Vec<u8> =
            "\u{feff}kvt_1\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for saved in [&b"kvt_1"[..], b"kvt_1\n", b"\xef\xbb\xbfkvt_1\r\n", b"\n kvt_1 \n\n", &utf16]
        {
            assert_eq!(load(token_file, saved).as_deref(), Ok("kvt_1"));
        }
        assert!(load(token_file, b"\n").unwrap_err().contains("is empty"));
        let from_variable = |text| CredentialArgs::default().load_token(text).unwrap();
        assert_eq!(from_variable("kvt_2\n").unwrap().expose(), "kvt_2");
        assert!(from_variable("").is_none());
    }

    #[test]
    fn the_first_cluster_key_gives_the_token() {
        let keys = format!("\u{feff}# new\r\n{}\r\n{}\r\n", "aB".repeat(32), "cd".repeat(32));
        let expected = Token::from_cluster_key(&[0xab; 32]);
        assert_eq!(load(key_file, keys.as_bytes()).as_deref(), Ok(expected.expose()));
        assert!(load(key_file, b"abab\n").unwrap_err().contains("64 hexadecimal digits"));
    }

    #[test]
    fn a_secret_in_the_wrong_place_is_neither_used_nor_shown() {
        let key = "ab".repeat(32);
        let token = Token::from_random([0xab; 32]);
        for (error, expected) in [
            (load(token_file, key.as_bytes()).unwrap_err(), "use --cluster-key-file"),
            (token_file(token.expose().into()).load_token("").unwrap_err(), "name of a file"),
            (key_file((&key).into()).load_token("").unwrap_err(), "name of a file"),
        ] {
            assert!(error.contains(expected) && !error.contains(&key), "{error}");
        }
    }
}
