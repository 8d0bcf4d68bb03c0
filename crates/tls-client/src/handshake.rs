//! How a handshake starts, what it negotiates, and why it failed, in terms of what to fix.

use std::io;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, InvalidMessage};

use crate::certificate::format_time;

/// Whether a connection that starts with `first_byte` starts with a TLS handshake.
pub const fn is_handshake(first_byte: u8) -> bool {
    first_byte == 0x16
}

/// What runs inside the connection, for application-layer protocol negotiation (ALPN).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Protocol {
    /// A client offers `h2`. A server prefers `h2`, and accepts `http/1.1`.
    Grpc,
    /// `http/1.1` only.
    Http1,
    /// Nothing is negotiated.
    Other,
}

impl Protocol {
    /// In the order of their discriminants.
    #[doc(hidden)]
    pub const ALL: [Self; 3] = [Self::Grpc, Self::Http1, Self::Other];

    pub(crate) fn offered(self) -> Vec<Vec<u8>> {
        self.accepted().into_iter().take(1).collect()
    }

    #[doc(hidden)]
    pub fn accepted(self) -> Vec<Vec<u8>> {
        match self {
            Self::Grpc => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
            Self::Http1 => vec![b"http/1.1".to_vec()],
            Self::Other => Vec::new(),
        }
    }
}

/// Why a handshake failed. The message says what to do; the caller adds the address.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}")]
pub struct HandshakeError {
    kind: HandshakeErrorKind,
    message: String,
}

/// The cause of a [`HandshakeError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HandshakeErrorKind {
    /// The other side does not speak TLS, or closed the connection during the handshake, as a
    /// server without TLS does. One that is shutting down does so too.
    NotTls,
    /// The other side's certificate is not from a trusted CA.
    UnknownIssuer,
    /// The server's certificate is for other hosts.
    WrongName,
    /// The other side's certificate has expired, or is not valid yet.
    Expired,
    /// The other side refused our certificate, or requires one.
    Refused,
    /// The connection failed.
    Io,
    /// Anything else, such as no common version of TLS.
    Other,
}

use HandshakeErrorKind as Kind;

/// Who is on the other side, which decides the remedy.
#[derive(Clone, Copy)]
#[doc(hidden)]
pub enum Remote<'a> {
    Server { ca: Option<&'a Path> },
    PeerWithKey,
    PeerWithCa,
    Unknown,
}

impl HandshakeError {
    /// Explains an error of a TLS stream or of an acceptor. `None` if TLS was not its cause.
    pub fn explain(error: &io::Error) -> Option<Self> {
        let cause = error.get_ref()?;
        let explained = cause.downcast_ref::<Self>().cloned();
        explained.or_else(|| Some(Self::from_tls(cause.downcast_ref()?, Remote::Unknown)))
    }

    /// The cause.
    pub fn kind(&self) -> HandshakeErrorKind {
        self.kind
    }

    /// The message without its advice, which assumes that the other side is a Kvorum node.
    pub fn reason(&self) -> &str {
        self.message.split_once("; ").map_or(&self.message, |(reason, _)| reason)
    }

    pub(crate) fn invalid_host(host: &str) -> Self {
        let message = format!("{host:?} is neither a host name nor an IP address");
        Self { kind: Kind::Other, message }
    }

    #[doc(hidden)]
    pub fn new(error: &io::Error, remote: Remote<'_>) -> Self {
        use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
        if let Some(cause) = error.get_ref().and_then(|cause| cause.downcast_ref()) {
            return Self::from_tls(cause, remote);
        }
        if matches!(error.kind(), UnexpectedEof | ConnectionReset | BrokenPipe) {
            let message = format!(
                "{} closed the connection during the handshake, so it probably does not speak \
                 TLS; {}",
                remote.name(),
                remote.how_to_enable_tls()
            );
            return Self { kind: Kind::NotTls, message };
        }
        Self { kind: Kind::Io, message: format!("the TLS handshake failed: {error}") }
    }

    #[doc(hidden)]
    pub fn from_tls(error: &rustls::Error, remote: Remote<'_>) -> Self {
        use rustls::Error as Tls;
        let who = remote.name();
        let (kind, message) = match error {
            Tls::InvalidCertificate(error) => refused_by_us(error, remote),
            Tls::InvalidMessage(
                InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
            ) => {
                (Kind::NotTls, format!("{who} does not speak TLS; {}", remote.how_to_enable_tls()))
            }
            Tls::NoApplicationProtocol
            | Tls::AlertReceived(AlertDescription::NoApplicationProtocol) => {
                (Kind::Other, format!("{who} speaks another protocol over TLS; check the port"))
            }
            Tls::NoCertificatesPresented => {
                (Kind::UnknownIssuer, format!("{who} sent no certificate, but needs one"))
            }
            Tls::AlertReceived(alert) if let Some(reason) = refusal(*alert) => {
                (Kind::Refused, format!("{who} {reason}"))
            }
            other => (Kind::Other, format!("TLS with {who} failed: {other}")),
        };
        Self { kind, message }
    }
}

impl From<HandshakeError> for io::Error {
    fn from(error: HandshakeError) -> Self {
        Self::other(error)
    }
}

impl Remote<'_> {
    fn name(self) -> &'static str {
        match self {
            Self::Server { .. } => "the server",
            Self::PeerWithKey | Self::PeerWithCa => "the peer",
            Self::Unknown => "the other side",
        }
    }

    fn how_to_enable_tls(self) -> &'static str {
        match self {
            Self::Server { .. } => {
                "start the node with --tls-dir or --tls-cert, or connect without --tls and --tls-ca"
            }
            Self::PeerWithKey => "start it with the same --cluster-key-file",
            Self::PeerWithCa => "start it with --peer-tls-cert, --peer-tls-key and --peer-tls-ca",
            Self::Unknown => "enable TLS on both sides",
        }
    }

    fn why_untrusted(self) -> String {
        const CHAIN: &str = "if an intermediate CA issued it, give the server the whole chain \
                             (fullchain.pem, not cert.pem)";
        match self {
            Self::Server { ca: Some(ca) } => format!(
                "is not from a CA in {}; give its CA, or the certificate itself if it is \
                 self-signed, with --tls-ca; {CHAIN}",
                ca.display()
            ),
            Self::Server { ca: None } => format!(
                "is not from a CA that this system trusts; give its CA, or the certificate itself \
                 if it is self-signed, with --tls-ca; {CHAIN}"
            ),
            Self::PeerWithKey => "is from another cluster key; give all nodes the same \
                                  --cluster-key-file"
                .to_owned(),
            Self::PeerWithCa => "is not from a CA in --peer-tls-ca; add its CA there, or give the \
                                 peer its whole chain (fullchain.pem, not cert.pem)"
                .to_owned(),
            Self::Unknown => "is not from a trusted CA; check the CA file".to_owned(),
        }
    }
}

fn refused_by_us(error: &CertificateError, remote: Remote<'_>) -> (Kind, String) {
    let date = |time: &UnixTime| format_time(UNIX_EPOCH + Duration::from_secs(time.as_secs()));
    let (kind, problem) = match error {
        // A bad signature comes from a CA that has the name of a trusted one, but another key.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            (Kind::UnknownIssuer, remote.why_untrusted())
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let host = expected.to_str();
            let problem = if presented.is_empty() {
                format!("has no subject alternative name; issue one for {host}")
            } else {
                format!(
                    "is valid for {}, not for {host}; connect by one of those names, or issue a \
                     certificate that includes this one",
                    presented.join(", ").escape_debug()
                )
            };
            (Kind::WrongName, problem)
        }
        CertificateError::ExpiredContext { not_after, .. } => {
            (Kind::Expired, format!("expired at {}; renew it", date(not_after)))
        }
        CertificateError::Expired => (Kind::Expired, "has expired; renew it".to_owned()),
        CertificateError::NotValidYetContext { not_before, .. } => {
            (Kind::Expired, format!("is not valid before {}; check the clocks", date(not_before)))
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            let problem = "is not for this use; a server needs the extended key usage serverAuth, \
                           a client clientAuth, and a peer both";
            (Kind::Other, problem.to_owned())
        }
        other => (Kind::Other, format!("is not acceptable: {other}; issue it again")),
    };
    (kind, format!("the certificate of {} {problem}", remote.name()))
}

/// What an alert says about our own certificate.
fn refusal(alert: AlertDescription) -> Option<&'static str> {
    Some(match alert {
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "does not trust our certificate; give it the same CA or cluster key"
        }
        AlertDescription::CertificateExpired => {
            "refused our certificate as expired or not valid yet; renew it, or check the clocks"
        }
        AlertDescription::CertificateRequired => "requires a certificate; is this a peer port?",
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate => {
            "refused our certificate; check its names, its CA and its extended key usage"
        }
        _ => return None,
    })
}
