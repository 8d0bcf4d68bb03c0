//! A key's siblings and their causal history. Values are opaque, so a tombstone is an ordinary
//! value.

use alloc::vec::Vec;
use core::fmt;

use self::entry::Entry;
use crate::join::{compare_sorted, merge_into};
use crate::{Causality, Context, Dot, Error, Timestamp};

mod cursor;
mod encoding;
mod entry;
mod forgetting;
#[cfg(feature = "serde")]
mod serialization;
mod view;

pub use view::SiblingsView;

/// A dotted version vector set: the live values, each with the dot of its write, and a *discard
/// timestamp* per actor. All of an actor's dots at or below its discard timestamp are superseded.
///
/// From Preguiça, Baquero, Almeida, Fonte and Gonçalves, "Efficient Causality Tracking in
/// Distributed Storage Systems With Dotted Version Vectors" (PODC 2012, a brief announcement), in
/// the set form of Almeida, Baquero, Gonçalves, Preguiça and Fonte, "Scalable and Accurate
/// Causality Tracking for Eventually Consistent Stores" (DAIS 2014), which Riak's `dvvset`
/// implements. There, an actor's dots are consecutive counters. Here they are timestamps with gaps,
/// so the discard timestamp is stored explicitly, and **only a context raises it**. A new dot does
/// not supersede the actor's earlier ones, which remain as siblings.
///
/// # The prefix rule
///
/// A record that has a dot must have seen every earlier dot of the same actor on that key; contexts
/// rely on this. The rule holds if whole records are merged, and an actor writes only to a record
/// that has all its earlier writes. A writer that may have lost one of its own writes (after a
/// restart, a disk failure, or taking over the key) must therefore continue as a *new* actor.
/// Otherwise, the context of its next write would erase a write that no client has seen. Riak lost
/// data this way (issue 679 of `riak_kv`), and fixed it by adding an epoch to the actor id.
///
/// Timestamps must also never be reused. Otherwise, a key that was deleted, garbage-collected and
/// written again could get a dot that is superseded by an old tombstone on a lagging replica.
/// [`Hlc`](crate::Hlc) guarantees this.
///
/// # Laws
///
/// [`Siblings::merge`] is commutative, associative and idempotent, provided that equal dots have
/// equal values. [`Siblings::compare`] is the partial order induced by merging. Equal records
/// compare equal and have equal encodings.
///
/// ```
/// use kvorum_vclock::{Context, Dot, Siblings, Timestamp};
///
/// let dot = |actor, millis| Dot { actor, time: Timestamp::from_parts(millis, 0) };
/// let mut x = Siblings::new();
/// let mut y = Siblings::new();
/// x.put(&Context::new(), dot("x", 1), "red")?;
/// y.put(&Context::new(), dot("y", 2), "blue")?; // has not seen "red"
///
/// x.merge(&y);
/// assert_eq!(x.len(), 2); // a conflict: the reader gets both siblings, with a context
///
/// // A write with that context replaces the versions that it covers.
/// x.put(&x.context(), dot("x", 3), "purple")?;
/// assert_eq!(x.values().map(|(_, value)| *value).collect::<Vec<_>>(), ["purple"]);
/// # Ok::<(), kvorum_vclock::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Siblings<A, V> {
    /// Strictly ascending by actor; no entry is vacant.
    entries: Vec<Entry<A, V>>,
}

impl<A, V> Siblings<A, V> {
    /// Creates the record of a key that was never written.
    #[must_use]
    pub const fn new() -> Self {
        Self { entries: Vec::new() }
    }

    /// Number of live values. More than one is a conflict. O(actors).
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.iter().map(|entry| entry.live.len()).sum()
    }

    /// Whether there are no live values. The record may still have discard timestamps.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.iter().all(|entry| entry.live.is_empty())
    }

    /// The live values without their dots, in the order of [`values`](Self::values).
    #[must_use]
    pub fn read(&self) -> Vec<&V> {
        self.entries.iter().flat_map(|entry| &entry.live).map(|(_, value)| value).collect()
    }

    /// The actors with a discard timestamp, ascending by actor; no time is [`Timestamp::MIN`].
    pub fn discards(&self) -> impl Iterator<Item = (&A, Timestamp)> + Clone {
        self.entries
            .iter()
            .filter(|entry| entry.discard > Timestamp::MIN)
            .map(|entry| (&entry.actor, entry.discard))
    }
}

impl<A: Ord + Clone, V> Siblings<A, V> {
    /// The live values with their dots, ascending by actor, then time.
    pub fn values(&self) -> impl Iterator<Item = (Dot<A>, &V)> + Clone {
        self.entries.iter().flat_map(|entry| {
            entry
                .live
                .iter()
                .map(|(time, value)| (Dot { time: *time, actor: entry.actor.clone() }, value))
        })
    }

    /// The live value with the greatest dot by (time, actor): the last-writer-wins view. O(actors).
    #[must_use]
    pub fn newest(&self) -> Option<(Dot<A>, &V)> {
        let (entry, (time, value)) = self
            .entries
            .iter()
            .filter_map(|entry| Some((entry, entry.live.last()?)))
            .max_by_key(|(entry, (time, _))| (*time, &entry.actor))?;
        Some((Dot { time: *time, actor: entry.actor.clone() }, value))
    }

    /// The value with this dot, if it is live. O(log actors + log dots).
    #[must_use]
    pub fn get(&self, dot: &Dot<A>) -> Option<&V> {
        let live = &self.entries[self.position(&dot.actor).ok()?].live;
        let index = live.binary_search_by(|(time, _)| time.cmp(&dot.time)).ok()?;
        Some(&live[index].1)
    }

    /// Whether this record has seen the dot, which is then live or superseded. O(log actors).
    #[must_use]
    pub fn covers(&self, dot: &Dot<A>) -> bool {
        self.position(&dot.actor).is_ok_and(|found| dot.time <= self.entries[found].reached())
    }

    /// The record's causal context: for each actor, the larger of its discard timestamp and its
    /// newest live dot. O(actors).
    #[must_use]
    pub fn context(&self) -> Context<A> {
        Context::from_canonical(
            self.entries.iter().map(|entry| (entry.actor.clone(), entry.reached())).collect(),
        )
    }

    /// Writes a value: discards the versions that `context` covers, then adds `value` under `dot`.
    /// Any value that the writer has not seen remains as a sibling, regardless of its actor.
    /// O(actors + context + siblings).
    ///
    /// The context may cover versions that have not arrived yet. They are discarded on arrival.
    ///
    /// # Errors
    ///
    /// [`Error::DotCovered`] if this record or the context has already reached `dot.time` for the
    /// dot's actor, so that the dot would be superseded or out of order. The record is unchanged on
    /// error.
    pub fn put(&mut self, context: &Context<A>, dot: Dot<A>, value: V) -> Result<(), Error> {
        let reached =
            self.position(&dot.actor).map_or(Timestamp::MIN, |found| self.entries[found].reached());
        let covered = reached.max(context.get(&dot.actor));
        if dot.time <= covered {
            return Err(Error::DotCovered { time: dot.time, covered });
        }
        self.discard(context);
        let index = self.position(&dot.actor).unwrap_or_else(|free| {
            self.entries.insert(free, Entry::vacant(dot.actor));
            free
        });
        self.entries[index].live.push((dot.time, value));
        debug_assert!(self.is_canonical(), "a new dot is its actor's newest");
        Ok(())
    }

    /// Replaces all values that this copy has, as a multi-value register does. It needs no clock.
    ///
    /// # Errors
    ///
    /// As for [`write_after`](Self::write_after), whose rules apply too.
    pub fn write(&mut self, actor: A, value: V) -> Result<(), Error> {
        self.write_after(&self.context(), actor, value)
    }

    /// Like [`put`](Self::put), but takes the dot's time from the record itself, as a Lamport
    /// clock.
    ///
    /// `actor` names this copy, and must write to no other. The record is the only memory of the
    /// times that were used. So a copy that was lost, deleted, restored from a backup, or passed to
    /// [`forget`](Self::forget) or [`retain`](Self::retain), must continue as a new actor. A store
    /// that does these things uses `put` with an [`Hlc`](crate::Hlc).
    ///
    /// # Errors
    ///
    /// [`Error::Overflow`] if the record or the context has [`Timestamp::MAX`], which requires
    /// forged input.
    pub fn write_after(&mut self, context: &Context<A>, actor: A, value: V) -> Result<(), Error> {
        // The time exceeds those of all actors. `prune` may drop this actor's own entry, but never
        // the newest dot, which is live. So a time that another copy has discarded is not reused.
        let newest = self.entries.iter().map(Entry::reached).fold(context.newest(), Ord::max);
        if newest == Timestamp::MAX {
            return Err(Error::Overflow);
        }
        self.put(context, Dot { time: newest.next(), actor }, value)
    }

    /// Merges another record into this one: takes each actor's larger discard timestamp and the
    /// union of the dots above it. O(n + m) in entries and dots, in place. Clones and allocates
    /// only for new entries and values.
    ///
    /// If both records have a dot, this record's value is kept. A dot identifies one write, so the
    /// values are equal.
    pub fn merge(&mut self, other: &Self)
    where
        V: Clone,
    {
        merge_into(
            &mut self.entries,
            &other.entries,
            |held, new| held.actor.cmp(&new.actor),
            Entry::absorb,
            Clone::clone,
            |left, right| left.actor.cmp(&right.actor),
        );
        debug_assert!(self.is_canonical(), "merging keeps entries and dots sorted and unique");
    }

    /// Compares two copies of a record, for read repair. [`Causality::Before`] means that this copy
    /// is strictly stale, so that merging `other` into it yields exactly `other`. O(n + m) in
    /// entries and dots.
    ///
    /// This is the order induced by [`Siblings::merge`]: `a` is before or equal to `b` if and only
    /// if `a` merged with `b` is `b`. Only dots are compared, not values. A copy can be stale even
    /// if it has the same values, because its discard timestamps are older. Copies that were
    /// garbage-collected differently also compare unequal, so apply the same
    /// [`forget`](Self::forget) to both first.
    #[must_use]
    pub fn compare(&self, other: &Self) -> Causality {
        compare_sorted(
            &self.entries,
            &other.entries,
            |left, right| left.actor.cmp(&right.actor),
            |left, right| (left.ahead_of(right), right.ahead_of(left)),
        )
    }

    /// Converts every value with `convert`, for example to encode or decode values that are not
    /// bytes.
    ///
    /// # Errors
    ///
    /// Returns the first error from `convert`.
    pub fn try_map<W, E>(
        &self,
        mut convert: impl FnMut(Dot<A>, &V) -> Result<W, E>,
    ) -> Result<Siblings<A, W>, E> {
        let mut entries = Vec::with_capacity(self.entries.len());
        for Entry { actor, discard, live } in &self.entries {
            let mut converted = Vec::with_capacity(live.len());
            for (time, value) in live {
                converted.push((*time, convert(Dot { time: *time, actor: actor.clone() }, value)?));
            }
            entries.push(Entry { actor: actor.clone(), discard: *discard, live: converted });
        }
        Ok(Siblings { entries })
    }

    /// Raises the discard timestamps to the context, and drops the dots that it covers.
    fn discard(&mut self, context: &Context<A>) {
        merge_into(
            &mut self.entries,
            context.iter(),
            |entry, (actor, _)| entry.actor.cmp(actor),
            |entry, (_, time)| entry.raise_discard(time),
            |(actor, time)| Entry { discard: time, ..Entry::vacant(actor.clone()) },
            |left, right| left.actor.cmp(&right.actor),
        );
    }

    fn position(&self, actor: &A) -> Result<usize, usize> {
        self.entries.binary_search_by(|entry| entry.actor.cmp(actor))
    }

    fn is_canonical(&self) -> bool {
        self.entries.is_sorted_by(|left, right| left.actor < right.actor)
            && self.entries.iter().all(|entry| {
                !entry.is_vacant()
                    && entry.live.is_sorted_by(|left, right| left.0 < right.0)
                    && entry.live.first().is_none_or(|(time, _)| *time > entry.discard)
            })
    }
}

impl<A, V> Default for Siblings<A, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<A: fmt::Display, V: fmt::Display> fmt::Display for Siblings<A, V> {
    /// The live values with their dots, ascending by actor, then time: `{1.0@x: red, 2.0@y: blue}`.
    /// Discard timestamps are not shown.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        let mut comma = "";
        for Entry { actor, live, .. } in &self.entries {
            for (time, value) in live {
                write!(f, "{comma}{}: {value}", Dot { time: *time, actor })?;
                comma = ", ";
            }
        }
        f.write_str("}")
    }
}

#[cfg(test)]
mod tests;
