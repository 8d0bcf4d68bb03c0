//! TLS on the peer port. Plaintext connections pass, so that `frontend/peer.rs` can accept them
//! during a migration, or tell the caller why it does not.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use kvorum_tls::rustls::ServerConfig;
use kvorum_tls::{HandshakeErrorKind, PeerTls};

use crate::net::accept::Acceptor;
use crate::peer::credentials::PeerCredentials;
use crate::peer::traffic::Traffic;

pub(crate) struct PeerAcceptor {
    pub(crate) credentials: PeerCredentials,
    pub(crate) traffic: Arc<Traffic>,
}

impl Acceptor for PeerAcceptor {
    fn tls(&self) -> Option<Arc<ServerConfig>> {
        self.credentials.trust().own.tls.as_ref().map(PeerTls::server_config)
    }

    fn must_authenticate(&self) -> bool {
        !self.credentials.trust().is_open()
    }

    fn on_handshake_failure(&self, caller: Option<SocketAddr>, error: Option<&io::Error>) {
        let trust = self.credentials.trust();
        let what = match trust.own.tls.as_ref().zip(error).map(|(tls, error)| tls.explain(error)) {
            // A caller that has gone away says nothing about its credentials.
            Some(error)
                if matches!(error.kind(), HandshakeErrorKind::NotTls | HandshakeErrorKind::Io) =>
            {
                return tracing::debug!(?caller, "a peer's TLS handshake broke off: {error}");
            }
            Some(error) => format!("a TLS connection ({error})"),
            None => "a TLS connection".to_owned(),
        };
        let address = caller.map_or_default(|caller| caller.to_string());
        self.traffic.reject(trust.mismatch(), &what, &address, None);
    }
}
