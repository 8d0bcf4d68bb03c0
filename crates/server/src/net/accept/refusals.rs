//! Connections that find no room: what they are told, and how often the operator is.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::net::TcpStream;

/// That connections are refused is said this often.
const TOLD_EVERY: Duration = Duration::from_secs(30);

/// An HTTP/2 server's settings, all as usual, and a GOAWAY frame that asks the client to be calm
/// (RFC 9113, sections 6.5 and 6.8). The frame ends with the reason, for whoever reads it.
const FAREWELL: &[u8; 64] = b"\0\0\0\x04\0\0\0\0\0\
    \0\0\x2e\x07\0\0\0\0\0\0\0\0\0\0\0\0\x0b\
    too many connections; ask another node";

/// The refusals of one port.
#[derive(Debug)]
pub(crate) struct Refusals {
    /// Which port, in a word.
    port: &'static str,
    count: AtomicU64,
    told: Mutex<Option<Instant>>,
}

impl Refusals {
    pub(crate) fn new(port: &'static str) -> Self {
        Self { port, count: AtomicU64::new(0), told: Mutex::default() }
    }

    pub(crate) fn port(&self) -> &'static str {
        self.port
    }

    /// How many connections were refused.
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Sends one away; it is closed when its stream is dropped.
    pub(crate) fn refuse(&self, stream: &TcpStream) {
        // Best effort: nobody waits for a stranger.
        let _ = stream.try_write(FAREWELL);
        let count = self.count.fetch_add(1, Ordering::Relaxed) + 1;
        if self.is_due() {
            let (port, files) = (self.port, crate::host::descriptors::limit());
            tracing::warn!(
                count,
                files,
                "connections to the {port} port are refused: as many are open as this node takes; \
                 close some, or raise the limit of open files (nofile)"
            );
        }
    }

    /// The system does not hand out the next connection.
    pub(crate) fn cannot_accept(&self, error: &io::Error) {
        if self.is_due() {
            tracing::warn!(
                "cannot accept a connection to the {} port: {error}; trying again",
                self.port
            );
        }
    }

    fn is_due(&self) -> bool {
        let mut told = self.told.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = told.is_none_or(|told| told.elapsed() >= TOLD_EVERY);
        if is_due {
            *told = Some(Instant::now());
        }
        is_due
    }
}
