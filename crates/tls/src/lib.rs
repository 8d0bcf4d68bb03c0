#![doc = include_str!("../README.md")]

mod certificate;
mod client;
mod create;
mod derive;
mod error;
mod handshake;
mod identity;
mod peer;
mod pem;
mod reload;
mod server;
mod verify;

use std::sync::{Arc, LazyLock};

pub use certificate::CertificateInfo;
pub use client::ClientTls;
pub use create::{CertificateDir, Issued};
pub use error::Error;
pub use handshake::{HandshakeError, HandshakeErrorKind, Protocol, is_handshake};
pub use identity::IdentityFiles;
pub use peer::PeerTls;
pub use reload::Reload;
pub use rustls;
use rustls::crypto::CryptoProvider;
pub use server::{ServerTls, client_name};
pub use tokio_rustls;
pub use tokio_rustls::TlsAcceptor;
pub use tokio_rustls::client::TlsStream as ClientStream;
pub use tokio_rustls::server::TlsStream as ServerStream;

/// Passed to rustls explicitly: the process-wide default belongs to the application.
static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
