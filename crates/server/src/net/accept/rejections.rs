//! Rejects connections over the limit, and logs rate-limited warnings about them.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::net::TcpStream;

/// The minimum interval between warnings.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// An empty HTTP/2 SETTINGS frame, then a GOAWAY frame with `ENHANCE_YOUR_CALM` and the reason as
/// debug data (RFC 9113, sections 6.5 and 6.8).
const GOAWAY: &[u8; 64] = b"\0\0\0\x04\0\0\0\0\0\
    \0\0\x2e\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0b\
    too many connections; ask another node";

/// Counts the rejected connections of one port.
#[derive(Debug)]
pub(crate) struct Rejections {
    /// The port's name, for logs and metrics.
    port: &'static str,
    /// The bytes that tell a client.
    notice: &'static [u8],
    count: AtomicU64,
    logged: Mutex<Option<Instant>>,
}

impl Rejections {
    /// For a gRPC port.
    pub(crate) fn new(port: &'static str) -> Self {
        Self { port, notice: GOAWAY, count: AtomicU64::new(0), logged: Mutex::default() }
    }

    pub(crate) fn with_notice(port: &'static str, notice: &'static [u8]) -> Self {
        Self { notice, ..Self::new(port) }
    }

    pub(crate) fn port(&self) -> &'static str {
        self.port
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Rejects a connection. It is closed when the stream is dropped.
    pub(crate) fn reject(&self, stream: &TcpStream) {
        // Best effort: never block on a rejected client. The runtime has yet to learn that a new
        // socket is writable, so this bypasses it.
        let _ = socket2::SockRef::from(stream).send(self.record());
    }

    /// Counts a rejection, and returns the bytes that tell the client.
    pub(super) fn record(&self) -> &'static [u8] {
        let count = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        if self.should_log() {
            let (port, files) = (self.port, crate::host::descriptors::limit());
            tracing::warn!(
                count,
                files,
                "connections to the {port} port are rejected: this node is at its connection \
                 limit; close some, or raise --memory or the open-file limit (nofile)"
            );
        }
        self.notice
    }

    /// Logs a failure of `accept`.
    pub(crate) fn cannot_accept(&self, error: &io::Error) {
        if self.should_log() {
            tracing::warn!(
                "cannot accept a connection to the {} port: {error}; trying again",
                self.port
            );
        }
    }

    fn should_log(&self) -> bool {
        let mut logged = self.logged.lock().unwrap_or_else(PoisonError::into_inner);
        let should_log = logged.is_none_or(|logged| logged.elapsed() >= LOG_INTERVAL);
        if should_log {
            *logged = Some(Instant::now());
        }
        should_log
    }
}
