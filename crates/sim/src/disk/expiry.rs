//! The real compaction filter of `kvorum-engine`, driven by virtual time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kvorum_cluster::MAX_DRIFT;
use kvorum_engine::Expiry;

/// The wall clock that a store's filter reads. At 0, no value has expired.
#[derive(Default)]
pub(crate) struct ExpiryClock(Arc<AtomicU64>);

impl ExpiryClock {
    pub(crate) fn set(&self, unix_ms: u64) {
        self.0.store(unix_ms, Ordering::Relaxed);
    }

    /// A filter with the grace period of a real node.
    pub(crate) fn filter(&self) -> Expiry {
        let clock = Arc::clone(&self.0);
        let grace_ms = 2 * MAX_DRIFT.as_millis() as u64;
        Expiry { unix_ms: Arc::new(move || clock.load(Ordering::Relaxed)), grace_ms }
    }
}
