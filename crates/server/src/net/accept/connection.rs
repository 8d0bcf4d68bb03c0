//! An accepted connection on its shard thread, where it is served as gRPC or as a raw TCP stream.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::task::{Context, Poll};

use kvorum_frontend::arrival::{Backlog, STALL, SharedBacklog, StallWatch};
use kvorum_frontend::remote::{Closed, Remote};
use kvorum_frontend::socket::{Socket, poll_read_at_most};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::transport::server::Connected;

use super::{Accepted, PREFACE, Permit};
use crate::net::handshake::Opened;
use crate::net::meter::Meter;

/// What a connection reads before its calls get a turn. The HTTP/2 library queues all that it has
/// read, so without that no call could reserve memory, or be refused, before its windows are full.
const TURN_BYTES: usize = 16 << 10;

/// A connection on its shard thread. It counts against the limit until it is dropped.
pub(crate) struct Connection {
    stream: Socket,
    remote: Remote,
    closed: Closed,
    /// The rest of the already consumed preface, which is replayed before the stream is read.
    preface: &'static [u8],
    backlog: SharedBacklog,
    /// What has been read since the last pause.
    turn_bytes: usize,
    _permit: Permit,
}

/// Connection details available to a gRPC call.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionInfo {
    pub(crate) remote: Remote,
    pub(crate) backlog: SharedBacklog,
    /// The number of its calls that have not ended.
    pub(crate) calls: Arc<AtomicUsize>,
}

impl ConnectionInfo {
    pub(crate) fn of<T>(request: &tonic::Request<T>) -> &Self {
        request.extensions().get().expect("every call arrives on a `Connection`")
    }
}

/// Yields the HTTP/2 connections, and spawns a task for each raw TCP connection.
pub(crate) fn for_grpc<F: Future<Output = ()> + Send + 'static>(
    connections: mpsc::Receiver<Accepted>,
    stalls: Arc<StallWatch>,
    meter: Arc<Meter>,
    serve_plain: impl Fn(Socket, Remote, Backlog) -> F,
) -> impl Stream<Item = io::Result<Connection>> {
    ReceiverStream::new(connections).filter_map(move |accepted| {
        let accepted = accepted.metered(&meter);
        if accepted.preface == Some(PREFACE) {
            return Some(Ok(Connection::open(accepted, &stalls)));
        }
        accepted.spawn(&stalls, &serve_plain);
        None
    })
}

impl Accepted {
    /// For a thread that gets only HTTP/2 connections.
    pub(crate) fn into_grpc(self, stalls: &Arc<StallWatch>) -> Connection {
        Connection::open(self, stalls)
    }

    /// Counts the connection and its traffic.
    pub(crate) fn metered(mut self, meter: &Arc<Meter>) -> Self {
        self.opened.socket = meter.attach(self.opened.socket, self.opened.remote.clone());
        self
    }

    /// Serves the connection in a task of its own, which [`Remote::close`] ends.
    pub(crate) fn spawn<F: Future<Output = ()> + Send + 'static>(
        self,
        stalls: &Arc<StallWatch>,
        serve: impl FnOnce(Socket, Remote, Backlog) -> F,
    ) {
        let backlog = self.backlog(stalls);
        let Opened { socket, remote, closed, .. } = self.opened;
        let serving = serve(socket, remote, backlog);
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = closed => {}
                () = serving => {}
            }
            drop(self.permit);
        });
    }

    /// The input that may have accumulated on the way to the shard thread that `stalls` watches.
    fn backlog(&self, stalls: &Arc<StallWatch>) -> Backlog {
        let queued_since = Some(self.handed_over).filter(|since| since.elapsed() >= STALL);
        Backlog::new(Arc::clone(stalls), self.opened.delayed_since.or(queued_since))
    }
}

impl Connection {
    pub(super) fn open(accepted: Accepted, stalls: &Arc<StallWatch>) -> Self {
        let backlog = SharedBacklog::new(accepted.backlog(stalls));
        let Accepted { opened, permit, preface, .. } = accepted;
        let Opened { socket, remote, closed, .. } = opened;
        let preface = preface.map_or(&[][..], |preface| preface);
        Self { stream: socket, remote, closed, preface, backlog, turn_bytes: 0, _permit: permit }
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        ConnectionInfo {
            remote: self.remote.clone(),
            backlog: self.backlog.clone(),
            calls: Arc::default(),
        }
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.closed.check(cx)?;
        if !self.preface.is_empty() {
            let (now, later) = self.preface.split_at(self.preface.len().min(buf.remaining()));
            buf.put_slice(now);
            self.preface = later;
            return Poll::Ready(Ok(()));
        }
        let earlier = std::mem::take(&mut self.turn_bytes);
        if earlier >= TURN_BYTES {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        let before = buf.filled().len();
        let polled = poll_read_at_most(&mut self.stream, cx, buf, TURN_BYTES - earlier);
        if polled.is_ready() {
            self.turn_bytes = earlier + buf.filled().len() - before;
        }
        let mut backlog = self.backlog.lock();
        backlog.record_read(None, || buf.filled().len() - before);
        backlog.check_drained(|| !self.stream.has_unread_bytes());
        polled
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.closed.check(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.closed.check(cx)?;
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.closed.check(cx)?;
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.closed.check(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
