//! The client's side of connections to a server.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::ClientConfig;
use rustls::client::Resumption;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::certificate::server_name;
use crate::handshake::Remote;
use crate::identity::Identity;
use crate::pem::PemFile;
use crate::verify::{Link, Roots, ServerVerifier};
use crate::{ClientStream, Error, HandshakeError, IdentityFiles, PROVIDER, Protocol};

/// Which servers a client trusts, and the certificate that it presents, if any. Cheap to clone.
#[derive(Clone)]
pub struct ClientTls {
    /// In the order of [`Protocol::ALL`].
    configs: [Arc<ClientConfig>; 3],
    ca: Option<PathBuf>,
}

impl ClientTls {
    /// Trusts the certificates in the PEM file `ca`, and no others. The file may hold several CAs,
    /// or a server's own self-signed certificate.
    ///
    /// # Errors
    ///
    /// If a file is unreadable or unusable.
    pub fn with_ca_file(ca: &Path, identity: Option<&IdentityFiles>) -> Result<Self, Error> {
        Self::new(Roots::parse(&PemFile::read(ca)?)?, Some(ca.to_owned()), identity)
    }

    /// Trusts the operating system's root certificates, or those that `SSL_CERT_FILE` or
    /// `SSL_CERT_DIR` name.
    ///
    /// # Errors
    ///
    /// If there are none, or a file of `identity` is unreadable or unusable.
    pub fn with_system_roots(identity: Option<&IdentityFiles>) -> Result<Self, Error> {
        Self::new(Roots::system()?, None, identity)
    }

    fn new(
        roots: Roots,
        ca: Option<PathBuf>,
        identity: Option<&IdentityFiles>,
    ) -> Result<Self, Error> {
        let verifier = ServerVerifier { roots, link: Link::Client };
        let builder = ClientConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_safe_default_protocol_versions()
            .map_err(Error::library)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let mut config = match identity {
            Some(files) => builder.with_client_cert_resolver(read_identity(files)?.resolver()),
            None => builder.with_no_client_auth(),
        };
        config.resumption = Resumption::disabled();
        let configs = Protocol::ALL.map(|protocol| {
            let mut config = config.clone();
            config.alpn_protocols = protocol.offered();
            Arc::new(config)
        });
        Ok(Self { configs, ca })
    }

    /// Performs the handshake on `stream`, and verifies that the server is `host`: a name or an IP
    /// address, without a port. There is no timeout.
    ///
    /// In TLS 1.3 a server refuses a client's certificate after the client has finished its
    /// handshake, so the first read fails instead; see [`HandshakeError::explain`].
    ///
    /// # Errors
    ///
    /// If the server does not speak TLS, is not trusted, or the connection fails.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        protocol: Protocol,
        stream: S,
    ) -> Result<ClientStream<S>, HandshakeError> {
        let name = server_name(host).ok_or_else(|| HandshakeError::invalid_host(host))?;
        let connector = TlsConnector::from(Arc::clone(&self.configs[protocol as usize]));
        let remote = Remote::Server { ca: self.ca.as_deref() };
        connector.connect(name, stream).await.map_err(|error| HandshakeError::new(&error, remote))
    }
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").field("ca", &self.ca).finish_non_exhaustive()
    }
}

fn read_identity(files: &IdentityFiles) -> Result<Identity, Error> {
    let identity = Identity::read(files)?;
    if !identity.leaf.allows_client_use {
        let problem = "is not for client use; issue a certificate with the extended key usage \
                       clientAuth, or use a token";
        return Err(Error::unusable(files.cert(), problem));
    }
    Ok(identity)
}
