//! Runs the compactions that operators request, one at a time and on a dedicated thread.

use std::sync::{Arc, Weak};

use kvorum_cluster::StoreError;
use tokio::sync::{Mutex, Semaphore, oneshot};

use crate::storage::saved_trees::Savepoints;
use kvorum_engine::Engine;

/// The maximum number of requests that are running or waiting.
const MAX_REQUESTS: usize = 4;

/// The size of the store before and after a compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Compacted {
    pub(crate) bytes_before: u64,
    pub(crate) bytes_after: u64,
}

/// Compacts the store during one run of a node. It does not keep the store open.
pub(crate) struct Compactor {
    engine: Weak<dyn Engine>,
    savepoints: Arc<Savepoints>,
    requests: Arc<Semaphore>,
    running: Arc<Mutex<()>>,
}

impl Compactor {
    pub(crate) fn new(engine: Weak<dyn Engine>, savepoints: Arc<Savepoints>) -> Self {
        Self {
            engine,
            savepoints,
            requests: Arc::new(Semaphore::new(MAX_REQUESTS)),
            running: Arc::default(),
        }
    }

    /// Requests a compaction, or returns `None` if too many are waiting. It starts after the
    /// running one, which may have missed the latest deletes. Dropping the future withdraws a
    /// waiting request, but a compaction that has started runs to its end.
    pub(crate) fn request(
        &self,
    ) -> Option<impl Future<Output = Result<Compacted, StoreError>> + use<>> {
        let request = Arc::clone(&self.requests).try_acquire_owned().ok()?;
        let (engine, running) = (Weak::clone(&self.engine), Arc::clone(&self.running));
        let savepoints = Arc::clone(&self.savepoints);
        Some(async move {
            let turn = running.lock_owned().await;
            let (sender, result) = oneshot::channel();
            let run = move || {
                let compacted = compact(&engine, &savepoints);
                drop((turn, request));
                let _ = sender.send(compacted);
            };
            let thread = std::thread::Builder::new().name("kvorum-compact".to_owned()).spawn(run);
            thread.map_err(|error| StoreError::Io(format!("cannot start a thread: {error}")))?;
            result.await.map_err(|_| StoreError::Io("see the node's log".to_owned()))?
        })
    }
}

fn compact(engine: &Weak<dyn Engine>, savepoints: &Savepoints) -> Result<Compacted, StoreError> {
    let engine = engine.upgrade().ok_or_else(|| StoreError::Io("it is closed".to_owned()))?;
    let bytes_before = engine.size_bytes();
    savepoints.discard(&*engine)?;
    engine.compact()?;
    let bytes_after = engine.size_bytes();
    tracing::info!(bytes_before, bytes_after, "compacted the store on request");
    Ok(Compacted { bytes_before, bytes_after })
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_engine::MemoryEngine;

    #[tokio::test]
    async fn requests_are_bounded_and_a_finished_or_withdrawn_one_makes_room() {
        let engine: Arc<dyn Engine> = Arc::new(MemoryEngine::default());
        let compactor = Compactor::new(Arc::downgrade(&engine), Arc::default());
        let mut requests: Vec<_> = std::iter::from_fn(|| compactor.request()).take(99).collect();
        assert_eq!(requests.len(), MAX_REQUESTS);
        assert!(requests.pop().unwrap().await.is_ok());
        requests.pop();
        requests.extend(std::iter::from_fn(|| compactor.request()).take(99));
        assert_eq!(requests.len(), MAX_REQUESTS);
        drop(engine);
        assert!(requests.pop().unwrap().await.is_err());
    }
}
