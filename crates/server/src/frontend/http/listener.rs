//! The connections of the HTTP port, with or without TLS, bounded in number, time and size.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use kvorum_frontend::remote::{Closed, Remote};
use kvorum_frontend::socket::Socket;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep_until};

use super::lease::{Lease, MAX_READ_BYTES};
use crate::host::descriptors::Bound;
use crate::net::handshake::{Opened, Opener};

/// The maximum number of connections. A new one evicts the oldest, so that idle clients cannot lock
/// out probes and scrapes.
const MAX_CONNECTIONS: usize = 256;
/// How much of a refused request is read. Closing a socket with unread input resets the connection,
/// and the client may then lose the response.
const MAX_DISCARDED_BYTES: usize = 4 << 20;

/// What a handler knows of the connection of its request.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) remote: Remote,
    pub(super) lease: Lease,
}

pub(super) struct Bounded {
    listener: TcpListener,
    opener: Arc<Opener>,
    descriptors: Bound,
    /// Open connections, oldest first. Dropping a sender closes its connection.
    open: VecDeque<oneshot::Sender<()>>,
    /// Those that have yet to send a byte or to finish their handshake.
    opening: JoinSet<Option<(LimitedConnection, SocketAddr)>>,
}

impl Bounded {
    pub(super) fn new(listener: TcpListener, opener: Opener, descriptors: Bound) -> Self {
        let opener = Arc::new(opener);
        Self { listener, opener, descriptors, open: VecDeque::new(), opening: JoinSet::new() }
    }

    fn admit(&mut self, stream: TcpStream, from: SocketAddr) {
        self.open.retain(|connection| !connection.is_closed());
        let is_allowed = self.descriptors.allows(&stream);
        if !is_allowed || self.open.len() >= MAX_CONNECTIONS {
            self.open.pop_front();
        }
        if !is_allowed {
            return;
        }
        let (connection, mut ended) = oneshot::channel();
        self.open.push_back(connection);
        let (opener, lease) = (Arc::clone(&self.opener), Lease::start());
        let mut end = Box::pin(sleep_until(lease.end()));
        self.opening.spawn(async move {
            let Opened { socket: stream, remote, closed, .. } = tokio::select! {
                opened = opener.open(stream) => opened?,
                () = &mut end => return None,
                _ = &mut ended => return None,
            };
            let connection = LimitedConnection {
                stream,
                remote,
                closed,
                lease,
                end,
                ended,
                has_expired: false,
                is_responding: false,
                refusal: None,
            };
            Some((connection, from))
        });
    }
}

impl Listener for Bounded {
    type Io = LimitedConnection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (LimitedConnection, SocketAddr) {
        loop {
            tokio::select! {
                biased;
                Some(opened) = self.opening.join_next() => {
                    if let Ok(Some(opened)) = opened {
                        return opened;
                    }
                }
                (stream, from) = Listener::accept(&mut self.listener) => self.admit(stream, from),
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

impl Connected<IncomingStream<'_, Bounded>> for Connection {
    fn connect_info(stream: IncomingStream<'_, Bounded>) -> Self {
        Self { remote: stream.io().remote.clone(), lease: stream.io().lease.clone() }
    }
}

/// A connection with a limited lifetime and read quota.
pub(super) struct LimitedConnection {
    stream: Socket,
    remote: Remote,
    closed: Closed,
    lease: Lease,
    /// Follows the end of the lease.
    end: Pin<Box<Sleep>>,
    /// Completes when the listener evicts this connection.
    ended: oneshot::Receiver<()>,
    has_expired: bool,
    /// Whether a response is partly written.
    is_responding: bool,
    /// The unsent part of the last response, once the client has exceeded its quota.
    refusal: Option<Vec<u8>>,
}

impl LimitedConnection {
    /// # Errors
    /// The connection has reached its maximum age, or was evicted or closed.
    fn poll_alive(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        self.closed.check(cx)?;
        if self.end.deadline() < self.lease.end() {
            self.end.as_mut().reset(self.lease.end());
        }
        // A channel must not be polled again once it has completed.
        self.has_expired = self.has_expired
            || self.end.as_mut().poll(cx).is_ready()
            || Pin::new(&mut self.ended).poll(cx).is_ready();
        if self.has_expired { Err(io::ErrorKind::TimedOut.into()) } else { Ok(()) }
    }

    fn begin_write(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.refusal.is_some() {
            return Err(io::ErrorKind::QuotaExceeded.into());
        }
        self.is_responding = true;
        self.poll_alive(cx)
    }

    /// Tells the client that it has exceeded its quota, and discards its input. Ends in an error.
    fn poll_refuse(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut stream = Pin::new(&mut self.stream);
        let unsent = self.refusal.get_or_insert_with(refusal);
        while !unsent.is_empty() {
            match ready!(stream.as_mut().poll_write(cx, unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => drop(unsent.drain(..sent)),
            }
        }
        ready!(stream.as_mut().poll_shutdown(cx))?;
        let mut space = [0; 8 << 10];
        loop {
            let mut discarded = ReadBuf::new(&mut space);
            ready!(stream.as_mut().poll_read(cx, &mut discarded))?;
            let bytes = discarded.filled().len();
            if bytes == 0 || self.lease.count_read(bytes) > MAX_DISCARDED_BYTES {
                return Poll::Ready(Err(io::ErrorKind::QuotaExceeded.into()));
            }
        }
    }
}

fn refusal() -> Vec<u8> {
    let why = format!(
        "the requests of one connection may have {} KiB in all; shorten the URL and the headers, \
         or reconnect\n",
        MAX_READ_BYTES >> 10
    );
    let response = format!(
        "HTTP/1.1 431 Request Header Fields Too Large\r\nconnection: close\r\n\
         content-type: text/plain\r\ncontent-length: {}\r\n\r\n{why}",
        why.len()
    );
    response.into_bytes()
}

impl AsyncRead for LimitedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_alive(cx)?;
        if self.refusal.is_none() {
            let before = buf.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
            if self.lease.count_read(buf.filled().len() - before) <= MAX_READ_BYTES {
                return Poll::Ready(Ok(()));
            }
            buf.set_filled(before);
            if self.is_responding {
                // The client would take a refusal for a part of that response.
                return Poll::Ready(Err(io::ErrorKind::QuotaExceeded.into()));
            }
        }
        self.poll_refuse(cx)
    }
}

impl AsyncWrite for LimitedConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.begin_write(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.begin_write(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    /// Makes hyper hold a body until it is sent, instead of a copy for each connection.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // With TLS, flushing and closing wait for a client that does not read.
        self.poll_alive(cx)?;
        self.is_responding = false;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_alive(cx)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
