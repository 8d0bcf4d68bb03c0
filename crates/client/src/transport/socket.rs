//! A connection's byte stream, with or without TLS. It notices the TLS failures and the wrong ports
//! that show only in the first bytes read, which HTTP/2 would report as a broken connection.

use core::pin::Pin;
use core::task::{Context, Poll, ready};
use std::error::Error as StdError;
use std::io::{self, IoSlice};
use std::sync::{Arc, OnceLock};

use kvorum_tls_client::{ClientStream, HandshakeError};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// The first bytes of a TLS alert. No HTTP/2 connection or raw stream starts with them.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];
/// The first byte of an error in the Redis protocol, which starts neither of them.
const REDIS_ERROR: &[u8] = b"-";

/// The two sides disagree about TLS, so the node has not read any request.
#[derive(Debug, Clone, thiserror::Error)]
pub(crate) enum TlsFailure {
    #[error("{0}")]
    Handshake(HandshakeError),
    #[error("the server speaks TLS and this client does not; connect with --tls-ca FILE or --tls")]
    Expected,
}

impl TlsFailure {
    /// Whether a TLS failure is among the causes of `error`.
    pub(crate) fn caused(error: &(dyn StdError + 'static)) -> bool {
        core::iter::successors(Some(error), |&it| it.source()).any(<dyn StdError>::is::<Self>)
    }
}

/// The server has answered the HTTP/2 preface as Redis does, and as a node's Redis ports do.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("this port speaks the Redis protocol, and is not a node's client port (7400 by default)")]
pub(crate) struct RedisPort;

impl RedisPort {
    /// Whether it is among the causes of `error`.
    pub(crate) fn caused(error: &(dyn StdError + 'static)) -> bool {
        core::iter::successors(Some(error), |&it| it.source()).any(<dyn StdError>::is::<Self>)
    }
}

/// Why the two sides cannot talk to each other.
#[derive(Debug)]
pub(crate) enum Mismatch {
    Tls(TlsFailure),
    RedisPort,
}

impl Mismatch {
    pub(crate) fn to_error(&self) -> Box<dyn StdError + Send + Sync> {
        match self {
            Self::Tls(failure) => failure.clone().into(),
            Self::RedisPort => RedisPort.into(),
        }
    }
}

/// Where a socket leaves the mismatch that it has noticed.
pub(crate) type Diagnosis = Arc<OnceLock<Mismatch>>;

trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Duplex for S {}

pub(crate) struct Socket {
    stream: Box<dyn Duplex>,
    /// Whether any data has arrived. From then on, the two sides agree about TLS.
    has_read: bool,
    diagnosis: Diagnosis,
}

impl Socket {
    pub(crate) fn clear(stream: TcpStream) -> Socket {
        Socket { stream: Box::new(stream), has_read: false, diagnosis: Diagnosis::default() }
    }

    pub(crate) fn encrypted(stream: ClientStream<TcpStream>) -> Socket {
        Socket { stream: Box::new(stream), has_read: false, diagnosis: Diagnosis::default() }
    }

    pub(crate) fn reporting_to(self, diagnosis: Diagnosis) -> Socket {
        Socket { diagnosis, ..self }
    }

    /// A server that refuses the connection sends an alert and closes it, so a write can fail
    /// before the alert is read.
    fn after_write<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        use io::ErrorKind::{BrokenPipe, ConnectionReset};
        if !self.has_read
            && let Poll::Ready(Err(error)) = &written
            && matches!(error.kind(), BrokenPipe | ConnectionReset)
        {
            // A closed connection becomes readable at once. Only the diagnosis matters.
            let _ = ready!(Pin::new(self).poll_read(context, &mut ReadBuf::new(&mut [0; 8])));
        }
        written
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        if !self.has_read {
            self.has_read = read.is_ok();
            let failure = match &read {
                Ok(()) if buffer.filled()[start..].starts_with(&TLS_ALERT) => {
                    Some(Mismatch::Tls(TlsFailure::Expected))
                }
                Ok(()) if buffer.filled()[start..].starts_with(REDIS_ERROR) => {
                    Some(Mismatch::RedisPort)
                }
                Ok(()) => None,
                // In TLS 1.3 the server refuses a client certificate after the handshake.
                Err(error) => {
                    HandshakeError::explain(error).map(TlsFailure::Handshake).map(Mismatch::Tls)
                }
            };
            if let Some(failure) = failure {
                self.diagnosis.get_or_init(|| failure);
            }
        }
        Poll::Ready(read)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.after_write(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, slices);
        self.after_write(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.after_write(context, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
