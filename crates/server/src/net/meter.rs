//! Lists the connections of a port, and counts the bytes that they carry inside TLS.

mod closed;

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use kvorum_frontend::lock;
use kvorum_frontend::remote::Remote;
use kvorum_frontend::socket::{ByteStream, Socket};
use slab::Slab;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use closed::Closed;
pub(crate) use closed::{ClosedTraffic, Sender};

/// One per port and thread. The alignment keeps threads off each other's cache lines.
#[derive(Debug, Default)]
#[repr(align(128))]
pub(crate) struct Meter {
    open: Mutex<Slab<Listed>>,
    closed: Mutex<Closed>,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
}

/// One connection at one moment. Its rates cover the time since the last but one [`Meter::mark`].
pub(crate) struct ConnectionTraffic {
    pub(crate) remote: Remote,
    pub(crate) age: Duration,
    pub(crate) requests_per_second: f64,
    pub(crate) bytes_in_per_second: f64,
    pub(crate) bytes_out_per_second: f64,
    /// The size of a write that waits for the client to read; 0 if none does.
    pub(crate) blocked_bytes: u64,
}

#[derive(Debug)]
struct Listed {
    remote: Remote,
    opened: Instant,
    counters: Arc<Counters>,
    marks: [Mark; 2],
}

#[derive(Debug, Default)]
struct Counters {
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
    blocked_bytes: AtomicU64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Mark {
    age: Duration,
    requests: u64,
    received_bytes: u64,
    sent_bytes: u64,
}

impl Meter {
    /// Lists a connection until the returned socket is dropped.
    pub(super) fn attach(self: &Arc<Self>, socket: Socket, remote: Remote) -> Socket {
        let counters = Arc::default();
        let index = lock(&self.open).insert(Listed {
            remote,
            opened: Instant::now(),
            counters: Arc::clone(&counters),
            marks: Default::default(),
        });
        Box::new(Metered { socket, meter: Arc::clone(self), index, counters })
    }

    pub(crate) fn connections(&self) -> u64 {
        lock(&self.open).len() as u64
    }

    /// Starts a new window for the rates.
    pub(crate) fn mark(&self) {
        let now = Instant::now();
        for (_, listed) in &mut *lock(&self.open) {
            listed.marks = [listed.marks[1], listed.mark(now)];
        }
    }

    pub(crate) fn traffic(&self) -> Vec<ConnectionTraffic> {
        let now = Instant::now();
        lock(&self.open).iter().map(|(_, listed)| listed.traffic(now)).collect()
    }

    /// The connections with requests that have closed in the last 30 to 60 seconds.
    pub(crate) fn closed_traffic(&self) -> Vec<(Sender, ClosedTraffic)> {
        lock(&self.closed).recent(Instant::now())
    }

    fn close(&self, index: usize) {
        let listed = lock(&self.open).remove(index);
        let now = Instant::now();
        let (start, end) = (listed.marks[0], listed.mark(now));
        // Probes and operators' commands make no requests, and would fill the list.
        if end.requests == start.requests {
            return;
        }
        let sender = Sender {
            host: listed.remote.address().map(|address| address.ip().to_canonical()),
            user: listed.remote.labels().user.clone(),
        };
        let traffic = ClosedTraffic {
            since: listed.opened + start.age,
            connections: 1,
            requests: end.requests.saturating_sub(start.requests),
            received_bytes: end.received_bytes.saturating_sub(start.received_bytes),
            sent_bytes: end.sent_bytes.saturating_sub(start.sent_bytes),
        };
        lock(&self.closed).add(sender, traffic, now);
    }

    pub(crate) fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }
}

impl Listed {
    fn mark(&self, now: Instant) -> Mark {
        Mark {
            age: now.saturating_duration_since(self.opened),
            requests: self.remote.requests(),
            received_bytes: self.counters.received_bytes.load(Ordering::Relaxed),
            sent_bytes: self.counters.sent_bytes.load(Ordering::Relaxed),
        }
    }

    fn traffic(&self, now: Instant) -> ConnectionTraffic {
        let start = self.marks[0];
        let end = self.mark(now);
        let seconds = end.age.saturating_sub(start.age).as_secs_f64().max(1.0);
        let rate = |from: u64, to: u64| to.saturating_sub(from) as f64 / seconds;
        ConnectionTraffic {
            remote: self.remote.clone(),
            age: end.age,
            requests_per_second: rate(start.requests, end.requests),
            bytes_in_per_second: rate(start.received_bytes, end.received_bytes),
            bytes_out_per_second: rate(start.sent_bytes, end.sent_bytes),
            blocked_bytes: self.counters.blocked_bytes.load(Ordering::Relaxed),
        }
    }
}

struct Metered {
    socket: Socket,
    meter: Arc<Meter>,
    index: usize,
    counters: Arc<Counters>,
}

impl Metered {
    fn count_sent(&self, written: &Poll<io::Result<usize>>, offered: impl FnOnce() -> usize) {
        let mut blocked = 0;
        match written {
            Poll::Ready(Ok(bytes)) => {
                self.meter.sent_bytes.fetch_add(*bytes as u64, Ordering::Relaxed);
                self.counters.sent_bytes.fetch_add(*bytes as u64, Ordering::Relaxed);
            }
            // A task that has only used up its turn is not blocked.
            Poll::Pending if tokio::task::coop::has_budget_remaining() => blocked = offered(),
            _ => {}
        }
        self.counters.blocked_bytes.store(blocked as u64, Ordering::Relaxed);
    }
}

impl Drop for Metered {
    fn drop(&mut self) {
        self.meter.close(self.index);
    }
}

impl ByteStream for Metered {
    fn has_unread_bytes(&self) -> bool {
        self.socket.has_unread_bytes()
    }

    fn is_closed_by_peer(&self) -> bool {
        self.socket.is_closed_by_peer()
    }

    fn detach(&mut self) {
        self.socket.detach();
    }
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = Pin::new(&mut self.socket).poll_read(cx, buf);
        let bytes = buf.filled().len() - before;
        if bytes > 0 {
            self.meter.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
            self.counters.received_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
        polled
    }
}

impl AsyncWrite for Metered {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write(cx, buf);
        self.count_sent(&written, || buf.len());
        written
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.count_sent(&written, || bufs.iter().map(|buf| buf.len()).sum());
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
