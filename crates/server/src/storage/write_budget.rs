//! Limits the bytes that shards may submit to the store between two readings of the free disk
//! space. However fast writes arrive, they cannot run far into the reserve unnoticed.

use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Notify;

/// The bytes that may be submitted until the next reading. Unlimited before the first.
#[derive(Debug)]
pub(crate) struct WriteBudget {
    left: AtomicU64,
    exhausted: Notify,
    renewed: Notify,
}

impl Default for WriteBudget {
    fn default() -> Self {
        Self { left: AtomicU64::new(u64::MAX), exhausted: Notify::new(), renewed: Notify::new() }
    }
}

impl WriteBudget {
    /// Waits until the budget allows another batch, of any size.
    pub(crate) async fn available(&self) {
        while self.is_spent() {
            let renewed = self.renewed.notified();
            if self.is_spent() {
                renewed.await;
            }
        }
    }

    /// Accounts for a submitted batch.
    pub(crate) fn spend(&self, bytes: u64) {
        let spend = |left: u64| left.saturating_sub(bytes);
        if self.left.update(Ordering::SeqCst, Ordering::SeqCst, spend) <= bytes {
            self.exhausted.notify_one();
        }
    }

    /// Completes when the budget has been used up, so that a reading is needed now.
    pub(crate) async fn exhausted(&self) {
        self.exhausted.notified().await;
    }

    pub(crate) fn renew(&self, bytes: u64) {
        self.left.store(bytes.max(1), Ordering::SeqCst);
        self.renewed.notify_waiters();
    }

    fn is_spent(&self) -> bool {
        self.left.load(Ordering::SeqCst) == 0
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Waker};

    use super::*;

    fn is_ready(future: Pin<&mut impl Future>) -> bool {
        future.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn a_spent_budget_asks_for_a_reading_and_holds_batches_until_then() {
        let budget = WriteBudget::default();
        budget.renew(100);
        budget.spend(99);
        assert!(is_ready(pin!(budget.available())) && !is_ready(pin!(budget.exhausted())));
        budget.spend(50);
        let mut available = pin!(budget.available());
        assert!(!is_ready(available.as_mut()) && is_ready(pin!(budget.exhausted())));
        budget.renew(100);
        assert!(is_ready(available));
    }
}
