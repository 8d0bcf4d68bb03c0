//! The causal context: the versions of a record that a reader has seen, and that its next write
//! replaces.

use alloc::vec::Vec;
use core::fmt;

use crate::codec::{FIXED, Reader, Times, put_fixed, put_varint, varint_len};
use crate::entries::Entries;
use crate::{Causality, Dot, Error, Limits, Timestamp};

/// A causal context: a version vector with the newest time seen from each actor. An absent actor
/// has [`Timestamp::MIN`].
///
/// A context covers *every* dot of an actor up to that time. This compact form relies on the prefix
/// rule (see [`Siblings`](crate::Siblings)): a record that has a dot has seen all earlier dots of
/// the same actor.
///
/// ```
/// use kvorum_vclock::{Context, Dot, Timestamp};
///
/// let t = |millis| Timestamp::from_parts(millis, 0);
/// let seen = Context::from_iter([("a", t(5)), ("b", t(2))]);
/// assert!(seen.covers(&Dot { actor: "a", time: t(4) }));
/// assert!(!seen.covers(&Dot { actor: "b", time: t(3) }));
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Context<A> {
    entries: Entries<A, Timestamp>,
}

impl<A> Context<A> {
    /// Creates an empty context. A write with it is blind and replaces no versions.
    #[must_use]
    pub const fn new() -> Self {
        Self { entries: Entries::new() }
    }

    /// Number of actors with an entry.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the context is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The entries in ascending order of actors; no time is [`Timestamp::MIN`].
    pub fn iter(
        &self,
    ) -> impl ExactSizeIterator<Item = (&A, Timestamp)> + DoubleEndedIterator + Clone {
        self.entries.iter()
    }
}

impl<A: Ord> Context<A> {
    /// The newest time of the actor that is covered, [`Timestamp::MIN`] if none. O(log n).
    #[must_use]
    pub fn get(&self, actor: &A) -> Timestamp {
        self.entries.get(actor)
    }

    /// Whether the dot has been seen. O(log n).
    #[must_use]
    pub fn covers(&self, dot: &Dot<A>) -> bool {
        dot.time <= self.get(&dot.actor)
    }

    /// Merges another context into this one. Commutative, associative and idempotent. O(n + m), in
    /// place, and allocates only if `other` has new actors.
    pub fn merge(&mut self, other: &Self)
    where
        A: Clone,
    {
        self.entries.merge(&other.entries);
    }

    /// Compares two contexts. [`Causality::Before`] means that `other` covers strictly more. O(n +
    /// m).
    #[must_use]
    pub fn compare(&self, other: &Self) -> Causality {
        self.entries.compare(&other.entries)
    }

    /// The newest time in the context, or [`Timestamp::MIN`] if it is empty. A timestamp above it
    /// ([`Hlc::mint_above`](crate::Hlc::mint_above)) respects causality. O(n).
    #[must_use]
    pub fn newest(&self) -> Timestamp {
        self.iter().map(|(_, time)| time).max().unwrap_or_default()
    }

    /// Drops the oldest entries, by (time, actor), until at most `keep` are left. Returns the
    /// number dropped. O(n log n).
    ///
    /// Pruning bounds the size of contexts (Dynamo, section 4.4), but a write with a pruned context
    /// may leave an overwritten version as a false sibling. It never loses a write, since a smaller
    /// context replaces fewer versions.
    ///
    /// Age alone never makes an entry safe to drop, even at or below a causally stable time: the
    /// version that it covers may be live on every replica, and would survive the write meant to
    /// replace it. [`Siblings::forget`](crate::Siblings::forget) removes the entries that are safe
    /// to drop from the record, and hence from its contexts.
    pub fn prune(&mut self, keep: usize) -> usize {
        self.entries.prune(keep, |_, time| time)
    }
}

impl<A> Default for Context<A> {
    fn default() -> Self {
        Self::new()
    }
}

impl<A: fmt::Display> fmt::Display for Context<A> {
    /// The newest covered dot of each actor, ascending by actor: `{5.0@a, 2.1@b}`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (index, (actor, time)) in self.iter().enumerate() {
            let comma = if index == 0 { "" } else { ", " };
            write!(f, "{comma}{}", Dot { time, actor })?;
        }
        f.write_str("}")
    }
}

impl<A: Ord> Extend<(A, Timestamp)> for Context<A> {
    /// Adds entries in any order. Each actor keeps its largest time, and [`Timestamp::MIN`] is
    /// ignored.
    fn extend<I: IntoIterator<Item = (A, Timestamp)>>(&mut self, entries: I) {
        for (actor, time) in entries {
            self.entries.raise(actor, time);
        }
    }
}

impl<A: Ord> FromIterator<(A, Timestamp)> for Context<A> {
    /// Collects entries in any order. Each actor keeps its largest time, and [`Timestamp::MIN`] is
    /// ignored.
    fn from_iter<I: IntoIterator<Item = (A, Timestamp)>>(entries: I) -> Self {
        Self { entries: Entries::collect(entries) }
    }
}

impl<A: Ord> Context<A> {
    /// Builds a context from entries that are sorted by actor and have no [`Timestamp::MIN`].
    pub(crate) fn from_canonical(entries: Vec<(A, Timestamp)>) -> Self {
        Self { entries: Entries::from_canonical(entries) }
    }
}

impl Context<u64> {
    /// Appends the canonical encoding. Equal contexts have equal bytes. O(n).
    ///
    /// The encoding starts with the number of entries (a LEB128 varint). Unless that is 0, the
    /// newest time follows (8 bytes, big-endian), and then each entry in actor order: the actor (8
    /// bytes, big-endian) and its time as a delta below the newest (a varint). Three random actors
    /// take at most 46 bytes if their times are within an hour, and 50 bytes within a year.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let newest = self.newest();
        let times = Times::up_to(newest);
        out.reserve(self.encoded_len_up_to(&times));
        put_varint(out, self.len() as u64);
        if self.is_empty() {
            return;
        }
        put_fixed(out, newest.to_bits());
        for (actor, time) in self.iter() {
            put_fixed(out, *actor);
            put_varint(out, times.difference(time));
        }
    }

    /// Returns the number of bytes that [`Context::encode`] appends. O(n).
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        self.encoded_len_up_to(&Times::up_to(self.newest()))
    }

    fn encoded_len_up_to(&self, times: &Times) -> usize {
        let newest = if self.is_empty() { 0 } else { FIXED };
        let entries = self.iter().map(|(_, time)| FIXED + varint_len(times.difference(time)));
        varint_len(self.len() as u64) + newest + entries.sum::<usize>()
    }

    /// Decodes the output of [`Context::encode`], which must span all of `input`. O(n), and
    /// allocates at most twice the input's length.
    ///
    /// # Errors
    ///
    /// [`Error::Malformed`] if the input is not a canonical encoding.
    pub fn decode(input: &[u8]) -> Result<Self, Error> {
        Self::decode_within(input, Limits::NONE)
    }

    /// Like [`decode`](Self::decode), with limits.
    ///
    /// # Errors
    ///
    /// Those of [`Context::decode`], and [`Error::LimitExceeded`].
    pub fn decode_within(input: &[u8], limits: Limits) -> Result<Self, Error> {
        Reader::whole(input, limits, Reader::reached_times).map(Self::from_canonical)
    }
}

#[cfg(test)]
mod tests;
