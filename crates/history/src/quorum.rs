//! Stale reads: checks that a read whose quorum intersects every write quorum sees the last
//! acknowledged write. It covers single-valued keys. See [`crate::causality`] for siblings, and
//! [`crate::linearizability`] for a single order of all operations.
//!
//! # The rule
//!
//! A read returns the value of some put, or finds the key absent. Absence can come from the initial
//! state (treated as acknowledged before all operations), from a delete, or from a put that may
//! have expired when the read completed. The write `w` that a read returns is *legal* if:
//!
//! 1. `w` is on the same key, was invoked before the read completed, was not rejected and, if it is
//!    read as a value, had not definitely expired before the read was invoked; and
//! 2. `w` is indeterminate or pending (it may take effect at any later time, even after a client
//!    timeout), or the key has no acknowledged write `x` such that `w` completed before `x` was
//!    invoked and `x` completed before the read was invoked.
//!
//! An absent result is legal if any write that could have made the key absent is legal. Comparisons
//! are strict: operations that share an endpoint are concurrent. If a read returns several values,
//! only condition 1 applies to each.
//!
//! Reading an indeterminate write does not constrain later reads, which may miss it. The rule is
//! therefore weaker than linearizability. Quorum systems guarantee it with R + W > N and W + W > N
//! (Gifford, "Weighted Voting for Replicated Data", 1979), and violate it with R + W <= N.

pub use crate::contradiction::{Contradiction as StaleRead, Impossible, Reason};
use crate::durability::Order;
use crate::{History, Operation};

/// Finds stale and impossible results in the reads selected by `judged`, which should be those
/// whose quorum intersects every write quorum. Returns one finding per illegal value, sorted by
/// read id. O(n log n).
///
/// ```
/// use kvorum_history::{Action, History, Moment, Outcome, quorum};
///
/// let mut history = History::default();
/// let put = history.begin(1, "cart", Action::Put { expiry: None }, None, Moment(0));
/// history.end(put, Outcome::Written { version: None }, Moment(10));
/// let get = history.begin(2, "cart", Action::Get, None, Moment(20));
/// history.end(get, Outcome::Read(vec![]), Moment(30));
///
/// let stale = quorum::stale_reads(&history, |_| true);
/// assert_eq!(stale[0].witnesses(), [get, put]);
/// ```
#[must_use]
pub fn stale_reads<K: Ord + Clone>(
    history: &History<K>,
    judged: impl Fn(&Operation<K>) -> bool,
) -> Vec<StaleRead<K>> {
    crate::contradiction::contradictions(history, Order::RealTime, judged)
}

#[cfg(test)]
mod tests;
