//! TLS on all ports but the peer port: loads their certificate, and tells the listener how to
//! treat their connections.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use kvorum_config::{CertificateSource, Config, SecuritySettings};
use kvorum_tls::rustls::ServerConfig;
use kvorum_tls::{IdentityFiles, Protocol, ServerTls};
use tokio::sync::watch;

use crate::host::reload::Reloads;
use crate::net::accept::Acceptor;
use crate::net::certificate::ServerCertificate;
use crate::runtime::control_loop::Snapshot;

/// Loads the certificate, if there is one, and keeps it up to date until the runtime ends. It
/// outlives restarts within the process, which must not fail on files that are being replaced.
pub(crate) fn load(
    config: &Config,
    security: &SecuritySettings,
) -> Result<Option<ServerCertificate>, kvorum_tls::Error> {
    let files = match &security.tls {
        None => return Ok(None),
        Some(CertificateSource::Dir(dir)) => IdentityFiles::in_dir(dir)?,
        Some(CertificateSource::Files { cert, key }) => IdentityFiles::new(cert, key),
    };
    let tls = ServerTls::load(files, security.tls_client_ca.clone())?;
    let advertised = config.advertise.clone().unwrap_or_else(|| config.listen.to_string());
    let certificate = ServerCertificate::new(tls, &advertised);
    tokio::spawn(certificate.clone().watch(Reloads::subscribe()));
    Ok(Some(certificate))
}

/// The acceptor of a port that speaks `protocol`, and those with the ALPN ids in `guests`. A node
/// whose store is not open has no `snapshot`.
pub(crate) fn acceptor(
    protocol: Protocol,
    guests: Vec<&'static [u8]>,
    certificate: Option<&ServerCertificate>,
    snapshot: Option<&watch::Receiver<Snapshot>>,
) -> Arc<dyn Acceptor> {
    Arc::new(ClientPort {
        protocol,
        guests,
        certificate: certificate.cloned(),
        snapshot: snapshot.cloned(),
    })
}

struct ClientPort {
    protocol: Protocol,
    guests: Vec<&'static [u8]>,
    certificate: Option<ServerCertificate>,
    snapshot: Option<watch::Receiver<Snapshot>>,
}

impl Acceptor for ClientPort {
    fn tls(&self) -> Option<Arc<ServerConfig>> {
        let mut config = self.certificate.as_ref()?.config(self.protocol);
        for guest in &self.guests {
            if !config.alpn_protocols.iter().any(|id| id == guest) {
                Arc::make_mut(&mut config).alpn_protocols.push(guest.to_vec());
            }
        }
        Some(config)
    }

    fn must_authenticate(&self) -> bool {
        let Some(snapshot) = &self.snapshot else { return false };
        snapshot.borrow().view.catalog.security().anonymous().rights().is_empty()
    }

    fn on_handshake_failure(&self, caller: Option<SocketAddr>, error: Option<&io::Error>) {
        // Anyone can cause these, and the client has been told.
        match error {
            Some(error) => tracing::debug!(?caller, "a client's TLS handshake failed: {error}"),
            None => tracing::debug!(?caller, "a client uses TLS, but --tls-dir is not set"),
        }
    }
}
