//! At-most-once writes. A client may retry an indeterminate write. If each attempt is applied, the
//! value reappears after other writes have superseded it. For reads that miss acknowledged writes,
//! see [`crate::quorum`] and [`crate::causality`].
//!
//! # The rule
//!
//! A write `v` took effect twice if three sequential reads of its key returned `v`, then a write
//! `w` that superseded it, and then `v` again. Values are unique, so only `v` itself can bring its
//! value back. Which writes supersede `v` depends on the store's conflict resolution ([`Keeps`]).
//!
//! The rule applies to reads that write their result back to enough replicas to intersect every
//! later read and write. Comparisons are strict: operations that share an endpoint are concurrent.
//! A store whose coordinators can assign a write a second version violates the rule even without
//! client retries; the caller must exclude such writes.

use core::fmt;
use std::collections::BTreeMap;

use crate::contradiction::{Read, by_key, selected_reads};
use crate::{History, Moment, OpId, Operation};

/// The conflict resolution of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeps {
    /// One version per key: a write supersedes every value read before it was invoked.
    One,
    /// Siblings: a write supersedes the values returned by the read whose context it carries.
    Siblings,
}

/// A write that has taken effect twice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repetition<K> {
    /// The write that took effect more than once.
    pub write: Operation<K>,
    /// A read that returned `write`.
    pub first: Operation<K>,
    /// The write that superseded `write`.
    pub by: Operation<K>,
    /// A later read that returned `by`.
    pub between: Operation<K>,
    /// The first read after `between` that returned `write` again.
    pub again: Operation<K>,
}

/// Finds the writes that took effect twice, according to the reads selected by `judged`. Each is
/// reported once, sorted by the id of the read that exposes it. O(n log n) for n operations and
/// returned values.
///
/// ```
/// use kvorum_history::repetition::{Keeps, repetitions};
/// use kvorum_history::{Action, History, Moment, Outcome};
///
/// let mut history = History::default();
/// let mut now = 0;
/// let mut next = || { now += 10; Moment(now) };
/// let old = history.begin(1, "cart", Action::Put { expiry: None }, None, next());
/// let mut new = None;
/// for round in 0..3 {
///     let get = history.begin(2, "cart", Action::Get, None, next());
///     history.end(get, Outcome::Read(vec![if round == 1 { new.unwrap() } else { old }]), next());
///     new.get_or_insert_with(|| {
///         history.begin(3, "cart", Action::Put { expiry: None }, None, next())
///     });
/// }
///
/// let found = repetitions(&history, Keeps::One, |_| true);
/// assert!(found[0].write.id == old && found[0].by.id == new.unwrap());
/// ```
#[must_use]
pub fn repetitions<K: Ord + Clone>(
    history: &History<K>,
    keeps: Keeps,
    judged: impl Fn(&Operation<K>) -> bool,
) -> Vec<Repetition<K>> {
    let mut found = Vec::new();
    for operations in by_key(history).values() {
        let reads = Reads::of(selected_reads(operations, &judged));
        match keeps {
            Keeps::One => find_in_registers(history, &reads, &mut found),
            Keeps::Siblings => find_in_siblings(history, operations, &reads, &mut found),
        }
    }
    found.sort_by_key(|repetition| (repetition.again.id, repetition.write.id));
    found
}

/// The selected reads of a key, indexed by returned value.
struct Reads<'a, K> {
    /// For each value, the reads that returned it, in invocation order.
    of: BTreeMap<OpId, Vec<Read<'a, K>>>,
}

impl<'a, K> Reads<'a, K> {
    fn of(reads: Vec<Read<'a, K>>) -> Self {
        let mut of: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for read in reads {
            for value in read.seen.unwrap_or_default() {
                of.entry(*value).or_default().push(read);
            }
        }
        Self { of }
    }

    /// The first read of `value` to complete.
    fn first(&self, value: OpId) -> Option<Read<'a, K>> {
        self.of.get(&value)?.iter().min_by_key(|read| read.completed).copied()
    }

    /// The first read of `value` invoked after `moment`.
    fn invoked_after(&self, value: OpId, moment: Moment) -> Option<Read<'a, K>> {
        let reads = self.of.get(&value)?;
        reads.get(reads.partition_point(|read| read.operation.invoked <= moment)).copied()
    }
}

fn find_in_registers<K: Clone>(
    history: &History<K>,
    reads: &Reads<'_, K>,
    found: &mut Vec<Repetition<K>>,
) {
    // Sort the reads by the earlier of their own and their write's invocation. For each suffix,
    // find the read that completed first.
    let mut shown: Vec<(Moment, OpId, Read<'_, K>)> = Vec::new();
    for (value, reads) in &reads.of {
        let Some(write) = history.get(*value).filter(|write| write.is_write()) else { continue };
        shown.extend(
            reads.iter().map(|read| (read.operation.invoked.min(write.invoked), *value, *read)),
        );
    }
    shown.sort_by_key(|(invoked_at, value, read)| (*invoked_at, *value, read.operation.id));
    let mut first_to_end = shown.clone();
    for at in (1..first_to_end.len()).rev() {
        if first_to_end[at].2.completed < first_to_end[at - 1].2.completed {
            first_to_end[at - 1] = first_to_end[at];
        }
    }
    for value in reads.of.keys() {
        let (Some(write), Some(first)) = (history.get(*value), reads.first(*value)) else {
            continue;
        };
        let after = shown.partition_point(|(invoked_at, ..)| *invoked_at <= first.completed);
        let others = first_to_end.get(after).filter(|(_, other, _)| other != value);
        let Some((_, by, between)) = others else { continue };
        if let Some(again) = reads.invoked_after(*value, between.completed) {
            report(history, write, (first, *by, *between, again), found);
        }
    }
}

fn find_in_siblings<K: Clone>(
    history: &History<K>,
    operations: &[&Operation<K>],
    reads: &Reads<'_, K>,
    found: &mut Vec<Repetition<K>>,
) {
    // Direct predecessors suffice: for a value deeper in the past, an earlier read already saw the
    // write that superseded it.
    let mut shown: BTreeMap<OpId, (Read<'_, K>, OpId, Read<'_, K>)> = BTreeMap::new();
    for write in operations.iter().filter(|operation| operation.is_write()) {
        let context = write.context.and_then(|read| Read::of(history.get(read)?));
        let (Some(context), Some(between)) = (context, reads.first(write.id)) else { continue };
        for replaced in context.seen.unwrap_or_default() {
            let earliest = shown.entry(*replaced).or_insert((context, write.id, between));
            if between.completed < earliest.2.completed {
                *earliest = (context, write.id, between);
            }
        }
    }
    for (value, (first, by, between)) in shown {
        let Some(write) = history.get(value) else { continue };
        if let Some(again) = reads.invoked_after(value, between.completed) {
            report(history, write, (first, by, between, again), found);
        }
    }
}

fn report<K: Clone>(
    history: &History<K>,
    write: &Operation<K>,
    (first, by, between, again): (Read<'_, K>, OpId, Read<'_, K>, Read<'_, K>),
    found: &mut Vec<Repetition<K>>,
) {
    if let Some(by) = history.get(by).cloned() {
        let operation = |read: Read<'_, K>| read.operation.clone();
        let (first, between, again) = (operation(first), operation(between), operation(again));
        found.push(Repetition { write: write.clone(), first, by, between, again });
    }
}

impl<K> Repetition<K> {
    /// The operations that demonstrate the anomaly: the repeated write, the superseding write and
    /// the three reads.
    #[must_use]
    pub fn witnesses(&self) -> Vec<OpId> {
        [&self.write, &self.by, &self.first, &self.between, &self.again]
            .map(|operation| operation.id)
            .to_vec()
    }
}

impl<K: fmt::Display> fmt::Display for Repetition<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { write, first, by, between, again } = self;
        writeln!(f, "the write     {write}")?;
        writeln!(f, "  seen by     {first}")?;
        writeln!(f, "  replaced by {by}")?;
        writeln!(f, "  as seen by  {between}")?;
        write!(f, "  came back   {again}")
    }
}

#[cfg(test)]
mod tests;
