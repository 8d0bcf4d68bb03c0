//! TLS and plaintext on one port, told apart by the first byte. Whether plaintext is acceptable is
//! decided further up, where the client can be given a reason. Callers set the time limit.

mod thread;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use kvorum_frontend::remote::{Closed, Remote, Transport};
use kvorum_frontend::socket::{ByteStream, Movable, Socket};
use kvorum_tls::rustls::ServerConfig;
use kvorum_tls::{TlsAcceptor, is_handshake};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use thread::{MAX_HANDSHAKES, Slots};

pub(crate) use thread::HandshakeThread;

/// The response to TLS on a port without a certificate. TLS libraries recognise bytes that are not
/// TLS and say so, whereas an alert would suggest a problem with a certificate or a cipher.
const NO_TLS: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
      this port has no TLS certificate; connect without TLS\n";

/// How one port treats new connections. The listener thread calls it, so it must not block.
pub(crate) trait Acceptor: Send + Sync {
    /// The configuration for the next handshake. A port without TLS always returns `None`.
    fn tls(&self) -> Option<Arc<ServerConfig>>;

    /// Whether a connection is useless until [`Remote::mark_authenticated`] is called for it. Such
    /// connections are limited in number and time.
    fn must_authenticate(&self) -> bool {
        false
    }

    /// `error` is `None` if the port has no TLS.
    fn on_handshake_failure(&self, _caller: Option<SocketAddr>, _error: Option<&io::Error>) {}
}

/// A port without TLS.
#[cfg(test)]
pub(crate) struct Plaintext;

#[cfg(test)]
impl Acceptor for Plaintext {
    fn tls(&self) -> Option<Arc<ServerConfig>> {
        None
    }
}

/// Opens the connections of one port.
pub(crate) struct Opener {
    pub(super) acceptor: Arc<dyn Acceptor>,
    slots: Option<Slots>,
}

/// A connection that is ready for its application protocol.
pub(crate) struct Opened {
    pub(crate) socket: Socket,
    pub(crate) remote: Remote,
    pub(crate) closed: Closed,
    /// The protocol that a TLS handshake has chosen.
    pub(super) alpn: Option<Vec<u8>>,
    /// The start of a stall of the handshake thread. The first requests follow the client's last
    /// handshake message, so they may have waited as long.
    pub(super) delayed_since: Option<Instant>,
}

impl Opened {
    /// Opens a connection without TLS. Returns `None` if it has ended.
    pub(super) fn plaintext(stream: TcpStream) -> Option<Self> {
        stream.set_nodelay(true).ok()?;
        let (remote, closed) = Remote::new(stream.peer_addr().ok(), Transport::Plaintext);
        let socket = Box::new(Movable::Attached(stream));
        Some(Self { socket, remote, closed, alpn: None, delayed_since: None })
    }
}

impl Opener {
    /// `thread` is needed only if the port has TLS.
    pub(crate) fn new(acceptor: Arc<dyn Acceptor>, thread: Option<HandshakeThread>) -> Self {
        Self { acceptor, slots: thread.map(|thread| Slots::new(thread, MAX_HANDSHAKES)) }
    }

    /// Waits for the first byte, and performs the handshake if it starts one. Returns `None` if the
    /// connection has ended.
    pub(crate) async fn open(&self, stream: TcpStream) -> Option<Opened> {
        let mut first = [0];
        stream.peek(&mut first).await.ok().filter(|bytes| *bytes > 0)?;
        if !is_handshake(first[0]) {
            return Opened::plaintext(stream);
        }
        let address = stream.peer_addr().ok();
        stream.set_nodelay(true).ok()?;
        let mut socket = Movable::Attached(stream);
        let Some((config, slots)) = self.acceptor.tls().zip(self.slots.as_ref()) else {
            self.acceptor.on_handshake_failure(address, None);
            let _ = refuse_tls(socket).await;
            return None;
        };
        socket.detach();
        let stalls = Arc::clone(&slots.thread.stalls);
        let handshake = async move {
            let mut stream = TlsAcceptor::from(config).accept(socket).await?;
            stream.detach();
            let (remote, closed) = Remote::new(address, Transport::tls(&stream));
            let delayed_since = stalls.moment().stalled_since;
            let alpn = stream.get_ref().1.alpn_protocol().map(<[u8]>::to_vec);
            io::Result::Ok(Opened { socket: Box::new(stream), remote, closed, alpn, delayed_since })
        };
        let opened = slots.run(handshake).await?;
        opened.inspect_err(|error| self.acceptor.on_handshake_failure(address, Some(error))).ok()
    }
}

async fn refuse_tls(mut socket: Movable) -> io::Result<()> {
    // Closing with unread input would reset the connection, and discard the response.
    let mut header = [0; 5];
    socket.read_exact(&mut header).await?;
    let length = u16::from_be_bytes([header[3], header[4]]);
    tokio::io::copy(&mut (&mut socket).take(length.into()), &mut tokio::io::sink()).await?;
    socket.write_all(NO_TLS).await
}
