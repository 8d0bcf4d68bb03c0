//! Runs the console's requests for data on the shard threads, a few at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::{ApiError, ErrorKind};

/// The maximum number of lookups, pages and downloads in progress. Each can hold a whole record.
const MAX_REQUESTS: usize = 16;

pub(super) struct Shards {
    runtimes: Vec<Handle>,
    next: AtomicUsize,
    requests: Arc<Semaphore>,
}

impl Shards {
    pub(super) fn new(runtimes: Vec<Handle>) -> Self {
        Self { runtimes, next: 0.into(), requests: Arc::new(Semaphore::new(MAX_REQUESTS)) }
    }

    /// The request counts as in progress until the returned permit is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = T> + Send + 'static,
    ) -> Result<(T, OwnedSemaphorePermit), ApiError> {
        let busy = "too many console requests for data on this node; try again";
        let permit = Arc::clone(&self.requests).try_acquire_owned();
        let permit = permit.map_err(|_| ApiError::new(ErrorKind::Overloaded, busy))?;
        let index = self.next.fetch_add(1, Ordering::Relaxed) % self.runtimes.len();
        let task = self.runtimes[index].spawn(async move { (request.await, permit) });
        task.await.map_err(|_| ApiError::stopping())
    }
}
