//! Raw TCP streams: one streaming gRPC call on a dedicated TCP connection, without HTTP/2.
//! Messages, metadata and statuses are those of gRPC, so one handler serves both transports.
//! "Plain" in the API refers to this framing, not to the absence of TLS.
//!
//! Sessions and peer data streams have their own connection and their own request ids, so HTTP/2
//! would only add CPU cost.
//!
//! Each side sends the call's preface, its metadata, any number of messages, and an end frame:
//!
//! ```text
//! preface (24 bytes) | { kind (1) | length (4, big-endian) | content }
//!
//! kind 0, message    protobuf
//! kind 1, metadata   one `name:value` line each; to reject a call, a server sends `end` instead
//! kind 2, heartbeat  empty; every two seconds, regardless of other traffic
//! kind 3, end        the code of a gRPC status (1) | its message
//! ```
//!
//! The preface has the same length as that of HTTP/2, so one port serves both. If the other side
//! responds with different bytes, as an older node or a gRPC proxy does, fall back to gRPC.

mod frame;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzz;
mod incoming;
mod outgoing;
mod shared;
#[cfg(test)]
mod tests;

use core::future::poll_fn;
use core::pin::Pin;
use core::task::{Context, Poll, ready};
use core::time::Duration;
use std::io;

use futures_core::Stream;
use hyper_util::client::legacy::connect::HttpConnector;
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, Interval, MissedTickBehavior};
use tonic::codegen::{Service, StdError};
use tonic::metadata::MetadataMap;
use tonic::{Response, Status};

pub use incoming::{Incoming, Need};
use outgoing::Outgoing;
use shared::Shared;

use crate::names::Resolver;

/// The first bytes of a connection, which identify the call.
pub type Preface = [u8; 24];
/// The preface of `Kv.Session`.
pub const SESSION: &Preface = b"KVORUM PLAIN SESSION\r\n\r\n";
/// The preface of `Peer.Lane`.
pub const LANE: &Preface = b"KVORUM PLAIN LANE   \r\n\r\n";

/// The response header of `Kv.Session` by which a node offers the raw TCP transport.
pub const OFFER_HEADER: &str = "kvorum-plain";

/// The time between heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(if cfg!(test) { 50 } else { 2000 });
/// The idle timeouts of a caller and a server, in heartbeat intervals. The server's value is also
/// the write timeout on both sides.
const CALLER_TIMEOUT_TICKS: u32 = 4;
const SERVER_TIMEOUT_TICKS: u32 = 15;

/// Connects to `HOST:PORT`. The timeout is divided among the host's addresses, so that an
/// unresponsive one leaves time for the others. It starts when the name has been looked up.
///
/// # Errors
/// The name is unknown, or no address could be reached in time.
pub async fn connect(address: &str, timeout: Duration) -> Result<TcpStream, StdError> {
    let mut connector = HttpConnector::new_with_resolver(Resolver);
    connector.set_connect_timeout(Some(timeout));
    connector.set_nodelay(true);
    let connecting = connector.call(format!("http://{address}").parse()?);
    Ok(connecting.await?.into_inner())
}

/// A call that the server has accepted. Requests are sent while waiting for responses.
#[derive(Debug)]
pub struct Call<A, S = TcpStream> {
    incoming: Incoming<A, S>,
    outgoing: Outgoing<S>,
    /// Sending has ended. The reader reports the reason, after all earlier responses.
    has_sent: bool,
}

impl<A: Message + Default> Call<A> {
    /// Opens a call on a new connection. Responses are limited to `limit_bytes`. Returns `None` if
    /// the other side does not support raw TCP streams.
    ///
    /// # Errors
    /// The server rejected the call or did not respond, or the connection broke.
    pub async fn open(
        socket: TcpStream,
        preface: &Preface,
        metadata: &MetadataMap,
        limit_bytes: usize,
    ) -> Result<Option<Response<Self>>, Status> {
        Self::open_stream(socket, preface, metadata, limit_bytes).await
    }
}

impl<A: Message + Default, S: AsyncRead + AsyncWrite + Unpin> Call<A, S> {
    /// [`Call::open`] on any byte stream, such as a TLS connection.
    ///
    /// # Errors
    /// The server rejected the call or did not respond, or the connection broke.
    pub async fn open_stream(
        stream: S,
        preface: &Preface,
        metadata: &MetadataMap,
        limit_bytes: usize,
    ) -> Result<Option<Response<Self>>, Status> {
        let (reading, writing) = Shared::pair(stream);
        let mut incoming = Incoming::new(reading, limit_bytes, CALLER_TIMEOUT_TICKS);
        let mut outgoing = Outgoing::new(writing, preface);
        outgoing.send_headers(metadata);
        if outgoing.flush().await.is_err() || !incoming.read_preface(preface).await? {
            return Ok(None);
        }
        let metadata = incoming.metadata().await?;
        let call = Self { incoming, outgoing, has_sent: false };
        Ok(Some(Response::from_parts(metadata, call, tonic::Extensions::new())))
    }

    /// Sends `requests` until the next response arrives. Returns `None` when the server has ended
    /// the call cleanly.
    ///
    /// # Errors
    /// The server ended the call with an error status, or the connection broke.
    pub async fn answer(
        &mut self,
        requests: &mut (impl Stream<Item: Message> + Unpin),
    ) -> Result<Option<A>, Status> {
        poll_fn(|cx| {
            if let Poll::Ready(answer) = Pin::new(&mut self.incoming).poll_next(cx) {
                return Poll::Ready(answer.transpose());
            }
            let next = |cx: &mut Context<'_>| {
                Pin::new(&mut *requests).poll_next(cx).map(|request| request.map(Ok))
            };
            if !self.has_sent {
                match ready!(self.outgoing.poll_send(cx, next)) {
                    Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                        return Poll::Ready(Err(broken(error)));
                    }
                    _ => self.has_sent = true,
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Serves a call to completion, on a connection whose preface has been read. Requests are limited
/// to `limit_bytes`. The response stream is polled only after the previous response has been sent,
/// so a handler that reads requests only when polled buffers little for a caller that does not
/// read.
pub async fn serve<R, A, S>(
    socket: TcpStream,
    preface: &Preface,
    limit_bytes: usize,
    handler: impl FnOnce(&MetadataMap, Incoming<R>) -> Result<Response<S>, Status>,
) where
    A: Message,
    S: Stream<Item = Result<A, Status>> + Unpin,
{
    serve_stream(socket, preface, limit_bytes, handler).await;
}

/// [`serve`] on any byte stream, such as a TLS connection.
pub async fn serve_stream<R, A, S, T>(
    stream: T,
    preface: &Preface,
    limit_bytes: usize,
    handler: impl FnOnce(&MetadataMap, Incoming<R, T>) -> Result<Response<S>, Status>,
) where
    A: Message,
    S: Stream<Item = Result<A, Status>> + Unpin,
    T: AsyncRead + AsyncWrite + Unpin,
{
    let (reading, writing) = Shared::pair(stream);
    let mut incoming = Incoming::new(reading, limit_bytes, SERVER_TIMEOUT_TICKS);
    let mut outgoing = Outgoing::new(writing, preface);
    let sent = match incoming.metadata().await.and_then(|metadata| handler(&metadata, incoming)) {
        Ok(response) => {
            outgoing.send_headers(response.metadata());
            let mut answers = response.into_inner();
            poll_fn(|cx| outgoing.poll_send(cx, |cx| Pin::new(&mut answers).poll_next(cx))).await
        }
        Err(refusal) => {
            outgoing.end(&refusal);
            outgoing.flush().await
        }
    };
    if sent.is_ok() {
        outgoing.linger().await;
    }
}

/// Timeouts count these ticks rather than elapsed time, so that a paused process does not blame its
/// peer for the pause.
fn heartbeats() -> Interval {
    let mut ticks = tokio::time::interval_at(Instant::now() + HEARTBEAT, HEARTBEAT);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

fn broken(error: io::Error) -> Status {
    Status::unknown(error.to_string())
}
