//! Loads the credentials with which this node and its peers authenticate each other.

use kvorum_cluster::Cluster;
use kvorum_config::{Config, SecuritySettings};
use kvorum_tls::{IdentityFiles, PeerTls};

use crate::host::reload::Reloads;
use crate::peer::cluster_key::ClusterKey;
use crate::peer::credentials::{PeerCredentials, TlsSource};
use crate::wiring::protection;
use crate::wiring::server::ServerError;

/// The credentials of a process. They outlive restarts within it, which must not fail on files that
/// are being replaced.
#[derive(Clone)]
pub(crate) struct PeerSecurity {
    pub(crate) credentials: PeerCredentials,
    /// Set if other users can read the key file.
    pub(crate) key_warning: Option<String>,
}

impl PeerSecurity {
    /// Reads the files, and keeps the credentials up to date until the runtime ends.
    ///
    /// # Errors
    /// A file cannot be used, or protected mode needs credentials and there are none.
    pub(crate) fn load(config: &Config, security: &SecuritySettings) -> Result<Self, ServerError> {
        let keys = config.cluster_key_file.as_deref().map(ClusterKey::read_all).transpose()?;
        let (keys, key_warning) = keys.unwrap_or_default();
        let source = match &security.peer_tls {
            Some(files) => {
                let identity = IdentityFiles::new(&files.cert, &files.key);
                let tls = PeerTls::from_files(identity, files.ca.clone())?;
                TlsSource::Files(tls, files.cert.clone())
            }
            None if keys.is_empty() => TlsSource::None,
            None => TlsSource::ClusterKeys,
        };
        let credentials = PeerCredentials::new(keys, source)?;
        if protection::guards_peer_port(config, security) {
            if !credentials.is_configured() {
                return Err(ServerError::UnprotectedPeerPort { address: config.peer_listen });
            }
            credentials.protect();
        }
        if security.compresses_over_tls {
            credentials.allow_compression();
        }
        if credentials.is_configured() {
            let key_file = config.cluster_key_file.clone();
            tokio::spawn(credentials.clone().watch(key_file, Reloads::subscribe()));
        }
        Ok(Self { credentials, key_warning })
    }

    /// Starts a run from the saved cluster state.
    ///
    /// # Errors
    /// The cluster requires TLS, and this node has no credentials. It would accept any peer.
    pub(crate) fn begin(
        &self,
        config: &Config,
        saved: Option<&Cluster>,
    ) -> Result<(), ServerError> {
        if saved.is_some_and(Cluster::requires_peer_tls) && !self.credentials.offers_tls() {
            return Err(ServerError::NoPeerCredentials { data_dir: config.data_dir.clone() });
        }
        self.credentials.begin(saved);
        if self.credentials.is_configured() && self.credentials.trust().is_open() {
            tracing::info!(
                "peers without TLS are still accepted, until every member has a cluster key or a \
                 peer certificate"
            );
        }
        Ok(())
    }
}
