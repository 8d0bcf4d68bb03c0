//! Checks the reads of one key in invocation order. [`super::past`] computes the causal pasts, and
//! the parent module excuses anomalies.

use std::collections::{BTreeMap, BTreeSet};

use super::anomaly::{Anomaly, Kind};
use super::past::{Pasts, Search};
use crate::contradiction::{Impossible, Read};
use crate::{History, Moment, Operation};

/// Appends the anomalies of one key's reads to `found`. `reads` must be in invocation order.
pub(super) fn sweep<K: Ord + Clone>(
    history: &History<K>,
    operations: &[&Operation<K>],
    reads: &[Read<'_, K>],
    found: &mut Vec<Anomaly<K>>,
) {
    let pasts = Pasts::new(history, operations);
    let sessions = Sessions::new(&pasts, operations);
    let mut required = Required::new(&pasts);
    let mut search = Search::new(&pasts);
    let mut seen_again = BTreeSet::new();
    for read in reads {
        let mut report = |kind| found.push(Anomaly { read: read.operation.clone(), kind });
        let Some(values) = values(history, &pasts, *read, &mut report) else { continue };
        let invoked = read.operation.invoked;
        required.advance(&pasts, invoked);
        let missing = required.without(&pasts, &values, read.completed);
        if let Some(lowest) = values.iter().chain(&missing).min() {
            search.run(&pasts, &values, *lowest, invoked);
        }
        let operation = |position| pasts.get(position).operation.clone();
        for position in values {
            let value = pasts.get(position);
            let kind = if let Some(by) = value.replaced_before(invoked) {
                Kind::Resurrected { value: operation(position), by: operation(by) }
            } else if let Some(by) = search.origin(position) {
                Kind::Overwritten { value: operation(position), by: operation(by) }
            } else {
                continue;
            };
            if seen_again.insert(position) {
                report(kind);
            }
        }
        for position in missing {
            if search.origin(position).is_none() {
                report(sessions.missing(&pasts, *read, position));
                required.forget(position);
            }
        }
    }
}

/// Returns the sorted positions of the read's valid values, and reports the invalid ones. `None` if
/// the read returned an unknown value.
fn values<K: Ord + Clone>(
    history: &History<K>,
    pasts: &Pasts<'_, K>,
    read: Read<'_, K>,
    report: &mut impl FnMut(Kind<K>),
) -> Option<Vec<usize>> {
    let Some(seen) = read.seen else {
        report(Kind::Impossible { value: None, why: Impossible::Unknown });
        return None;
    };
    let mut values = BTreeSet::new();
    for id in seen {
        let put = history.get(*id);
        if let Some(why) = Impossible::of(put, read) {
            report(Kind::Impossible { value: put.cloned(), why });
        } else if let (Some(position), Some(put)) = (pasts.position_of(*id), put)
            && !values.insert(position)
        {
            report(Kind::Duplicate(put.clone()));
        }
    }
    Some(values.into_iter().collect())
}

/// The acknowledged writes that subsequent reads must return or supersede. A write in the past of
/// another acknowledged write is dropped: any result that accounts for the later write accounts for
/// both.
struct Required {
    /// Acknowledged writes that are not yet required, latest completion first.
    later: Vec<(Moment, usize)>,
    now: BTreeSet<usize>,
}

impl Required {
    fn new<K>(pasts: &Pasts<'_, K>) -> Self {
        let mut later: Vec<_> = pasts
            .writes()
            .filter_map(|(position, write)| Some((write.acknowledged?, position)))
            .collect();
        later.sort_unstable();
        later.reverse();
        Self { later, now: BTreeSet::new() }
    }

    /// Advances to the reads invoked at `invoked`, which must not decrease between calls.
    fn advance<K>(&mut self, pasts: &Pasts<'_, K>, invoked: Moment) {
        while let Some((_, position)) = self.later.pop_if(|(completed, _)| *completed < invoked) {
            self.now.insert(position);
        }
        let is_required = |position: &usize| {
            let write = pasts.get(*position);
            write.replaced_before(invoked).is_none() && !write.may_be_absent(invoked)
        };
        self.now.retain(is_required);
    }

    /// The required writes that are neither in `values` nor covered by a tombstone when the read
    /// completes.
    fn without<K>(&self, pasts: &Pasts<'_, K>, values: &[usize], completed: Moment) -> Vec<usize> {
        let is_missing = |position: &usize| {
            values.binary_search(position).is_err()
                && !pasts.get(*position).may_be_absent(completed)
        };
        self.now.iter().copied().filter(is_missing).collect()
    }

    fn forget(&mut self, position: usize) {
        self.now.remove(&position);
    }
}

/// For each process and write, the first read in which the process saw the write.
struct Sessions<'a, K>(BTreeMap<(u64, usize), Read<'a, K>>);

impl<'a, K: Clone> Sessions<'a, K> {
    fn new(pasts: &Pasts<'_, K>, operations: &[&'a Operation<K>]) -> Self {
        let mut first: BTreeMap<_, Read<'a, K>> = BTreeMap::new();
        for read in operations.iter().filter_map(|operation| Read::of(operation)) {
            for position in
                read.seen.unwrap_or_default().iter().filter_map(|id| pasts.position_of(*id))
            {
                let first = first.entry((read.operation.process, position)).or_insert(read);
                if read.completed < first.completed {
                    *first = read;
                }
            }
        }
        Self(first)
    }

    /// The most specific anomaly for a write that a read missed.
    fn missing(&self, pasts: &Pasts<'_, K>, read: Read<'_, K>, position: usize) -> Kind<K> {
        let write = pasts.get(position).operation;
        let process = read.operation.process;
        let seen = self
            .0
            .get(&(process, position))
            .filter(|seen| seen.completed <= read.operation.invoked);
        match seen {
            _ if write.process == process => Kind::ReadYourWrites(write.clone()),
            Some(seen) => {
                Kind::MonotonicReads { write: write.clone(), seen: seen.operation.clone() }
            }
            None => Kind::Lost(write.clone()),
        }
    }
}
