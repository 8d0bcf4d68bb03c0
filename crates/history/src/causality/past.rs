//! The causal pasts of the writes of one key. Only direct edges are stored, plus two facts per
//! write that propagate along them, so memory is linear in the size of the history.

use std::collections::BTreeMap;

use crate::contradiction::{Read, absent_from};
use crate::{Action, History, Moment, OpId, Operation};

/// A write of the key.
pub(super) struct Write<'a, K> {
    pub(super) operation: &'a Operation<K>,
    /// Completion time, if the write was acknowledged.
    pub(super) acknowledged: Option<Moment>,
    /// The earliest acknowledgement of a write that supersedes this one, and that write's position.
    pub(super) replaced: Option<(Moment, usize)>,
    /// The time from which this write may be missing, because it is a tombstone or in the past of
    /// one.
    pub(super) absent_from: Option<Moment>,
    /// Positions of the writes that this write's context had seen. All are below its own position.
    parents: Vec<usize>,
}

/// The writes of a key. Each has a *position* in (invocation, id) order. A write's past lies at
/// lower positions: a context can only claim a later write if a read returned a value from the
/// future, which is reported against that read.
pub(super) struct Pasts<'a, K> {
    writes: Vec<Write<'a, K>>,
    /// Positions of the puts, which are the values that a read can return.
    puts: BTreeMap<OpId, usize>,
}

impl<'a, K: Eq> Pasts<'a, K> {
    /// O(n log n).
    pub(super) fn new(history: &'a History<K>, operations: &[&'a Operation<K>]) -> Self {
        let mut ordered: Vec<_> =
            operations.iter().copied().filter(|operation| operation.is_write()).collect();
        ordered.sort_by_key(|write| (write.invoked, write.id));
        let puts = ordered
            .iter()
            .enumerate()
            .filter(|(_, write)| matches!(write.action, Action::Put { .. }));
        let puts = puts.map(|(position, put)| (put.id, position)).collect();
        let mut pasts = Self { writes: Vec::with_capacity(ordered.len()), puts };
        for (position, operation) in ordered.into_iter().enumerate() {
            let context = operation
                .context
                .and_then(|read| Read::of(history.get(read)?)?.seen)
                .unwrap_or_default();
            let known = context.iter().filter_map(|id| pasts.position_of(*id));
            let parents = known.filter(|parent| *parent < position).collect();
            let acknowledged = operation.completed.filter(|_| operation.is_acknowledged());
            let absent_from = absent_from(operation);
            pasts.writes.push(Write {
                operation,
                acknowledged,
                replaced: None,
                absent_from,
                parents,
            });
        }
        pasts.propagate();
        pasts
    }

    /// Propagates `replaced` and `absent_from` from each write to its parents. One backward pass
    /// suffices, because parents have lower positions.
    fn propagate(&mut self) {
        for position in (0..self.writes.len()).rev() {
            let (before, this) = self.writes.split_at_mut(position);
            let Write { acknowledged, replaced, absent_from, parents, .. } = &this[0];
            let replaced = min_some(acknowledged.map(|completed| (completed, position)), *replaced);
            for parent in parents {
                let parent = &mut before[*parent];
                parent.replaced = min_some(parent.replaced, replaced);
                parent.absent_from = min_some(parent.absent_from, *absent_from);
            }
        }
    }
}

impl<'a, K> Pasts<'a, K> {
    /// The position of a put of this key.
    pub(super) fn position_of(&self, put: OpId) -> Option<usize> {
        self.puts.get(&put).copied()
    }

    pub(super) fn get(&self, position: usize) -> &Write<'a, K> {
        &self.writes[position]
    }

    pub(super) fn writes(&self) -> impl Iterator<Item = (usize, &Write<'a, K>)> {
        self.writes.iter().enumerate()
    }
}

/// The smaller of two optional values, ignoring `None`.
fn min_some<T: Ord>(a: Option<T>, b: Option<T>) -> Option<T> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    }
}

impl<K> Write<'_, K> {
    /// Whether the write was acknowledged before `invoked`.
    pub(super) fn is_acknowledged_before(&self, invoked: Moment) -> bool {
        self.acknowledged.is_some_and(|completed| completed < invoked)
    }

    /// A write that supersedes this one and was acknowledged before `invoked`.
    pub(super) fn replaced_before(&self, invoked: Moment) -> Option<usize> {
        self.replaced.and_then(|(completed, by)| (completed < invoked).then_some(by))
    }

    /// Whether a read may omit the write at `now`.
    pub(super) fn may_be_absent(&self, now: Moment) -> bool {
        self.absent_from.is_some_and(|from| from <= now)
    }
}

/// A search through causal pasts, for the cases that [`Write::replaced`] does not cover. It stops
/// at writes acknowledged before the read, whose pasts are already marked as superseded. Buffers
/// are reused between searches.
pub(super) struct Search {
    /// For each position, the last search that reached it and the write that it started from.
    reached: Vec<(u64, usize)>,
    search: u64,
    stack: Vec<usize>,
}

impl Search {
    pub(super) fn new<K>(pasts: &Pasts<'_, K>) -> Self {
        Self { reached: vec![(0, 0); pasts.writes.len()], search: 0, stack: Vec::new() }
    }

    /// Searches the pasts of the writes at `from`, down to position `lowest`, for a read invoked at
    /// `invoked`. Linear in the edges between the indeterminate and concurrent writes above
    /// `lowest`.
    pub(super) fn run<K>(
        &mut self,
        pasts: &Pasts<'_, K>,
        from: &[usize],
        lowest: usize,
        invoked: Moment,
    ) {
        self.search += 1;
        for origin in from {
            self.stack.push(*origin);
            while let Some(position) = self.stack.pop() {
                let write = pasts.get(position);
                if position <= lowest || write.is_acknowledged_before(invoked) {
                    continue;
                }
                for parent in &write.parents {
                    if self.reached[*parent].0 != self.search {
                        self.reached[*parent] = (self.search, *origin);
                        self.stack.push(*parent);
                    }
                }
            }
        }
    }

    /// The write from which the last search reached `position`, if it did.
    pub(super) fn origin(&self, position: usize) -> Option<usize> {
        let (search, origin) = self.reached[position];
        (search == self.search).then_some(origin)
    }
}
