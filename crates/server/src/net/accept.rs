//! Accepts a bounded number of connections, and only those that promptly send the HTTP/2 preface or
//! the port's raw TCP preface. A client that sends nothing, or another protocol, costs only a
//! socket for a few seconds. `accept/rejections.rs` handles connections over the limit.

mod rejections;

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use kvorum_wire::plain::Preface;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::transport::server::Connected;

use crate::host::descriptors::Bound;
use crate::net::arrival::{Backlog, STALL, SharedBacklog, StallWatch};
use crate::net::remote::{Closed, Remote, Transport};
use crate::net::socket::Socket;

pub(crate) use rejections::Rejections;

/// The HTTP/2 client preface (RFC 9113, section 3.4).
const PREFACE: &Preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The time that a client has to send its preface.
const PREFACE_TIMEOUT: Duration = Duration::from_secs(10);
/// The response to HTTP/1 on a gRPC port, readable in a browser or `curl`.
const WRONG_PROTOCOL: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
      this port speaks gRPC; use kvctl, or the HTTP port for /readyz\n";

/// A connection that is being handed to a shard thread.
pub(crate) struct Accepted {
    stream: std::net::TcpStream,
    permit: OwnedSemaphorePermit,
    /// The preface that the client sent.
    preface: &'static Preface,
    /// The start of a stall of the listener thread that may have delayed this connection.
    delayed_since: Option<Instant>,
    handed_over: Instant,
}

/// Limits on concurrent connections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) connections: usize,
    pub(crate) descriptors: Bound,
}

/// Accepts connections and distributes them round-robin to the shard threads, rejecting those over
/// the limits. The same limit applies separately to connections that have yet to send a preface.
/// There, a new one evicts the oldest, so that idle connections cannot lock others out.
pub(crate) async fn accept(
    listener: TcpListener,
    plain: &'static Preface,
    threads: Vec<mpsc::Sender<Accepted>>,
    limits: Limits,
    rejections: Arc<Rejections>,
    stalls: Arc<StallWatch>,
) {
    let permits = Arc::new(Semaphore::new(limits.connections));
    let mut arriving: VecDeque<JoinHandle<()>> = VecDeque::new();
    let threads: Arc<[_]> = threads.into();
    // A client opens one connection of each kind. With a shared counter, all the busy ones would
    // land on the same threads.
    let turns = Arc::new([AtomicUsize::new(0), AtomicUsize::new(0)]);
    let mut delayed_since = None;
    loop {
        match next_connection(&listener, &stalls, &mut delayed_since).await {
            Ok(stream) => {
                let is_short = !limits.descriptors.allows(&stream);
                if is_short || arriving.len() >= limits.connections {
                    arriving.retain(|arrival| !arrival.is_finished());
                }
                if (is_short || arriving.len() >= limits.connections)
                    && let Some(oldest) = arriving.pop_front()
                {
                    oldest.abort();
                    // Wait for the task to end, which frees its descriptor.
                    let _ = oldest.await;
                }
                let stream = match limits.descriptors.fit(stream) {
                    Ok(stream) => stream,
                    Err(stream) => {
                        rejections.reject(&stream);
                        continue;
                    }
                };
                let (threads, turns) = (Arc::clone(&threads), Arc::clone(&turns));
                let (permits, rejections) = (Arc::clone(&permits), Arc::clone(&rejections));
                let stalls = Arc::clone(&stalls);
                arriving.push_back(tokio::spawn(async move {
                    let Ok(Some((stream, preface))) =
                        tokio::time::timeout(PREFACE_TIMEOUT, read_preface(stream, plain)).await
                    else {
                        return;
                    };
                    let Ok(permit) = permits.try_acquire_owned() else {
                        return rejections.reject(&stream);
                    };
                    let Ok(stream) = stream.into_std() else { return };
                    let turn = turns[usize::from(preface == plain)].fetch_add(1, Ordering::Relaxed);
                    let thread = &threads[turn % threads.len()];
                    let handed_over = Instant::now();
                    let delayed_since = delayed_since.or(stalls.moment().stalled_since);
                    let accepted = Accepted { stream, permit, preface, delayed_since, handed_over };
                    // Sending fails only when the node is stopping.
                    let _ = thread.send(accepted).await;
                }));
            }
            Err(error) => {
                rejections.cannot_accept(&error);
                // Most likely out of memory or descriptors, which should be temporary.
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// Accepts a connection. After a stall, `delayed_since` holds its start until the listen backlog is
/// empty.
async fn next_connection(
    listener: &TcpListener,
    stalls: &StallWatch,
    delayed_since: &mut Option<Instant>,
) -> io::Result<TcpStream> {
    poll_fn(|cx| {
        let has_budget = tokio::task::coop::has_budget_remaining();
        let accepted = listener.poll_accept(cx);
        *delayed_since = match accepted {
            Poll::Pending if has_budget => None,
            _ => delayed_since.or(stalls.moment().stalled_since),
        };
        accepted.map_ok(|(stream, _)| stream)
    })
    .await
}

/// Reads the preface. Returns `None` if the client sends other data.
async fn read_preface(
    mut stream: TcpStream,
    plain: &'static Preface,
) -> Option<(TcpStream, &'static Preface)> {
    let mut first = Preface::default();
    let mut seen = 0;
    loop {
        let more = stream.read(&mut first[seen..]).await.ok()?;
        seen += more;
        let fits = |preface: &&Preface| more > 0 && preface.starts_with(&first[..seen]);
        let Some(preface) = [PREFACE, plain].into_iter().find(fits) else {
            // Best effort, for people: a program that uses another protocol will not read it.
            let _ = stream.try_write(WRONG_PROTOCOL);
            return None;
        };
        if seen == preface.len() {
            stream.set_nodelay(true).ok()?;
            return Some((stream, preface));
        }
    }
}

/// A connection on its shard thread. It counts against the limit until it is dropped.
pub(crate) struct Connection {
    stream: Socket,
    remote: Remote,
    closed: Closed,
    /// The rest of the already consumed preface, which is replayed before the stream is read.
    preface: &'static [u8],
    backlog: SharedBacklog,
    _permit: OwnedSemaphorePermit,
}

/// Connection details available to a gRPC call.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionInfo {
    pub(crate) remote: Remote,
    pub(crate) backlog: SharedBacklog,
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
    serve_plain: impl Fn(Socket, Remote, Backlog) -> F,
) -> impl Stream<Item = io::Result<Connection>> {
    ReceiverStream::new(connections).filter_map(move |accepted| {
        if accepted.preface == PREFACE {
            return Some(Connection::open(accepted, &stalls));
        }
        let backlog = accepted.backlog(&stalls);
        let (remote, closed) = Remote::new(accepted.stream.peer_addr().ok(), Transport::Plaintext);
        let serving = match TcpStream::from_std(accepted.stream) {
            Ok(stream) => serve_plain(Box::new(stream), remote, backlog),
            Err(error) => return Some(Err(error)),
        };
        tokio::spawn(async move {
            tokio::select! {
                () = serving => {}
                () = closed => {}
            }
            drop(accepted.permit);
        });
        None
    })
}

impl Accepted {
    /// The input that may have accumulated on the way to the shard thread that `stalls` watches.
    fn backlog(&self, stalls: &Arc<StallWatch>) -> Backlog {
        let queued_since = Some(self.handed_over).filter(|since| since.elapsed() >= STALL);
        Backlog::new(Arc::clone(stalls), self.delayed_since.or(queued_since))
    }
}

impl Connection {
    fn open(accepted: Accepted, stalls: &Arc<StallWatch>) -> io::Result<Self> {
        let (remote, closed) = Remote::new(accepted.stream.peer_addr().ok(), Transport::Plaintext);
        Ok(Self {
            backlog: SharedBacklog::new(accepted.backlog(stalls)),
            remote,
            closed,
            stream: Box::new(TcpStream::from_std(accepted.stream)?),
            preface: accepted.preface,
            _permit: accepted.permit,
        })
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        ConnectionInfo { remote: self.remote.clone(), backlog: self.backlog.clone() }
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
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(cx, buf);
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
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests;
