#![doc = include_str!("../README.md")]

mod create;
mod derive;
mod peer;
mod reload;
mod server;

pub use create::{CertificateDir, Issued};
use kvorum_tls_client::internal::PROVIDER;
pub use kvorum_tls_client::{
    CertificateInfo, ClientTls, Error, HandshakeError, HandshakeErrorKind, IdentityFiles, Protocol,
    is_handshake,
};
pub use peer::PeerTls;
pub use reload::Reload;
pub use rustls;
pub use server::{ServerTls, client_name};
pub use tokio_rustls;
pub use tokio_rustls::TlsAcceptor;
pub use tokio_rustls::client::TlsStream as ClientStream;
pub use tokio_rustls::server::TlsStream as ServerStream;
