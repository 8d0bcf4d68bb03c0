//! Lost and resurrected writes: checks that every acknowledged write is still present, or
//! superseded, after the faults have ended. It covers single-valued keys; see [`crate::causality`]
//! for siblings, and [`crate::convergence`] for agreement between replicas.
//!
//! # The rule
//!
//! The rule of [`crate::quorum`], applied to the final reads after the faults, which see the merged
//! state of all replicas. The store's [`Order`] determines which writes supersede which. Under
//! [`Order::Versions`]:
//!
//! * a value is stale if a write with a larger version was acknowledged before the read was
//!   invoked, regardless of when the two were written; and
//! * a key may be absent unless some put, acknowledged before the read was invoked, cannot have
//!   expired and supersedes every delete and every possibly expired put.
//!
//! Indeterminate writes have no known version, so they may or may not win at any time. If the store
//! reports the version of such a write to a read ([`Operation::saw`](crate::Operation::saw)), that
//! version is compared like any other.

pub use crate::contradiction::{Contradiction as LostWrite, Impossible, Reason};
use crate::{History, Moment};

/// How conflicts between two acknowledged writes of a key are resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// A write supersedes those acknowledged before it was invoked; concurrent writes may win in
    /// either order. For stores whose write quorums intersect (W + W > N).
    RealTime,
    /// A write supersedes those with a smaller [`Version`](crate::Version), regardless of real
    /// time, so a later write may lose to an earlier one. For last-writer-wins stores whose blind
    /// writes need not intersect (W + W <= N). If either write was acknowledged without a version,
    /// the two are ordered by real time.
    Versions,
}

/// Finds lost writes, resurrected values and impossible values in the reads invoked at or after
/// `since`, sorted by read id. O(n log n).
///
/// ```
/// use kvorum_history::durability::{Order, Reason, lost_writes};
/// use kvorum_history::{Action, History, Moment, Outcome, Version};
///
/// let mut history = History::default();
/// let put = history.begin(1, "cart", Action::Put { expiry: None }, None, Moment(0));
/// history.end(put, Outcome::Written { version: Some(Version(7)) }, Moment(10));
/// let delete = history.begin(1, "cart", Action::Delete, None, Moment(20));
/// history.end(delete, Outcome::Written { version: Some(Version(8)) }, Moment(30));
/// let get = history.begin(2, "cart", Action::Get, None, Moment(90));
/// history.end(get, Outcome::Read(vec![put]), Moment(95));
///
/// let lost = lost_writes(&history, Moment(90), Order::Versions);
/// assert!(matches!(&lost[0].reason, Reason::Resurrected(by) if by.id == delete));
/// ```
#[must_use]
pub fn lost_writes<K: Ord + Clone>(
    history: &History<K>,
    since: Moment,
    order: Order,
) -> Vec<LostWrite<K>> {
    crate::contradiction::contradictions(history, order, |read| read.invoked >= since)
}

#[cfg(test)]
mod tests;
