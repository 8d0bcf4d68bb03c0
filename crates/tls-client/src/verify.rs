//! Which certificates are trusted. Chains and signatures are verified by rustls.
//!
//! One rule is added: a certificate that is itself in the CA file is trusted without a chain.
//! `openssl req -x509` marks its self-signed certificates as CAs, and rustls alone refuses a CA as
//! an end entity. The rule grants nothing new, since whoever holds the key of a trusted root can
//! issue any certificate.

use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, RootCertStore, SignatureScheme,
};

use crate::pem::PemFile;
use crate::{CertificateInfo, Error, PROVIDER};

/// Trusted certificates: at least one.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct Roots {
    store: Arc<RootCertStore>,
    certificates: Arc<[CertificateDer<'static>]>,
}

impl Roots {
    pub fn new(certificates: Vec<CertificateDer<'static>>) -> Result<Self, rustls::Error> {
        let mut store = RootCertStore::empty();
        certificates.iter().try_for_each(|each| store.add(each.clone()))?;
        Ok(Self { store: Arc::new(store), certificates: certificates.into() })
    }

    pub fn parse(file: &PemFile) -> Result<Self, Error> {
        Self::new(file.certificates()?)
            .map_err(|_| file.unusable("holds a damaged CA certificate; copy it again"))
    }

    pub(crate) fn system() -> Result<Self, Error> {
        // System stores often hold a few certificates that cannot be read; the rest suffice.
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        if store.is_empty() {
            return Err(Error::NoSystemRoots);
        }
        Ok(Self { store: Arc::new(store), certificates: Arc::new([]) })
    }

    /// Returns `leaf` parsed if it is one of the roots itself, and fails if it then is out of date.
    fn find(
        &self,
        leaf: &CertificateDer<'_>,
        now: UnixTime,
    ) -> Result<Option<CertificateInfo>, CertificateError> {
        if !self.certificates.iter().any(|root| root == leaf) {
            return Ok(None);
        }
        let info = CertificateInfo::parse(leaf).ok_or(CertificateError::BadEncoding)?;
        let [not_before, not_after] = [info.not_before(), info.not_after()].map(|time| {
            UnixTime::since_unix_epoch(time.duration_since(UNIX_EPOCH).unwrap_or(Duration::ZERO))
        });
        if now > not_after {
            Err(CertificateError::ExpiredContext { time: now, not_after })
        } else if now < not_before {
            Err(CertificateError::NotValidYetContext { time: now, not_before })
        } else {
            Ok(Some(info))
        }
    }
}

/// What the connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum Link {
    /// A client and a server: the server must have the name that was dialled, and the client needs
    /// no certificate.
    Client,
    /// Two nodes: names do not matter, and each needs a certificate for both server and client use.
    /// So a user's certificate from the same CA does not pass for a node's.
    Peer,
}

impl Link {
    fn check_usage(self, leaf: &CertificateDer<'_>) -> Result<(), CertificateError> {
        let is_node = || CertificateInfo::parse(leaf).is_some_and(|leaf| leaf.allows_peer_use());
        if self == Self::Client || is_node() {
            Ok(())
        } else {
            Err(CertificateError::InvalidPurpose)
        }
    }
}

/// Verifies the side that accepted the connection.
#[derive(Debug)]
#[doc(hidden)]
pub struct ServerVerifier {
    pub roots: Roots,
    pub link: Link,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(leaf)?;
        self.link.check_usage(leaf)?;
        let root = self.roots.find(leaf, now)?;
        if root.is_none() {
            let (store, algorithms) =
                (&self.roots.store, PROVIDER.signature_verification_algorithms);
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                store,
                intermediates,
                now,
                algorithms.all,
            )
            .map_err(|error| untrusted_if_ca(leaf, error))?;
        }
        // By default `openssl req -x509` writes no names. The file itself identifies the server.
        let is_nameless_root = root.is_some_and(|root| root.names().is_empty());
        if self.link == Link::Client && !is_nameless_root {
            verify_server_name(&parsed, name).map_err(|_| {
                let names = CertificateInfo::parse(leaf).map(|leaf| leaf.names().to_vec());
                let (expected, presented) = (name.to_owned(), names.unwrap_or_default());
                CertificateError::NotValidForNameContext { expected, presented }
            })?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, leaf, signed, &PROVIDER.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, leaf, signed, &PROVIDER.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        PROVIDER.signature_verification_algorithms.supported_schemes()
    }
}

/// Verifies the side that opened the connection.
#[derive(Debug)]
#[doc(hidden)]
pub struct ClientVerifier {
    roots: Roots,
    chains: Arc<dyn ClientCertVerifier>,
    link: Link,
}

impl ClientVerifier {
    pub fn new(roots: Roots, link: Link) -> Result<Arc<Self>, Error> {
        let (store, provider) = (Arc::clone(&roots.store), Arc::clone(&PROVIDER));
        let chains = WebPkiClientVerifier::builder_with_provider(store, provider).build();
        Ok(Arc::new(Self { roots, chains: chains.map_err(Error::library)?, link }))
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.link == Link::Peer
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.chains.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.link.check_usage(leaf)?;
        if self.roots.find(leaf, now)?.is_some() {
            return Ok(ClientCertVerified::assertion());
        }
        let verified = self.chains.verify_client_cert(leaf, intermediates, now);
        verified.map_err(|error| untrusted_if_ca(leaf, error))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls12_signature(message, leaf, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.chains.verify_tls13_signature(message, leaf, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

/// Reports a self-signed certificate that is not a root as untrusted, not as `CaUsedAsEndEntity`.
fn untrusted_if_ca(leaf: &CertificateDer<'_>, error: rustls::Error) -> rustls::Error {
    let is_other = matches!(error, rustls::Error::InvalidCertificate(CertificateError::Other(_)));
    if is_other && CertificateInfo::parse(leaf).is_some_and(|leaf| leaf.is_ca) {
        return CertificateError::UnknownIssuer.into();
    }
    error
}
