//! The files of a secure local cluster, and the steps that make it require TLS and tokens.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvorum_auth::Token;
use kvorum_client::{AuthToken, Client, Credentials, NewUser, Rights};
use kvorum_tls::{CertificateDir, ClientTls};

use crate::shell::quoted;
use crate::{Directory, Error, readiness};

const SUBDIRECTORY: &str = "secure";
const CLUSTER_KEY: &str = "cluster.key";
const TOKEN: &str = "admin.token";
const ADMIN: &str = "admin";
const HOSTS: [&str; 3] = ["127.0.0.1", "::1", "localhost"];
/// The certificate is renewed at every start.
const VALIDITY: Duration = Duration::from_hours(365 * 24);
const MAX_FILE_BYTES: u64 = 64 << 10;

/// The CA, certificate, cluster key and admin token of a secure cluster, in its directory `secure`.
#[derive(Debug, Clone)]
pub struct Secrets {
    /// Absolute, so that settings and printed commands work in any working directory.
    dir: PathBuf,
}

impl Directory {
    /// The cluster's secrets, if it is a secure one.
    pub fn secrets(&self) -> Option<Secrets> {
        let dir = self.path.join(SUBDIRECTORY).canonicalize().ok()?;
        dir.join(CLUSTER_KEY).exists().then_some(Secrets { dir })
    }

    /// Makes the cluster a secure one from its next start on. Creates a CA and a cluster key unless
    /// they exist, and a new certificate. The caller adds [`Secrets::settings`] to every node's.
    ///
    /// # Errors
    /// A file cannot be written, or an existing one is unusable.
    pub fn create_secrets(&self) -> Result<Secrets, Error> {
        let dir = self.path.join(SUBDIRECTORY);
        let issued = CertificateDir::open(&dir).and_then(|it| it.issue_server(&HOSTS, VALIDITY));
        issued.map_err(invalid)?;
        let dir = dir.canonicalize().map_err(Error::io(format!("cannot use {}", dir.display())))?;
        Ok(Secrets { dir })
    }

    /// What the supervisor connects with. The cluster key works whatever happened to the users.
    pub(crate) fn credentials(&self) -> Result<Credentials, Error> {
        self.secrets().map_or_else(|| Ok(Credentials::new()), |it| it.with_cluster_key())
    }
}

impl Secrets {
    /// The settings that a user cannot give to the nodes of a secure cluster.
    pub const RESERVED_SETTINGS: &[&str] = &[
        "cluster-key-file",
        "tls-dir",
        "tls-cert",
        "tls-key",
        "peer-tls-cert",
        "peer-tls-key",
        "peer-tls-ca",
    ];

    /// The keys and values that every node's settings file must contain.
    pub fn settings(&self) -> impl Iterator<Item = (&'static str, String)> {
        let paths =
            [("tls-dir", self.dir.clone()), ("cluster-key-file", self.dir.join(CLUSTER_KEY))];
        paths.into_iter().map(|(key, path)| (key, path.display().to_string()))
    }

    /// The shell command that makes `kvctl` and `kvbench` connect as the user `admin`. It names the
    /// token's file, and does not contain the token.
    pub fn export_command(&self) -> String {
        let (ca, token) = (quoted(&self.dir.join("ca.crt")), quoted(&self.dir.join(TOKEN)));
        format!("export KVORUM_TLS_CA={ca} KVORUM_TOKEN=\"$(cat {token})\"")
    }

    /// Ensures that the token file holds an admin's token, and that TLS and tokens are required.
    /// Changes nothing that is so already, and can be repeated after any failure.
    pub(crate) async fn enforce(&self, endpoint: &str) -> Result<(), Error> {
        let client = readiness::client(endpoint, &self.with_cluster_key()?)?;
        if !self.has_admin_token(endpoint).await? {
            let token = issue_admin_token(&client).await;
            self.write_token(&token.map_err(failed("create the user admin"))?)?;
        }
        let status = client.security_status().await.map_err(failed("get the security status"))?;
        if !(status.policy.clients_need_tls && status.anonymous_rights.is_empty()) {
            client.require_security(true).await.map_err(failed("require TLS and tokens"))?;
        }
        Ok(())
    }

    async fn has_admin_token(&self, endpoint: &str) -> Result<bool, Error> {
        let saved = read(&self.dir.join(TOKEN)).ok().and_then(|text| AuthToken::new(&text).ok());
        let Some(token) = saved else { return Ok(false) };
        match readiness::client(endpoint, &self.with_token(token)?)?.who_am_i().await {
            Ok(identity) => Ok(identity.rights.admin),
            Err(kvorum_client::Error::Unauthenticated { .. }) => Ok(false),
            Err(error) => Err(failed("check the admin's token")(error)),
        }
    }

    fn write_token(&self, token: &AuthToken) -> Result<(), Error> {
        let path = self.dir.join(TOKEN);
        let write = || -> std::io::Result<()> {
            // Created with mode 0600.
            let mut staged = tempfile::NamedTempFile::new_in(&self.dir)?;
            writeln!(staged, "{}", token.expose())?;
            staged.persist(&path)?.sync_all()
        };
        write().map_err(Error::io(format!("cannot write {}", path.display())))
    }

    fn with_cluster_key(&self) -> Result<Credentials, Error> {
        let path = self.dir.join(CLUSTER_KEY);
        let token = Token::from_cluster_key_file(&read(&path)?).ok_or_else(|| {
            invalid(format!("{} holds no key of 64 hexadecimal digits; restore it", path.display()))
        })?;
        self.with_token(AuthToken::new(token.expose()).map_err(invalid)?)
    }

    fn with_token(&self, token: AuthToken) -> Result<Credentials, Error> {
        let tls = ClientTls::with_ca_file(&self.dir.join("ca.crt"), None).map_err(invalid)?;
        Ok(Credentials::new().tls(tls).token(token))
    }
}

/// The user exists already if only its token was lost or revoked.
async fn issue_admin_token(client: &Client) -> Result<AuthToken, kvorum_client::Error> {
    let mut rights = Rights::default();
    rights.admin = true;
    let issued = match client.users().await?.into_iter().find(|user| user.name == ADMIN) {
        None => client.create_user(&NewUser::new(ADMIN, rights)).await?,
        Some(user) => {
            if !user.rights.admin {
                client.grant_rights(ADMIN, &rights).await?;
            }
            client.create_token(ADMIN, None).await?
        }
    };
    Ok(issued.token)
}

fn read(path: &Path) -> Result<String, Error> {
    kvorum_textfile::read_to_string(path, MAX_FILE_BYTES)
        .map_err(|error| invalid(format!("cannot read {}: {error}", path.display())))
}

fn invalid(error: impl ToString) -> Error {
    Error::Invalid(error.to_string())
}

fn failed(action: &str) -> impl FnOnce(kvorum_client::Error) -> Error {
    move |error| Error::State(format!("cannot {action}: {error}"))
}
