//! Mutual TLS between the nodes of a cluster.

use std::fmt;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock};

use kvorum_tls_client::internal::{ClientVerifier, Identity, Link, Remote, Roots, ServerVerifier};
use rustls::client::Resumption;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::reload::{Contents, Watched};
use crate::server::without_resumption;
use crate::{
    CertificateInfo, ClientStream, Error, HandshakeError, IdentityFiles, PROVIDER, Reload,
    ServerStream, TlsAcceptor, derive,
};

/// Makes a connection to the wrong port fail with a clear error.
const ALPN: &[u8] = b"kvorum-peer";

/// A node's certificate and the CAs that it trusts, for mutual TLS 1.3.
///
/// Any certificate from a trusted CA that allows both server and client use counts as a node's.
/// Host names are not checked: the accepting side has none to check against. Clones share their
/// state.
#[derive(Clone)]
pub struct PeerTls {
    /// `None` with cluster keys.
    watched: Option<Arc<Watched>>,
    current: Arc<RwLock<Arc<Current>>>,
}

struct Current {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    verifier: Arc<ServerVerifier>,
    certificate: CertificateInfo,
}

impl PeerTls {
    /// Derives an Ed25519 CA from each cluster key. The first issues this node a new certificate,
    /// which never expires, and all are trusted.
    ///
    /// # Errors
    ///
    /// If `keys` is empty.
    pub fn from_keys(keys: &[[u8; 32]]) -> Result<Self, Error> {
        let (identity, roots) = derive::from_keys(keys)?;
        Ok(Self::new(None, Current::new(identity, roots)?))
    }

    /// Uses a certificate from the operator's own CA. That CA should issue certificates to this
    /// cluster's nodes only.
    ///
    /// # Errors
    ///
    /// If a file is unusable, or nodes that trust `ca` would refuse the certificate: it has
    /// expired, is from another CA, or is not for both server and client use.
    pub fn from_files(files: IdentityFiles, ca: PathBuf) -> Result<Self, Error> {
        let (watched, contents) = Watched::load(files, Some(ca))?;
        let current = Current::from_files(contents, &watched.files)?;
        Ok(Self::new(Some(Arc::new(watched)), current))
    }

    fn new(watched: Option<Arc<Watched>>, current: Current) -> Self {
        Self { watched, current: Arc::new(RwLock::new(Arc::new(current))) }
    }

    /// Replaces the cluster keys for new connections.
    ///
    /// # Errors
    ///
    /// If `keys` is empty, or `self` uses files. Nothing changes then.
    pub fn set_keys(&self, keys: &[[u8; 32]]) -> Result<(), Error> {
        if self.watched.is_some() {
            return Err(Error::InvalidArgument("peer TLS uses files, not cluster keys".into()));
        }
        let (identity, roots) = derive::from_keys(keys)?;
        Current::new(identity, roots).map(|next| self.install(next))
    }

    /// Reads the certificate, key and CA files again, which blocks. Does nothing with cluster keys.
    pub fn reload(&self) -> Reload {
        let Some(watched) = &self.watched else { return Reload::Unchanged };
        watched
            .reload(|new| Current::from_files(new, &watched.files).map(|next| self.install(next)))
    }

    /// The certificate in use, if it is from a file.
    pub fn certificate(&self) -> Option<CertificateInfo> {
        self.watched.as_ref().map(|_| self.current().certificate.clone())
    }

    /// Performs the handshake with a node that connected to this one. There is no timeout.
    ///
    /// # Errors
    ///
    /// If either side does not trust the other, or the connection fails.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> Result<ServerStream<S>, HandshakeError> {
        let handshake = self.current().acceptor.accept(stream);
        handshake.await.map_err(|error| self.explain(&error))
    }

    /// Performs the handshake with a node that this one connected to. There is no timeout.
    ///
    /// If that node does not trust this one, the first read fails; see [`Self::explain`].
    ///
    /// # Errors
    ///
    /// If this node does not trust the other, or the connection fails.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> Result<ClientStream<S>, HandshakeError> {
        let handshake = self.current().connector.connect(any_host(), stream);
        handshake.await.map_err(|error| self.explain(&error))
    }

    /// The configuration of [`Self::accept`], for a caller that performs the handshake itself. Get
    /// it for each connection, and pass errors to [`Self::explain`].
    pub fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(self.current().acceptor.config())
    }

    /// Explains an error of a handshake with a node, or of the first read after it.
    pub fn explain(&self, error: &std::io::Error) -> HandshakeError {
        HandshakeError::new(error, self.remote())
    }

    /// Whether the chain that a node presented in an earlier handshake would be accepted now. Tells
    /// which connections to close after a key or a CA was removed.
    pub fn still_trusts(&self, chain: &[CertificateDer<'_>]) -> bool {
        self.current().verify(chain).is_ok()
    }

    fn current(&self) -> Arc<Current> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn install(&self, next: Current) {
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(next);
    }

    fn remote(&self) -> Remote<'static> {
        if self.watched.is_some() { Remote::PeerWithCa } else { Remote::PeerWithKey }
    }
}

impl fmt::Debug for PeerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let files = self.watched.as_ref().map(|watched| &watched.files);
        f.debug_struct("PeerTls").field("files", &files).finish_non_exhaustive()
    }
}

impl Current {
    fn new(identity: Identity, roots: Roots) -> Result<Self, Error> {
        let clients: Arc<dyn ClientCertVerifier> = ClientVerifier::new(roots.clone(), Link::Peer)?;
        let mut server = ServerConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_protocol_versions(&[&TLS13])
            .map_err(Error::library)?
            .with_client_cert_verifier(clients)
            .with_cert_resolver(identity.resolver());
        server.alpn_protocols = vec![ALPN.to_vec()];

        let verifier = Arc::new(ServerVerifier { roots, link: Link::Peer });
        let mut client = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_protocol_versions(&[&TLS13])
            .map_err(Error::library)?
            .dangerous()
            .with_custom_certificate_verifier(verifier.clone())
            .with_client_cert_resolver(identity.resolver());
        client.alpn_protocols = vec![ALPN.to_vec()];
        client.resumption = Resumption::disabled();

        Ok(Self {
            acceptor: Arc::new(without_resumption(server)).into(),
            connector: Arc::new(client).into(),
            verifier,
            certificate: identity.leaf,
        })
    }

    /// Refuses now what every handshake would refuse later.
    fn from_files(contents: Contents, files: &IdentityFiles) -> Result<Self, Error> {
        let Contents { identity, roots } = contents;
        let (leaf, chain) = (&identity.leaf, identity.certified.cert.clone());
        if !leaf.allows_peer_use() {
            let allowed = if leaf.allows_server_use { "server" } else { "client" };
            let problem = format!(
                "is for {allowed} use only, but a node is both server and client to its peers; \
                 use the cluster key instead (--cluster-key-file), or issue a certificate with \
                 the extended key usages serverAuth and clientAuth"
            );
            return Err(Error::unusable(files.cert(), problem));
        }
        let current = Self::new(identity, roots.expect("peers always have a CA file"))?;
        current.verify(&chain).map_err(|error| {
            let reason = HandshakeError::from_tls(&error, Remote::PeerWithCa);
            Error::unusable(files.cert(), format!("would be refused by other nodes: {reason}"))
        })?;
        Ok(current)
    }

    fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<(), rustls::Error> {
        let (leaf, rest) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
        self.verifier.verify_server_cert(leaf, rest, &any_host(), &[], UnixTime::now()).map(drop)
    }
}

/// rustls needs a name, which is never checked. An IP address is not sent either.
fn any_host() -> ServerName<'static> {
    ServerName::IpAddress(Ipv4Addr::UNSPECIFIED.into())
}
