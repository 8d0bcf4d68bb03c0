//! The retry budget of a client. A few retries per call add up across many calls, and can keep a
//! struggling cluster overloaded. So after a small reserve, the client sends at most 10% more
//! requests than it has calls. Based on Finagle's `RetryBudget` and gRPC's retry throttling
//! (proposal A6).
//!
//! `perform.rs` decides which attempts are charged.

use std::sync::atomic::{AtomicU32, Ordering};

/// The cost of a retry, in tenths of a token.
const RETRY: u32 = 10;
/// The credit for a call's first attempt: a tenth of a retry.
const FIRST_TRY: u32 = 1;
/// A token bucket, shared by all calls of a client.
#[derive(Debug)]
pub(crate) struct Budget {
    tenths: AtomicU32,
    /// The capacity. The bucket starts full, so that a client with few calls can retry through a
    /// transient failure.
    full: u32,
}

impl Budget {
    /// Creates a full bucket with capacity for `retries` retries.
    pub(crate) fn full(retries: u16) -> Budget {
        let full = u32::from(retries) * RETRY;
        Budget { tenths: AtomicU32::new(full), full }
    }

    /// Whether the application wants any request sent again that a node has answered.
    pub(crate) fn allows_retries(&self) -> bool {
        self.full > 0
    }

    /// Credits a call's first attempt.
    pub(crate) fn earn(&self) {
        // Skip the write while the bucket is full, so that threads can share the cache line.
        if self.tenths.load(Ordering::Relaxed) < self.full {
            let earned = |tenths: u32| Some((tenths + FIRST_TRY).min(self.full));
            // The closure always returns `Some`.
            let _ = self.tenths.try_update(Ordering::Relaxed, Ordering::Relaxed, earned);
        }
    }

    /// Deducts the cost of one retry. Returns false, and deducts nothing, if the budget is too low.
    pub(crate) fn pay(&self) -> bool {
        let paid = |tenths: u32| tenths.checked_sub(RETRY);
        self.tenths.try_update(Ordering::Relaxed, Ordering::Relaxed, paid).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retries(budget: &Budget) -> usize {
        core::iter::repeat_with(|| budget.pay()).take_while(|paid| *paid).count()
    }

    #[test]
    fn the_budget_starts_full_and_earns_one_retry_per_ten_calls() {
        let budget = Budget::full(10);
        assert_eq!(retries(&budget), 10);
        for _ in 0..3 {
            (0..9).for_each(|_| budget.earn());
            assert_eq!(retries(&budget), 0);
            budget.earn();
            assert_eq!(retries(&budget), 1);
        }
    }

    #[test]
    fn no_more_than_ten_retries_are_ever_saved() {
        let budget = Budget::full(10);
        assert!(budget.pay());
        (0..1000).for_each(|_| budget.earn());
        assert_eq!(retries(&budget), 10);
    }
}
