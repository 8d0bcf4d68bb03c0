//! This node's cluster keys and peer certificate, and with them the [`Trust`] that is in force. All
//! threads share one handle. Files and the cluster state change it; connections watch it.

mod reload;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use kvorum_auth::{Token, TokenId};
use kvorum_cluster::Cluster;
use kvorum_tls::rustls::pki_types::CertificateDer;
use kvorum_tls::{CertificateInfo, PeerTls};
use tokio::sync::watch;

use crate::net::certificate::expiry_warning;
use crate::peer::cluster_key::ClusterKey;
use crate::peer::trust::{Stage, Trust};

/// How long a connection outlives the removal of its key or CA. Nodes notice a change of their
/// files up to two seconds apart, and then need a moment to replace their connections.
const REMOVAL_GRACE: Duration = Duration::from_secs(5);

/// Clones share their state. The default is a node without credentials.
#[derive(Clone, Debug, Default)]
pub(crate) struct PeerCredentials {
    trust: watch::Sender<Trust>,
    generation: Arc<AtomicU64>,
}

/// The credentials as of one reading of the files.
#[derive(Default)]
pub(super) struct Loaded {
    keys: Vec<ClusterKey>,
    pub(super) tls: Option<PeerTls>,
    /// Set if `tls` comes from the operator's CA, and not from the keys.
    certificate_file: Option<PathBuf>,
}

impl fmt::Debug for Loaded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Loaded").field("keys", &self.keys.len()).finish_non_exhaustive()
    }
}

impl Loaded {
    pub(super) fn is_configured(&self) -> bool {
        self.has_cluster_key() || self.has_own_ca()
    }

    pub(super) fn has_cluster_key(&self) -> bool {
        !self.keys.is_empty()
    }

    pub(super) fn has_own_ca(&self) -> bool {
        self.certificate_file.is_some()
    }
}

/// The source of a node's certificate for its peers.
pub(crate) enum TlsSource {
    /// No TLS: the node has no credentials.
    None,
    ClusterKeys,
    /// The operator's CA, and the path of the certificate.
    Files(PeerTls, PathBuf),
}

impl PeerCredentials {
    /// # Errors
    /// No certificate can be derived from the keys.
    pub(crate) fn new(keys: Vec<ClusterKey>, source: TlsSource) -> Result<Self, kvorum_tls::Error> {
        let (tls, certificate_file) = match source {
            TlsSource::None => (None, None),
            TlsSource::ClusterKeys => (Some(PeerTls::from_keys(&bytes_of(&keys))?), None),
            TlsSource::Files(tls, path) => (Some(tls), Some(path)),
        };
        let own = Arc::new(Loaded { keys, tls, certificate_file });
        let trust = watch::Sender::new(Trust { own, ..Trust::default() });
        Ok(Self { trust, generation: Arc::default() })
    }

    /// A node with a cluster key, in a cluster that requires TLS.
    #[cfg(test)]
    pub(crate) fn requiring_tls() -> Self {
        let credentials = Self::new(vec![ClusterKey([7; 32])], TlsSource::ClusterKeys).unwrap();
        credentials.trust.send_modify(|trust| trust.stage = Stage::TlsRequired);
        credentials
    }

    /// Refuses peers without credentials from now on, even while the cluster accepts them.
    pub(crate) fn protect(&self) {
        self.trust.send_modify(|trust| trust.is_protected = true);
    }

    /// Lets encrypted connections compress their messages from now on.
    pub(crate) fn allow_compression(&self) {
        self.trust.send_modify(|trust| trust.compresses_over_tls = true);
    }

    /// Whether this node has a cluster key or a certificate for its peers.
    pub(crate) fn is_configured(&self) -> bool {
        self.trust.borrow().own.is_configured()
    }

    pub(crate) fn has_cluster_key(&self) -> bool {
        self.trust.borrow().own.has_cluster_key()
    }

    pub(crate) fn offers_tls(&self) -> bool {
        self.trust.borrow().own.tls.is_some()
    }

    /// Whether a client's token is derived from one of the current cluster keys.
    pub(crate) fn accepts_token(&self, token: &Token) -> bool {
        self.trust().own.keys.iter().any(|key| Token::from_cluster_key(&key.0) == *token)
    }

    /// Whether this is the id of the token of one of this node's cluster keys.
    pub(crate) fn has_token_id(&self, id: TokenId) -> bool {
        self.trust().own.keys.iter().any(|key| Token::from_cluster_key(&key.0).id() == id)
    }

    /// Rises after every change of the credentials. It takes no lock.
    pub(crate) fn generation(&self) -> u64 {
        self.generation.load(Ordering::Acquire)
    }

    pub(crate) fn trust(&self) -> Trust {
        self.trust.borrow().clone()
    }

    /// The certificate in use and its file, if it is from the operator's CA.
    pub(crate) fn certificate(&self) -> Option<(CertificateInfo, PathBuf)> {
        let own = self.trust().own;
        own.tls.as_ref()?.certificate().zip(own.certificate_file.clone())
    }

    /// Why peers refuse this node's certificate, or soon will.
    pub(crate) fn warning(&self) -> Option<String> {
        let (certificate, path) = self.certificate()?;
        certificate_warning(&path, &certificate, SystemTime::now())
    }

    /// Starts a run of the node from its saved state.
    pub(crate) fn begin(&self, saved: Option<&Cluster>) {
        self.trust.send_modify(|trust| trust.stage = Stage::default().after(saved));
    }

    /// Follows the cluster state that is in force.
    pub(crate) fn follow(&self, cluster: Option<&Cluster>) {
        let before = self.trust.borrow().stage;
        let stage = before.after(cluster);
        if stage != before {
            self.trust.send_modify(|trust| trust.stage = stage);
            if stage == Stage::TlsRequired {
                tracing::info!("the cluster now requires TLS between its nodes");
            }
        }
    }

    /// Completes as soon as `condition` holds.
    pub(crate) async fn wait_until(&self, condition: impl Fn(&Trust) -> bool) {
        // Waiting fails only without a sender, and `self` is one.
        let _ = self.trust.subscribe().wait_for(condition).await;
    }

    /// Completes when a connection whose peer presented `chain` has to be closed.
    pub(crate) async fn distrusted(&self, chain: &[CertificateDer<'_>]) {
        loop {
            self.wait_until(|trust| trust.check_chain(chain).is_err()).await;
            tokio::time::sleep(REMOVAL_GRACE).await;
            if self.trust().check_chain(chain).is_err() {
                return;
            }
        }
    }
}

fn bytes_of(keys: &[ClusterKey]) -> Vec<[u8; 32]> {
    keys.iter().map(|key| key.0).collect()
}

fn certificate_warning(path: &Path, info: &CertificateInfo, now: SystemTime) -> Option<String> {
    if now <= info.not_after() {
        return expiry_warning(path, info, now);
    }
    Some(format!(
        "the certificate {} (--peer-tls-cert) expired at {}, so other nodes refuse new \
         connections; replace the file, which needs no restart",
        path.display(),
        humantime::format_rfc3339_seconds(info.not_after())
    ))
}

#[cfg(test)]
mod tests;
