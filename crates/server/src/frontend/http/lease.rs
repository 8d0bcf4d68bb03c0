//! How long a connection of the HTTP port may stay open, and how much it may send. The listener
//! enforces both. The console extends the time for each response, and has the client reconnect well
//! before either runs out.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The maximum age of a connection, idle or not, unless it is extended. Periodic clients reconnect.
const MAX_AGE: Duration = Duration::from_secs(10);
/// The maximum number of bytes accepted from one connection.
pub(super) const MAX_READ_BYTES: usize = 64 << 10;

/// Clones refer to the same connection.
#[derive(Clone, Debug)]
pub(super) struct Lease(Arc<State>);

#[derive(Debug)]
struct State {
    opened: Instant,
    end: Mutex<Instant>,
    read_bytes: AtomicUsize,
}

impl Lease {
    pub(super) fn start() -> Self {
        let opened = Instant::now();
        Self(Arc::new(State { opened, end: Mutex::new(opened + MAX_AGE), read_bytes: 0.into() }))
    }

    pub(super) fn end(&self) -> Instant {
        *self.0.end.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps the connection for at least `time` from now.
    pub(super) fn extend(&self, time: Duration) {
        let mut end = self.0.end.lock().unwrap_or_else(PoisonError::into_inner);
        *end = (*end).max(Instant::now() + time);
    }

    /// Returns the total so far.
    pub(super) fn count_read(&self, bytes: usize) -> usize {
        self.0.read_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes
    }

    /// Whether the current response should be the last.
    pub(super) fn is_half_spent(&self) -> bool {
        self.0.opened.elapsed() >= MAX_AGE / 2
            || self.0.read_bytes.load(Ordering::Relaxed) >= MAX_READ_BYTES / 2
    }
}
