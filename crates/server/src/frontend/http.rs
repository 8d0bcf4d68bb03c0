//! The HTTP port: `/livez`, `/readyz` and `/metrics`. Probes and scrapes are small, so connections
//! are limited in number, duration and size, which also keeps unwanted clients cheap.

pub(crate) mod metrics;

use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::get;
use kvorum_node::DISK_LOW;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::time::{Sleep, sleep};

use crate::frontend::http::metrics::{Format, Metrics, Sources};
use crate::host::descriptors::Bound;
use crate::net::wrong_port::WrongPort;
use crate::runtime::control_loop::Snapshot;
use crate::storage::disk_space::DiskSpace;

/// The maximum number of connections. A new one evicts the oldest, so that idle clients cannot lock
/// out probes and scrapes.
const MAX_CONNECTIONS: usize = 256;
/// The maximum age of a connection, idle or not. Periodic clients reconnect.
const MAX_CONNECTION_AGE: Duration = Duration::from_secs(10);
/// The maximum number of bytes read from one connection.
const MAX_READ_BYTES: usize = 64 << 10;

/// Serves probes and scrapes until it is dropped.
pub(crate) async fn serve(
    listener: TcpListener,
    descriptors: Bound,
    sources: Sources,
    stopped: watch::Receiver<bool>,
    wrong_port: WrongPort,
) {
    let (snapshot, disk_space) = (sources.snapshot.clone(), Arc::clone(&sources.disk_space));
    let router = router(snapshot, stopped, disk_space, Arc::new(Metrics::new(sources)));
    let listener = Bounded { listener, descriptors, open: VecDeque::new() };
    let _ = axum::serve(listener, wrong_port.explain(router, "HTTP")).await;
}

fn router(
    snapshot: watch::Receiver<Snapshot>,
    stopped: watch::Receiver<bool>,
    disk_space: Arc<DiskSpace>,
    metrics: Arc<Metrics>,
) -> Router {
    let ready = move || async move {
        let snapshot = snapshot.borrow();
        if *stopped.borrow() {
            (StatusCode::SERVICE_UNAVAILABLE, "not ready: the node is stopping\n".to_owned())
        } else if snapshot.ready && disk_space.is_low() {
            // Load balancers must keep routing here: reads are served, and rejected writes are
            // retried elsewhere.
            (StatusCode::OK, format!("ready for reads: {DISK_LOW}\n"))
        } else if snapshot.ready {
            (StatusCode::OK, "ready\n".to_owned())
        } else {
            let why = snapshot.not_ready_because.as_deref().unwrap_or("this node is starting");
            (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n"))
        }
    };
    let metrics = move |headers: HeaderMap| async move {
        let format = Format::negotiate(&headers);
        ([(CONTENT_TYPE, format.content_type())], metrics.text(format))
    };
    Router::new()
        .route("/livez", get(|| async { "alive\n" }))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
}

/// A listener whose connections are bounded in number, time and size.
struct Bounded {
    listener: TcpListener,
    descriptors: Bound,
    /// Open connections, oldest first. Dropping a sender closes its connection.
    open: VecDeque<oneshot::Sender<()>>,
}

impl axum::serve::Listener for Bounded {
    type Io = LimitedConnection;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (LimitedConnection, SocketAddr) {
        let (stream, from) = loop {
            let (stream, from) = axum::serve::Listener::accept(&mut self.listener).await;
            self.open.retain(|connection| !connection.is_closed());
            let is_allowed = self.descriptors.allows(&stream);
            if !is_allowed || self.open.len() >= MAX_CONNECTIONS {
                self.open.pop_front();
            }
            if is_allowed {
                break (stream, from);
            }
        };
        let (connection, ended) = oneshot::channel();
        self.open.push_back(connection);
        (
            LimitedConnection {
                stream,
                left: MAX_READ_BYTES,
                end: Box::pin(sleep(MAX_CONNECTION_AGE)),
                ended,
                has_expired: false,
            },
            from,
        )
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A connection with a limited lifetime and read quota.
struct LimitedConnection {
    stream: TcpStream,
    /// The remaining read quota in bytes.
    left: usize,
    end: Pin<Box<Sleep>>,
    /// Completes when the listener evicts this connection.
    ended: oneshot::Receiver<()>,
    has_expired: bool,
}

impl LimitedConnection {
    /// # Errors
    /// The connection has reached its maximum age or was evicted.
    fn poll_alive(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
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
        if self.left == 0 {
            return Poll::Ready(Err(io::ErrorKind::QuotaExceeded.into()));
        }
        let before = buf.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buf);
        self.left = self.left.saturating_sub(buf.filled().len() - before);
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

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
