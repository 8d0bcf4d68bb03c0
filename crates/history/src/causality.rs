//! Causal consistency for keys with siblings: checks that a read returns every sibling that it
//! must, and no superseded value. Also provides [`ExplicitRegister`], a reference model of such a
//! store. For last-writer-wins ordering, see [`crate::durability`].
//!
//! # The rule
//!
//! The causal *past* of a write consists of the values returned by the read whose context it
//! carried, and transitively their pasts. This is a lower bound: a context may also cover versions
//! that clients never see, such as tombstones. Values of other keys, and puts that follow the write
//! in (invocation, id) order, are not in its past. A read must return the maximal writes (those in
//! no other write's past), except tombstones:
//!
//! 1. every value was put to that key before the read completed, was not rejected and had not
//!    expired before the read was invoked; none is returned twice;
//! 2. no value lies in the past of another that is returned;
//! 3. no value lies in the past of a write that was acknowledged before the read was invoked;
//! 4. every write `x` that was acknowledged before the read was invoked is returned, or is a
//!    tombstone, or lies in the past of a write `y`, not rejected, that is returned or is a
//!    tombstone. Here a tombstone is a delete invoked, or a put that may have expired, before the
//!    read completed.
//!
//! Comparisons are strict: operations that share an endpoint are concurrent. The rules hold for
//! intersecting read and write quorums (R + W > N). They imply the session guarantees: rule 4 is
//! *read your writes* for a write by the reading process, and *monotonic reads* for a write that
//! the process has seen. An observed but unacknowledged write constrains no later read until a
//! write that carried the observing read's context is acknowledged. It is then in that write's
//! past, and rules 3 and 4 apply.
//!
//! A store that prunes its contexts may resurrect a superseded value, but must never lose one. The
//! caller can therefore excuse a number of violations of rules 2 and 3. A caller that knows which
//! entries were pruned can excuse them individually instead (see [`Anomaly::replaced_value`]).
//!
//! Sources: Schwarz and Mattern, "Detecting Causal Relationships in Distributed Computations"
//! (1994) for causal histories; Terry et al., "Session Guarantees for Weakly Consistent Replicated
//! Data" (1994); DeCandia et al., "Dynamo" (2007), section 4.4, for siblings and pruned clocks.

mod anomaly;
mod explicit;
mod past;
mod sweep;

pub use anomaly::{Anomaly, Kind};
pub use explicit::{CausalHistory, ExplicitRegister, ExplicitVersion};

pub use crate::contradiction::Impossible;
use crate::contradiction::{by_key, selected_reads};
use crate::{History, Operation};

/// The result of checking a history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Findings<K> {
    /// Unexcused anomalies, sorted by read id.
    pub anomalies: Vec<Anomaly<K>>,
    /// Resurrected values that are attributed to context pruning, sorted by read id.
    pub excused: Vec<Anomaly<K>>,
}

/// Like [`examine`], but returns only the unexcused anomalies.
///
/// ```
/// use kvorum_history::causality::{Kind, anomalies};
/// use kvorum_history::{Action, History, Moment, Outcome};
///
/// let mut history = History::default();
/// let old = history.begin(1, "cart", Action::Put { expiry: None }, None, Moment(0));
/// history.end(old, Outcome::Written { version: None }, Moment(10));
/// let get = history.begin(2, "cart", Action::Get, None, Moment(20));
/// history.end(get, Outcome::Read(vec![old]), Moment(30));
/// let new = history.begin(2, "cart", Action::Put { expiry: None }, Some(get), Moment(40));
/// history.end(new, Outcome::Written { version: None }, Moment(50));
/// let get = history.begin(1, "cart", Action::Get, None, Moment(60));
/// history.end(get, Outcome::Read(vec![new, old]), Moment(70));
///
/// let found = anomalies(&history, |_| true, 0);
/// assert!(matches!(
///     &found[0].kind,
///     Kind::Resurrected { value, by } if value.id == old && by.id == new
/// ));
/// assert!(anomalies(&history, |_| true, 1).is_empty(), "one pruned context may cause it");
/// ```
#[must_use]
pub fn anomalies<K: Ord + Clone>(
    history: &History<K>,
    judged: impl Fn(&Operation<K>) -> bool,
    pruned: u64,
) -> Vec<Anomaly<K>> {
    examine(history, judged, pruned).anomalies
}

/// Finds every anomaly in the reads selected by `judged`, which should be those whose quorum
/// intersects every write quorum. Each lost write and each resurrected value is reported once, at
/// the first read that exposes it.
///
/// `pruned` is the number of entries that the store pruned from contexts. Each can resurrect one
/// superseded value, so the first `pruned` such anomalies, in read order, are excused.
///
/// O(n log n) for n operations and returned values. Each read also costs time linear in its
/// required siblings, and in the key's indeterminate and concurrent writes since the oldest of
/// those siblings.
#[must_use]
pub fn examine<K: Ord + Clone>(
    history: &History<K>,
    judged: impl Fn(&Operation<K>) -> bool,
    pruned: u64,
) -> Findings<K> {
    let mut found = Vec::new();
    for operations in by_key(history).values() {
        let reads = selected_reads(operations, &judged);
        if !reads.is_empty() {
            sweep::sweep(history, operations, &reads, &mut found);
        }
    }
    found.sort_by_key(|anomaly| anomaly.read.id);
    let mut left = pruned;
    let excused = |anomaly: &mut Anomaly<K>| {
        let excused = left > 0 && anomaly.is_replaced_value();
        left -= u64::from(excused);
        excused
    };
    let excused = found.extract_if(.., excused).collect();
    Findings { anomalies: found, excused }
}

#[cfg(test)]
mod tests;
