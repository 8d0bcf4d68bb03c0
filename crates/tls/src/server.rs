//! The server's side of connections from clients.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use std::time::SystemTime;

use kvorum_tls_client::internal::{ClientVerifier, Link};
use rustls::ServerConfig;
use rustls::server::NoServerSessionStorage;

use crate::reload::{Contents, Watched};
use crate::{
    CertificateInfo, Error, IdentityFiles, PROVIDER, Protocol, Reload, ServerStream, TlsAcceptor,
};

/// A server's certificate, which can be replaced while it runs. Offers TLS 1.3 and 1.2.
///
/// Clones share their state.
#[derive(Clone)]
pub struct ServerTls {
    watched: Arc<Watched>,
    current: Arc<RwLock<Current>>,
}

struct Current {
    /// In the order of [`Protocol::ALL`].
    configs: [Arc<ServerConfig>; 3],
    certificate: CertificateInfo,
}

impl ServerTls {
    /// Reads the certificate and its key. With `client_ca`, a client may present a certificate
    /// from one of the CAs in that file; see [`client_name`].
    ///
    /// An expired certificate is loaded, and reported by [`Self::warnings`].
    ///
    /// # Errors
    ///
    /// If a file is unreadable or unusable, or the key belongs to none of the certificates.
    pub fn load(files: IdentityFiles, client_ca: Option<PathBuf>) -> Result<Self, Error> {
        let (watched, contents) = Watched::load(files, client_ca)?;
        let current = Current::new(contents, &watched.files)?;
        Ok(Self { watched: Arc::new(watched), current: Arc::new(RwLock::new(current)) })
    }

    /// An acceptor with the certificate that is in use now. Get one for each connection.
    ///
    /// It also accepts clients that name no application protocol.
    pub fn acceptor(&self, protocol: Protocol) -> TlsAcceptor {
        Arc::clone(&self.current().configs[protocol as usize]).into()
    }

    /// Reads all files again by their paths, which blocks, but never delays [`Self::acceptor`].
    pub fn reload(&self) -> Reload {
        self.watched.reload(|contents| {
            let next = Current::new(contents, self.files())?;
            *self.current.write().unwrap_or_else(PoisonError::into_inner) = next;
            Ok(())
        })
    }

    /// The certificate in use.
    pub fn certificate(&self) -> CertificateInfo {
        self.current().certificate.clone()
    }

    /// Where the certificate and its key are read from.
    pub fn files(&self) -> &IdentityFiles {
        &self.watched.files
    }

    /// Reasons why clients that connect to `advertised_host` would refuse the certificate.
    pub fn warnings(&self, advertised_host: &str) -> Vec<String> {
        let certificate = self.certificate();
        let names = if certificate.names().is_empty() {
            Some(format!(
                "has no subject alternative name, so most clients will refuse it; issue one for \
                 the advertised address {advertised_host}"
            ))
        } else if !certificate.covers(advertised_host) {
            Some(format!(
                "is valid for {}, but not for the advertised address {advertised_host}; add that \
                 to the certificate, or advertise one of its names",
                certificate.names().join(", ")
            ))
        } else {
            None
        };
        let problems = names.into_iter().chain(certificate.validity_problem(SystemTime::now()));
        let path = self.files().cert().display();
        problems.map(|problem| format!("the certificate {path} {problem}")).collect()
    }

    fn current(&self) -> RwLockReadGuard<'_, Current> {
        self.current.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerTls").field("files", self.files()).finish_non_exhaustive()
    }
}

/// The common name in the certificate that the client presented, and the handshake verified.
pub fn client_name<S>(stream: &ServerStream<S>) -> Option<String> {
    let leaf = stream.get_ref().1.peer_certificates()?.first()?;
    CertificateInfo::parse(leaf)?.common_name().map(str::to_owned)
}

impl Current {
    fn new(Contents { identity, roots }: Contents, files: &IdentityFiles) -> Result<Self, Error> {
        if !identity.leaf.allows_server_use {
            let problem = "is not for server use, so clients refuse it; issue a certificate with \
                           the extended key usage serverAuth";
            return Err(Error::unusable(files.cert(), problem));
        }
        let builder = ServerConfig::builder_with_provider(Arc::clone(&PROVIDER))
            .with_safe_default_protocol_versions()
            .map_err(Error::library)?;
        let builder = match roots {
            Some(roots) => {
                builder.with_client_cert_verifier(ClientVerifier::new(roots, Link::Client)?)
            }
            None => builder.with_no_client_auth(),
        };
        let config = without_resumption(builder.with_cert_resolver(identity.resolver()));
        let configs = Protocol::ALL.map(|protocol| {
            let mut config = config.clone();
            config.alpn_protocols = protocol.accepted();
            Arc::new(config)
        });
        Ok(Self { configs, certificate: identity.leaf })
    }
}

/// A resumed session skips the verification of certificates, which may have expired since.
/// Connections are long-lived, so resumption would save little.
pub(crate) fn without_resumption(mut config: ServerConfig) -> ServerConfig {
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config
}
