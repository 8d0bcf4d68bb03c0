#![doc = include_str!("../README.md")]

mod certificate;
mod client;
mod error;
mod handshake;
mod identity;
mod pem;
mod verify;

pub use certificate::CertificateInfo;
pub use client::ClientTls;
pub use error::Error;
pub use handshake::{HandshakeError, HandshakeErrorKind, Protocol, is_handshake};
pub use identity::IdentityFiles;
use internal::PROVIDER;
pub use tokio_rustls::client::TlsStream as ClientStream;

/// What `kvorum-tls` builds on. Not a stable interface.
#[doc(hidden)]
pub mod internal {
    use std::sync::{Arc, LazyLock};

    use rustls::crypto::CryptoProvider;

    pub use crate::certificate::server_name;
    pub use crate::handshake::Remote;
    pub use crate::identity::Identity;
    pub use crate::pem::PemFile;
    pub use crate::verify::{ClientVerifier, Link, Roots, ServerVerifier};

    /// Passed to rustls explicitly: the process-wide default belongs to the application.
    pub static PROVIDER: LazyLock<Arc<CryptoProvider>> =
        LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
}
