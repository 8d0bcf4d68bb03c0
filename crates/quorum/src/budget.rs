//! [`HedgeBudget`]: limits the share of reads that are hedged.
//!
//! Each read decides for itself when it wants to hedge.

/// Limits the share of reads that are hedged early, so that hedging does not double the load when
/// the whole system is slow. Dean and Barroso ("The Tail at Scale", 2013) report that deferring a
/// hedged request until p95 adds about 5% load; the budget makes that a hard bound.
///
/// This is a token bucket that starts full and holds `burst` hedges. Each read adds `percent`
/// hundredths of a hedge. Of any `reads` consecutive reads, at most `burst + reads * percent / 100`
/// are therefore hedged. One budget serves all reads on a thread.
///
/// ```
/// use kvorum_quorum::HedgeBudget;
///
/// let mut budget = HedgeBudget::new(50, 1);
/// assert!(budget.take());
/// budget.earn();
/// assert!(!budget.take());
/// budget.earn();
/// assert!(budget.take());
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HedgeBudget {
    percent: u8,
    /// Capacity, in hundredths of a hedge.
    capacity: u16,
    /// Current balance, in hundredths of a hedge.
    balance: u16,
}

/// One hedge in the unit of the budget.
const HEDGE: u16 = 100;

impl HedgeBudget {
    /// Creates a budget of `percent` hedges per 100 reads, with a capacity of `burst` hedges. With
    /// a `burst` of 0, no read is hedged early.
    pub fn new(percent: u8, burst: u8) -> HedgeBudget {
        let capacity = u16::from(burst) * HEDGE;
        HedgeBudget { percent, capacity, balance: capacity }
    }

    /// Credits the budget for one started read.
    pub fn earn(&mut self) {
        self.balance = (self.balance + u16::from(self.percent)).min(self.capacity);
    }

    /// Spends one hedge, and returns whether one was available.
    pub fn take(&mut self) -> bool {
        let enough = self.balance >= HEDGE;
        if enough {
            self.balance -= HEDGE;
        }
        enough
    }
}

impl Default for HedgeBudget {
    /// 5% of reads, with a burst of 16.
    fn default() -> HedgeBudget {
        HedgeBudget::new(5, 16)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn taken(budget: &mut HedgeBudget) -> usize {
        core::iter::from_fn(|| budget.take().then_some(())).count()
    }

    #[test]
    fn the_default_allows_a_burst_of_16_and_then_one_read_in_20() {
        let mut budget = HedgeBudget::default();
        assert_eq!(taken(&mut budget), 16);
        let mut made = 0;
        for _ in 0..2000 {
            budget.earn();
            made += taken(&mut budget);
        }
        assert_eq!(made, 100);
    }

    #[test]
    fn the_balance_is_capped_at_the_burst() {
        for (percent, burst) in [(5, 16), (100, 1), (255, 255), (0, 3), (5, 0)] {
            let mut budget = HedgeBudget::new(percent, burst);
            for _ in 0..10_000 {
                budget.earn();
            }
            assert_eq!(taken(&mut budget), usize::from(burst));
        }
    }

    proptest! {
        #[test]
        fn hedges_never_exceed_the_share_plus_the_burst(
            (percent, burst) in (0u8..=100, 0u8..=20),
            wants in proptest::collection::vec(any::<bool>(), 1..300),
            from in any::<proptest::sample::Index>(),
        ) {
            let mut budget = HedgeBudget::new(percent, burst);
            let hedged: std::vec::Vec<bool> = wants.iter().map(|&wants| {
                budget.earn();
                wants && budget.take()
            }).collect();
            let run = &hedged[from.index(hedged.len())..];
            let made = run.iter().filter(|&&hedged| hedged).count();
            prop_assert!(made * 100 <= usize::from(burst) * 100 + run.len() * usize::from(percent));
        }
    }
}
