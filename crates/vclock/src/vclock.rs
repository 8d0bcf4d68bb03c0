//! The classic vector clock, with an event counter per actor. For stored values, `Siblings` is a
//! better fit.

use alloc::vec::Vec;
use core::fmt;

use crate::codec::{FIXED, Reader, put_fixed, put_varint, varint_len};
use crate::entries::Entries;
use crate::{Causality, Error, Limits};

/// A vector clock: how many events of each actor a version has seen. An absent actor counts 0.
///
/// From DeCandia et al., "Dynamo: Amazon's Highly Available Key-value Store" (SOSP 2007), section
/// 4.4. It is displayed as in that paper: `([Sx,2],[Sy,1])`.
///
/// As the version of a stored value, it has two known flaws when the actors are servers that write
/// for many clients. With one clock for all siblings of a key, interleaved writes never replace
/// each other (*sibling explosion*). With one clock per sibling, the second of two concurrent
/// writes through one server looks like a descendant of the first, and erases it.
/// [`Siblings`](crate::Siblings) has neither flaw; see Almeida et al. (DAIS 2014). A vector clock
/// whose actors are the clients is exact, but grows with their number.
///
/// ```
/// use kvorum_vclock::{Causality, VClock};
///
/// let mut one = VClock::new();
/// one.increment("x")?;
/// let mut other = one.clone();
/// one.increment("y")?;
/// assert_eq!(other.compare(&one), Causality::Before);
/// other.increment("z")?;
/// assert_eq!(other.compare(&one), Causality::Concurrent);
/// # Ok::<(), kvorum_vclock::Error>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct VClock<A> {
    entries: Entries<A, u64>,
}

impl<A> VClock<A> {
    /// Creates an empty clock.
    #[must_use]
    pub const fn new() -> Self {
        Self { entries: Entries::new() }
    }

    /// Number of actors with an entry.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether the clock is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The entries in ascending order of actors; no counter is 0.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&A, u64)> + DoubleEndedIterator + Clone {
        self.entries.iter()
    }
}

impl<A: Ord> VClock<A> {
    /// The actor's counter, 0 if it has not been seen. O(log n).
    #[must_use]
    pub fn get(&self, actor: &A) -> u64 {
        self.entries.get(actor)
    }

    /// Records a new event of the actor and returns its counter, 1 for the first. O(log n), O(n)
    /// for a new actor.
    ///
    /// # Errors
    ///
    /// [`Error::Overflow`] if the counter is at `u64::MAX`, which requires a forged clock.
    pub fn increment(&mut self, actor: A) -> Result<u64, Error> {
        let next = self.get(&actor).checked_add(1).ok_or(Error::Overflow)?;
        self.entries.raise(actor, next);
        Ok(next)
    }

    /// Raises the actor's counter to at least `counter`.
    pub fn observe(&mut self, actor: A, counter: u64) {
        self.entries.raise(actor, counter);
    }

    /// Merges another clock into this one by taking the pointwise maximum. Commutative, associative
    /// and idempotent. O(n + m), in place, and allocates only if `other` has new actors.
    pub fn merge(&mut self, other: &Self)
    where
        A: Clone,
    {
        self.entries.merge(&other.entries);
    }

    /// Compares two clocks. [`Causality::Before`] means that this one is an ancestor of `other`.
    /// O(n + m).
    #[must_use]
    pub fn compare(&self, other: &Self) -> Causality {
        self.entries.compare(&other.entries)
    }

    /// Drops entries until at most `keep` are left, and returns the number dropped. The smallest
    /// `age` goes first, then the smallest actor, so equal clocks are pruned identically. O(n log
    /// n).
    ///
    /// Dynamo (section 4.4) prunes by the time at which each actor last updated the item. A pruned
    /// clock has lost part of its history, so a descendant may appear concurrent with its
    /// ancestors. Prune right after an increment, with the incremented actor as the youngest and
    /// `keep` at least 1. The clock then never appears *older* than an ancestor, so no update is
    /// mistaken for a stale one.
    pub fn prune<K: Ord>(&mut self, keep: usize, age: impl FnMut(&A, u64) -> K) -> usize {
        self.entries.prune(keep, age)
    }
}

impl<A> Default for VClock<A> {
    fn default() -> Self {
        Self::new()
    }
}

impl<A: Ord> FromIterator<(A, u64)> for VClock<A> {
    /// Collects entries in any order. Each actor keeps its largest counter, and 0 is ignored.
    fn from_iter<I: IntoIterator<Item = (A, u64)>>(entries: I) -> Self {
        Self { entries: Entries::collect(entries) }
    }
}

impl<A: fmt::Display> fmt::Display for VClock<A> {
    /// As in figure 3 of the Dynamo paper, ascending by actor: `([Sx,2],[Sy,1])`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(")?;
        for (index, (actor, counter)) in self.iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            write!(f, "{comma}[{actor},{counter}]")?;
        }
        f.write_str(")")
    }
}

impl VClock<u64> {
    /// Appends the canonical encoding: the number of entries (a LEB128 varint), then for each,
    /// ascending by actor, the actor (8 bytes, big-endian) and its counter (a varint). Equal clocks
    /// have equal bytes. O(n).
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.reserve(self.encoded_len());
        put_varint(out, self.len() as u64);
        for (actor, counter) in self.iter() {
            put_fixed(out, *actor);
            put_varint(out, counter);
        }
    }

    /// Returns the number of bytes that [`VClock::encode`] appends. O(n).
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        varint_len(self.len() as u64)
            + self.iter().map(|(_, counter)| FIXED + varint_len(counter)).sum::<usize>()
    }

    /// Decodes the output of [`VClock::encode`], which must span all of `input`. O(n), and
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
    /// Those of [`VClock::decode`], and [`Error::LimitExceeded`].
    pub fn decode_within(input: &[u8], limits: Limits) -> Result<Self, Error> {
        let entries = Reader::whole(input, limits, Reader::counters)?;
        Ok(Self { entries: Entries::from_canonical(entries) })
    }
}

#[cfg(test)]
mod tests;
