//! A cluster for several tests that break nothing.

use std::sync::{Arc, Mutex, PoisonError, Weak};

use super::{Cluster, capacity};

/// A `static` that starts its cluster on demand. The cluster stops once no test uses it, because a
/// `static` is never dropped and its processes would outlive the run.
///
/// Each test must use keys or keyspaces of its own, and assert nothing about the others.
pub(crate) struct SharedCluster {
    start: fn() -> Cluster,
    running: Mutex<Weak<Cluster>>,
}

impl SharedCluster {
    pub(crate) const fn new(start: fn() -> Cluster) -> Self {
        Self { start, running: Mutex::new(Weak::new()) }
    }

    pub(crate) fn get(&self) -> Arc<Cluster> {
        // Before the lock, for which a test that holds the needed room may be waiting.
        capacity::reserve(1);
        let mut running = self.running.lock().unwrap_or_else(PoisonError::into_inner);
        running.upgrade().unwrap_or_else(|| {
            let cluster = Arc::new((self.start)());
            *running = Arc::downgrade(&cluster);
            cluster
        })
    }
}
