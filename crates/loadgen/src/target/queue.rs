//! A reliable job queue on two Redis lists: a consumer moves a job to the second list, and
//! acknowledges it by removing it from there.

use bytes::Bytes;
use kvorum_client::Error;

use super::store::Store;
use crate::workload::KeyPrefix;

/// The names of a queue's lists.
#[derive(Debug)]
pub(crate) struct Queue {
    waiting: Bytes,
    active: Bytes,
}

impl Queue {
    /// Each seed has a queue of its own, so no generator consumes the jobs of another. The lists
    /// share a tag, which keeps them in one slot of a Redis Cluster.
    pub(crate) fn new(prefix: KeyPrefix, seed: u64) -> Queue {
        let list = |name| format!("{}{{kvbench-queue-{seed}}}{name}", prefix.as_str()).into();
        Queue { waiting: list("waiting"), active: list("active") }
    }

    /// The key that the values of jobs are generated for.
    pub(crate) fn key(&self) -> &[u8] {
        &self.waiting
    }

    pub(crate) async fn push(&self, store: &Store, job: &[u8]) -> Result<(), Error> {
        store.lists()?.push(&self.waiting, job).await
    }

    /// Blocks until there is a job, or returns `None` after a while.
    pub(crate) async fn take(&self, store: &Store) -> Result<Option<Bytes>, Error> {
        store.lists()?.take(&self.waiting, &self.active).await
    }

    pub(crate) async fn acknowledge(&self, store: &Store, job: &[u8]) -> Result<(), Error> {
        store.lists()?.remove(&self.active, job).await
    }

    /// Deletes the jobs that are left.
    pub(crate) async fn clear(&self, store: &Store) -> Result<(), Error> {
        store.lists()?.delete(self.waiting.clone()).await?;
        store.lists()?.delete(self.active.clone()).await
    }
}
