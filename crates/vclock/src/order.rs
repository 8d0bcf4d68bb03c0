//! The causal order as `PartialOrd`. Concurrent versions are unordered, so `!(a < b)` does not
//! imply `a >= b`.

use core::cmp::Ordering;

use crate::{Causality, Context, Siblings, VClock};

/// The order of [`VClock::compare`]: an ancestor is less, and concurrent clocks are unordered.
impl<A: Ord> PartialOrd for VClock<A> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        ordering(self.compare(other))
    }
}

/// The order of [`Context::compare`]: a context is less than one that covers strictly more.
impl<A: Ord> PartialOrd for Context<A> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        ordering(self.compare(other))
    }
}

/// The order of [`Siblings::compare`]: a stale copy is less. Copies with the same dots but unequal
/// values are unordered, to agree with `==`.
impl<A: Ord + Clone, V: PartialEq> PartialOrd for Siblings<A, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        ordering(self.compare(other)).filter(|order| order.is_ne() || self == other)
    }
}

const fn ordering(causality: Causality) -> Option<Ordering> {
    match causality {
        Causality::Equal => Some(Ordering::Equal),
        Causality::Before => Some(Ordering::Less),
        Causality::After => Some(Ordering::Greater),
        Causality::Concurrent => None,
    }
}
