//! The memory for the large batches of a thread's watches, which they get in the order of asking.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::CHUNK_BYTES;

/// A larger batch has all of this to itself.
const LIMIT_BYTES: usize = 16 << 20;

thread_local! {
    static FREE: Arc<Semaphore> = Arc::new(Semaphore::new(LIMIT_BYTES));
}

/// Empty for a small batch, which therefore never waits behind large ones.
pub(super) struct Loan(Option<OwnedSemaphorePermit>);

impl Loan {
    pub(super) fn try_take(bytes: usize) -> Option<Self> {
        if bytes <= CHUNK_BYTES {
            return Some(Self(None));
        }
        let permit = FREE.with(Arc::clone).try_acquire_many_owned(permits(bytes)).ok()?;
        Some(Self(Some(permit)))
    }

    pub(super) async fn take(bytes: usize) -> Self {
        Self(FREE.with(Arc::clone).acquire_many_owned(permits(bytes)).await.ok())
    }

    /// Whether another watch may be waiting. The first one to wait takes all that is free.
    pub(super) fn is_wanted(&self) -> bool {
        self.0.as_ref().is_some_and(|permit| permit.semaphore().available_permits() == 0)
    }
}

fn permits(bytes: usize) -> u32 {
    bytes.min(LIMIT_BYTES - 1) as u32
}
