//! Runs the console's requests for data on the shard threads, a few at a time.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::error::{ApiError, ErrorKind};

/// The maximum number of lookups and pages in progress. Each can hold a whole record.
const MAX_REQUESTS: usize = 16;
/// The downloads being sent. A client that does not read can hold one for minutes.
const MAX_DOWNLOADS: usize = 8;

pub(super) struct Shards {
    runtimes: Vec<Handle>,
    next: AtomicUsize,
    requests: Arc<Semaphore>,
    downloads: Arc<Semaphore>,
}

impl Shards {
    pub(super) fn new(runtimes: Vec<Handle>) -> Self {
        let [requests, downloads] = [MAX_REQUESTS, MAX_DOWNLOADS].map(Semaphore::new).map(Arc::new);
        Self { runtimes, next: 0.into(), requests, downloads }
    }

    pub(super) fn first(&self) -> Handle {
        self.runtimes[0].clone()
    }

    /// Admits a download, which counts until the permit is dropped.
    pub(super) fn admit_download(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let busy = "too many console downloads on this node; try again";
        let permit = Arc::clone(&self.downloads).try_acquire_owned();
        permit.map_err(|_| ApiError::new(ErrorKind::Overloaded, busy))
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
