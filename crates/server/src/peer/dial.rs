//! Chooses how to talk to a peer. A node with credentials tries TLS on every connection, and uses
//! plaintext only if the peer has no TLS and `trust.rs` allows it. A peer with the wrong key or
//! certificate is never tried in plaintext, so that the mistake shows before TLS is required.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use kvorum_tls::rustls::pki_types::CertificateDer;
use kvorum_tls::{ClientStream, HandshakeError, HandshakeErrorKind};
use kvorum_wire::plain;
use kvorum_wire::v1::peer_client::PeerClient;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tonic::Status;
use tonic::transport::{Channel, Endpoint};

use crate::peer::lane::MAX_MESSAGE;
use crate::peer::trust::Trust;

/// A peer that does not accept a connection within this time counts as unreachable.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// As long as a raw TCP stream waits for a silent peer.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(8);
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 4 << 20;

/// Why a call to a peer could not be opened.
#[derive(Debug)]
pub(super) enum DialError {
    /// There is no connection, for this reason.
    Unreachable(String),
    /// The peer has responded with this status, or the two sides' credentials do not match.
    Failed(Status),
}

/// How one connection is authenticated.
#[derive(Debug)]
pub(super) struct Link {
    /// The trust under which it was opened.
    trust: Trust,
    /// The peer's certificates; `None` without TLS.
    chain: Option<Vec<CertificateDer<'static>>>,
    alert: Arc<OnceLock<HandshakeError>>,
}

impl Link {
    /// Whether a new connection would be authenticated differently.
    pub(super) fn is_outdated(&self, trust: &Trust) -> bool {
        !Arc::ptr_eq(&self.trust.own, &trust.own)
            || self.chain.is_none() && trust.own.is_configured() && self.trust.stage != trust.stage
    }

    /// TLS does not hide the size of a compressed message, which tells someone who can write a
    /// value how much it has in common with the others in that message.
    pub(super) fn may_compress(&self) -> bool {
        self.chain.is_none() || self.trust.compresses_over_tls
    }

    pub(super) fn chain(&self) -> Option<&[CertificateDer<'static>]> {
        self.chain.as_deref()
    }

    /// Explains why the peer did not accept a call. In TLS 1.3 the server checks the client's
    /// certificate after the client has finished, so its refusal surfaces as a broken call.
    pub(super) fn explain(&self, status: Status) -> DialError {
        self.alert.get().map_or(DialError::Failed(status), |alert| mismatch(&self.trust, alert))
    }
}

/// Connects with TLS. Returns no stream if the caller is to connect in plaintext.
pub(super) async fn secure(
    address: &str,
    trust: Trust,
) -> Result<(Link, Option<Encrypted>), DialError> {
    if let Some(tls) = &trust.own.tls {
        let handshake = tls.connect(tcp(address).await?);
        let timed_out = |_| DialError::Unreachable("the TLS handshake timed out".to_owned());
        match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await.map_err(timed_out)? {
            Ok(stream) => {
                let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
                let alert = Arc::default();
                let stream = Encrypted { stream, alert: Arc::clone(&alert) };
                return Ok((Link { trust, chain: Some(chain), alert }, Some(stream)));
            }
            Err(error) => match error.kind() {
                HandshakeErrorKind::NotTls if trust.is_open() => {}
                // A peer that is stopping looks the same, so this is no rejection.
                HandshakeErrorKind::NotTls => {
                    return Err(DialError::Unreachable(format!(
                        "{error}; if it runs without credentials, start all members with the same \
                         --cluster-key-file, or all with --peer-tls-cert"
                    )));
                }
                HandshakeErrorKind::Io => return Err(DialError::Unreachable(error.to_string())),
                _ => return Err(mismatch(&trust, &error)),
            },
        }
    }
    if !trust.is_open() {
        return Err(DialError::Unreachable("the cluster requires TLS between nodes".to_owned()));
    }
    Ok((Link { trust, chain: None, alert: Arc::default() }, None))
}

pub(super) async fn tcp(address: &str) -> Result<TcpStream, DialError> {
    let connected = plain::connect(address, CONNECT_TIMEOUT).await;
    connected.map_err(|error| DialError::Unreachable(describe(&*error)))
}

/// Connects to a peer's gRPC service.
pub(super) async fn grpc(
    address: &str,
    trust: Trust,
) -> Result<(Link, PeerClient<Channel>), DialError> {
    let (link, channel) = channel(address, trust).await?;
    let client = PeerClient::new(channel)
        .max_encoding_message_size(MAX_MESSAGE)
        .max_decoding_message_size(MAX_MESSAGE);
    Ok((link, client))
}

/// Connects to a peer port, for any of its gRPC services.
pub(super) async fn channel(address: &str, trust: Trust) -> Result<(Link, Channel), DialError> {
    let unreachable = |error| DialError::Unreachable(describe(&error));
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .map_err(unreachable)?
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .http2_keep_alive_interval(Duration::from_secs(10))
        .keep_alive_timeout(Duration::from_secs(5))
        .keep_alive_while_idle(true);
    let (link, stream) = secure(address, trust).await?;
    let channel = match stream {
        None => channel_on(&endpoint, tcp(address).await?).await,
        Some(stream) => channel_on(&endpoint, stream).await,
    };
    Ok((link, channel.map_err(unreachable)?))
}

/// A channel that ends with this connection. It must not reconnect by itself, because a [`Link`]
/// describes only one connection.
async fn channel_on(
    endpoint: &Endpoint,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<Channel, tonic::transport::Error> {
    let stream = Mutex::new(Some(TokioIo::new(stream)));
    let once = tower::service_fn(move |_| {
        let stream = stream.lock().unwrap_or_else(PoisonError::into_inner).take();
        std::future::ready(stream.ok_or(io::Error::from(io::ErrorKind::ConnectionReset)))
    });
    endpoint.connect_with_connector(once).await
}

/// Formats an error with its causes, since a transport error alone gives no detail.
pub(crate) fn describe(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let mut messages: Vec<String> = causes.map(ToString::to_string).collect();
    messages.dedup();
    messages.join(": ")
}

fn mismatch(trust: &Trust, error: &HandshakeError) -> DialError {
    DialError::Failed(Status::failed_precondition(format!("{} ({error})", trust.mismatch())))
}

/// A TLS connection that keeps the peer's alert, which the protocols above it would discard.
#[derive(Debug)]
pub(super) struct Encrypted {
    stream: ClientStream<TcpStream>,
    alert: Arc<OnceLock<HandshakeError>>,
}

impl AsyncRead for Encrypted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
        if let Poll::Ready(Err(error)) = &polled
            && let Some(alert) = HandshakeError::explain(error)
        {
            self.alert.get_or_init(|| alert);
        }
        polled
    }
}

impl AsyncWrite for Encrypted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
