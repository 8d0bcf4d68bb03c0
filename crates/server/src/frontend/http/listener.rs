//! The connections of the HTTP port, with or without TLS, bounded in number, time and size.

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::extract::connect_info::Connected;
use axum::serve::{IncomingStream, Listener};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep_until};

use super::lease::Lease;
use crate::host::descriptors::Bound;
use crate::net::handshake::{Opened, Opener};
use crate::net::remote::{Closed, Remote};
use crate::net::socket::Socket;

/// The maximum number of connections. A new one evicts the oldest, so that idle clients cannot lock
/// out probes and scrapes.
const MAX_CONNECTIONS: usize = 256;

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
            let has_expired = false;
            Some((
                LimitedConnection { stream, remote, closed, lease, end, ended, has_expired },
                from,
            ))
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
}

impl AsyncRead for LimitedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll_alive(cx)?;
        if !self.lease.may_read() {
            return Poll::Ready(Err(io::ErrorKind::QuotaExceeded.into()));
        }
        let before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.lease.count_read(buf.filled().len() - before);
        read
    }
}

impl AsyncWrite for LimitedConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_alive(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll_alive(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    /// Makes hyper hold a body until it is sent, instead of a copy for each connection.
    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // With TLS, flushing and closing wait for a client that does not read.
        self.poll_alive(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_alive(cx)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
