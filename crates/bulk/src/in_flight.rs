//! The writes that a bulk operation has in flight, bounded in number and size.

use tokio::task::JoinSet;

/// Limits on the writes in flight, and on the size of their keys and values.
const MAX_IN_FLIGHT: usize = 256;
const MAX_BYTES_IN_FLIGHT: usize = 8 * 1024 * 1024;

/// Up to 256 concurrent writes or 8 MiB, each with a result of type `T`. Dropping this cancels
/// them.
#[derive(Debug)]
pub struct InFlight<T> {
    tasks: JoinSet<(usize, T)>,
    bytes: usize,
}

impl<T> Default for InFlight<T> {
    fn default() -> Self {
        InFlight { tasks: JoinSet::new(), bytes: 0 }
    }
}

impl<T: Send + 'static> InFlight<T> {
    /// Whether a write of `size` bytes may start. One of any size may if none is in flight.
    #[must_use]
    pub fn has_capacity(&self, size: usize) -> bool {
        self.tasks.len() < MAX_IN_FLIGHT
            && (self.bytes + size <= MAX_BYTES_IN_FLIGHT || self.tasks.is_empty())
    }

    /// Starts a write of `size` bytes as a task of its own.
    pub fn start(&mut self, size: usize, write: impl Future<Output = T> + Send + 'static) {
        self.bytes += size;
        self.tasks.spawn(async move { (size, write.await) });
    }

    /// Waits for one write; `None` if none is in flight. Cancel safe.
    pub async fn next(&mut self) -> Option<T> {
        let joined = self.tasks.join_next().await?;
        let (size, result) =
            joined.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        self.bytes -= size;
        Some(result)
    }
}
