//! What a port expects from a new connection before it is handed to a shard thread.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use kvorum_wire::plain::Preface;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use super::{Guest, say_last};
use crate::net::handshake::Opened;

/// The HTTP/2 client preface (RFC 9113, section 3.4).
pub(super) const PREFACE: &Preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The response to HTTP/1 on a gRPC port, readable in a browser or `curl`.
const WRONG_PROTOCOL: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
      this port speaks gRPC; use kvctl, or the HTTP port for /readyz\n";
/// The response to an HTTP method that the port's HTTP API does not know (RFC 9110, section 9.1).
const UNKNOWN_METHOD: &[u8] =
    b"HTTP/1.1 501 Not Implemented\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
      the HTTP API has no such method; see /v1/openapi.json\n";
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
    /// A protocol that has the port to itself, and so needs no preface. Its pools may open
    /// connections long before they use them.
    Only,
}

/// How a connection has told its protocol.
pub(super) enum Opening {
    Preface(&'static Preface),
    /// It speaks that of the guest with this index, and these bytes of it have been read.
    Guest(usize, Bytes),
}

/// Reads as much as tells the protocol. Returns `None` if the client speaks another.
pub(super) async fn read_opening(
    Opened { socket, alpn, .. }: &mut Opened,
    plain: &'static Preface,
    guests: &[Guest],
) -> Option<Opening> {
    if let Some(chosen) = alpn.as_deref()
        && let Some(index) = guests.iter().position(|guest| guest.sharing.alpn.contains(&chosen))
    {
        return Some(Opening::Guest(index, Bytes::new()));
    }
    let mut buffer = Preface::default();
    let mut length = 0;
    while let more @ 1.. = socket.read(&mut buffer[length..]).await.ok()? {
        length += more;
        let seen = &buffer[..length];
        match [PREFACE, plain].into_iter().find(|preface| preface.starts_with(seen)) {
            Some(preface) if preface.len() == length => return Some(Opening::Preface(preface)),
            Some(_) => continue,
            None => {}
        }
        let mut may_match = false;
        for (index, guest) in guests.iter().enumerate() {
            for start in guest.sharing.first_bytes {
                if seen.starts_with(start) {
                    return Some(Opening::Guest(index, Bytes::copy_from_slice(seen)));
                }
                may_match |= start.starts_with(seen);
            }
        }
        if !may_match {
            break;
        }
    }
    let has_http = guests.iter().any(|guest| guest.sharing.first_bytes.contains(&&b"GET "[..]));
    let method = buffer.iter().take_while(|byte| byte.is_ascii_alphabetic() || **byte == b'-');
    let response = match &buffer[method.count()..] {
        // A Redis command is an array, and so starts with an asterisk.
        _ if buffer[0] == b'*' => NOT_REDIS,
        [b' ', b'/' | b'*', ..] if has_http => UNKNOWN_METHOD,
        _ => WRONG_PROTOCOL,
    };
    say_last(socket, response).await;
    None
}

/// Lets the kernel detect a client that has vanished, for a protocol in which the server cannot
/// ping.
pub(super) fn keep_alive(stream: &TcpStream) -> io::Result<()> {
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(stream).set_tcp_keepalive(&keepalive)
}
