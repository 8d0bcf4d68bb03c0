//! The budget for pinned memory.

use std::sync::atomic::{AtomicU64, Ordering};

/// Tracks pinned bytes against a limit.
pub(super) struct Pins {
    limit: u64,
    used: AtomicU64,
}

impl Pins {
    pub(super) fn new(limit: u64) -> Self {
        Self { limit, used: AtomicU64::new(0) }
    }

    pub(super) fn used(&self) -> u64 {
        self.used.load(Ordering::Relaxed)
    }

    /// Reserves `bytes` if the budget allows it.
    pub(super) fn take(&self, bytes: u64) -> bool {
        let fits = |used: u64| used.checked_add(bytes).filter(|used| *used <= self.limit);
        self.used.try_update(Ordering::Relaxed, Ordering::Relaxed, fits).is_ok()
    }

    pub(super) fn release(&self, bytes: u64) {
        let before = self.used.fetch_sub(bytes, Ordering::Relaxed);
        assert!(bytes <= before, "unpinned more bytes than were pinned");
    }
}
