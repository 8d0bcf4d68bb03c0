//! Detects reads of a single-valued key that contradict its writes. [`crate::quorum`] and
//! [`crate::durability`] share this rule; each selects the reads to check and the order in which
//! writes supersede each other. For keys with siblings, see [`crate::causality`].

mod supersession;

use core::fmt;
use std::collections::BTreeMap;

use supersession::Writes;

use crate::durability::Order;
use crate::{Action, History, Moment, OpId, Operation, Outcome};

/// A read that contradicts an acknowledged write, or returns an impossible value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contradiction<K> {
    /// The read.
    pub read: Operation<K>,
    /// The put that the read returned, or the impossible one if it returned several. `None` if the
    /// read found the key absent, or if no operation has the returned id.
    pub returned: Option<Operation<K>>,
    /// Why the result is invalid.
    pub reason: Reason<K>,
}

/// Why the result of a read contradicts the other operations.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reason<K> {
    /// The read missed this write, which supersedes the result and was acknowledged before the read
    /// was invoked.
    Lost(Operation<K>),
    /// The read missed this delete, and returned the deleted value.
    Resurrected(Operation<K>),
    /// No order of the writes explains the value.
    Impossible(Impossible),
}

/// Why a read cannot have returned a value, regardless of the other writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Impossible {
    /// No put in the history wrote the value.
    Unknown,
    /// The value was written to another key, or its put was invoked after the read completed.
    NotWrittenYet,
    /// The put was rejected, so this is an aborted read (Adya's G1a).
    Rejected,
    /// The value had definitely expired before the read was invoked.
    Expired,
}

impl Impossible {
    /// Checks a value using only its put, if any, and the read. O(1).
    pub(crate) fn of<K: Eq>(put: Option<&Operation<K>>, read: Read<'_, K>) -> Option<Self> {
        let Some(Operation { action: Action::Put { expiry }, key, invoked, outcome, .. }) = put
        else {
            return Some(Self::Unknown);
        };
        if *key != read.operation.key || *invoked > read.completed {
            Some(Self::NotWrittenYet)
        } else if *outcome == Outcome::Rejected {
            Some(Self::Rejected)
        } else if expiry.is_some_and(|expiry| expiry.latest < read.operation.invoked) {
            Some(Self::Expired)
        } else {
            None
        }
    }
}

/// A read that completed with a result.
pub(crate) struct Read<'a, K> {
    pub(crate) operation: &'a Operation<K>,
    pub(crate) completed: Moment,
    /// The ids of the puts that the read returned. `None` if it returned a value that was never
    /// written.
    pub(crate) seen: Option<&'a [OpId]>,
}

impl<K> Clone for Read<'_, K> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<K> Copy for Read<'_, K> {}

impl<'a, K> Read<'a, K> {
    pub(crate) fn of(operation: &'a Operation<K>) -> Option<Self> {
        let seen = match &operation.outcome {
            Outcome::Read(seen) => Some(seen.as_slice()),
            Outcome::ReadUnknown => None,
            _ => return None,
        };
        let completed = operation.completed?;
        (!operation.is_write()).then_some(Self { operation, completed, seen })
    }
}

/// The time from which a write may make its key absent: a delete's invocation, or a put's earliest
/// expiry. `None` for other puts and for rejected writes.
pub(crate) fn absent_from<K>(write: &Operation<K>) -> Option<Moment> {
    match write.action {
        _ if write.outcome == Outcome::Rejected => None,
        Action::Delete => Some(write.invoked),
        Action::Put { expiry } => Some(expiry?.earliest.max(write.invoked)),
        Action::Get => None,
    }
}

/// Groups the operations by key, in id order.
pub(crate) fn by_key<K: Ord>(history: &History<K>) -> BTreeMap<&K, Vec<&Operation<K>>> {
    let mut keys: BTreeMap<&K, Vec<&Operation<K>>> = BTreeMap::new();
    for operation in history.operations() {
        keys.entry(&operation.key).or_default().push(operation);
    }
    keys
}

/// The reads of one key that `judged` selects, in invocation order.
pub(crate) fn selected_reads<'a, K>(
    operations: &[&'a Operation<K>],
    judged: &impl Fn(&Operation<K>) -> bool,
) -> Vec<Read<'a, K>> {
    let mut reads: Vec<_> = operations.iter().filter_map(|operation| Read::of(operation)).collect();
    reads.retain(|read| judged(read.operation));
    reads.sort_by_key(|read| (read.operation.invoked, read.operation.id));
    reads
}

/// Finds all contradictions in the selected reads, sorted by read id. O(n log n).
pub(crate) fn contradictions<K: Ord + Clone>(
    history: &History<K>,
    order: Order,
    judged: impl Fn(&Operation<K>) -> bool,
) -> Vec<Contradiction<K>> {
    let mut found = Vec::new();
    for operations in by_key(history).values() {
        let reads = selected_reads(operations, &judged);
        if reads.is_empty() {
            continue;
        }
        let mut writes = Writes::new(operations, order);
        for read in reads {
            writes.advance(read.operation.invoked);
            check_read(history, &writes, read, &mut found);
        }
    }
    found.sort_by_key(|contradiction| contradiction.read.id);
    found
}

fn check_read<K: Ord + Clone>(
    history: &History<K>,
    writes: &Writes<'_, K>,
    read: Read<'_, K>,
    found: &mut Vec<Contradiction<K>>,
) {
    let mut report = |returned: Option<&Operation<K>>, reason| {
        found.push(Contradiction {
            read: read.operation.clone(),
            returned: returned.cloned(),
            reason,
        });
    };
    let seen = match read.seen {
        None => return report(None, Reason::Impossible(Impossible::Unknown)),
        Some([]) => match writes.superseding_absence(read.completed) {
            Some(by) => return report(None, Reason::Lost(by.clone())),
            None => return,
        },
        Some(seen) => seen,
    };
    for id in seen {
        let put = history.get(*id);
        if let Some(impossible) = Impossible::of(put, read) {
            report(put, Reason::Impossible(impossible));
            continue;
        }
        let by = put
            .filter(|_| seen.len() == 1)
            .and_then(|put| writes.superseding(put, read.operation.saw));
        match by {
            Some(by) if by.action == Action::Delete => report(put, Reason::Resurrected(by.clone())),
            Some(by) => report(put, Reason::Lost(by.clone())),
            None => {}
        }
    }
}

impl<K> Contradiction<K> {
    /// The operations that demonstrate the contradiction: the read, the put that it returned, and
    /// the write that it missed.
    #[must_use]
    pub fn witnesses(&self) -> Vec<OpId> {
        let by = match &self.reason {
            Reason::Lost(by) | Reason::Resurrected(by) => Some(by.id),
            Reason::Impossible(_) => None,
        };
        [Some(self.read.id), self.returned.as_ref().map(|put| put.id), by]
            .into_iter()
            .flatten()
            .collect()
    }
}

impl<K: fmt::Display> fmt::Display for Contradiction<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "the read      {}", self.read)?;
        match &self.returned {
            Some(put) => writeln!(f, "  returned    {put}")?,
            None => f.write_str("  returned    no written value\n")?,
        }
        match &self.reason {
            Reason::Lost(by) => write!(f, "  and lost    {by}"),
            Reason::Resurrected(by) => write!(f, "  despite     {by}"),
            Reason::Impossible(impossible) => write!(f, "  {impossible}"),
        }
    }
}

impl fmt::Display for Impossible {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unknown => "which was never written",
            Self::NotWrittenYet => "which had not been written to that key",
            Self::Rejected => "which was rejected",
            Self::Expired => "which had expired",
        })
    }
}

#[cfg(test)]
pub(crate) mod script;
#[cfg(test)]
mod tests;
