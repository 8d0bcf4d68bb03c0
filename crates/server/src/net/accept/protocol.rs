//! What a port expects from a new connection before it is handed to a shard thread.

use std::io;
use std::time::Duration;

use kvorum_wire::plain::Preface;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use super::say_last;
use crate::net::socket::Socket;

/// The HTTP/2 client preface (RFC 9113, section 3.4).
pub(super) const PREFACE: &Preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The response to HTTP/1 on a gRPC port, readable in a browser or `curl`.
const WRONG_PROTOCOL: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
      this port speaks gRPC; use kvctl, or the HTTP port for /readyz\n";
/// The response to a Redis client on a gRPC port.
const NOT_REDIS: &[u8] =
    b"-ERR this port speaks gRPC; connect to the node's Redis port, which --redis-listen sets \
      and `kvctl status` shows\r\n";

/// The idle time before the first probe, which is below the idle limits of common load balancers.
const KEEPALIVE: Duration = Duration::from_secs(60);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// The protocol of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Speaks {
    /// HTTP/2, or a raw TCP stream with this preface.
    Grpc(&'static Preface),
    /// The Redis protocol. It has no preface, and its pools open connections long before they use
    /// them.
    Redis,
}

/// Reads the preface. Returns `None` if the client sends other data.
pub(super) async fn read_preface(
    socket: &mut Socket,
    plain: &'static Preface,
) -> Option<&'static Preface> {
    let mut first = Preface::default();
    let mut seen = 0;
    loop {
        let more = socket.read(&mut first[seen..]).await.ok()?;
        seen += more;
        let fits = |preface: &&Preface| more > 0 && preface.starts_with(&first[..seen]);
        let Some(preface) = [PREFACE, plain].into_iter().find(fits) else {
            // A Redis command is an array, and so starts with an asterisk.
            say_last(socket, if first[0] == b'*' { NOT_REDIS } else { WRONG_PROTOCOL }).await;
            return None;
        };
        if seen == preface.len() {
            return Some(preface);
        }
    }
}

/// Lets the kernel detect a client that has vanished, for a protocol in which the server cannot
/// ping.
pub(super) fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}
