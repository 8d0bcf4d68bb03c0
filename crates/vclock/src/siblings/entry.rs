//! One actor's entry in a record.

use alloc::vec::Vec;

use crate::Timestamp;
use crate::join::merge_into;

/// An actor's discard timestamp and live values.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) struct Entry<A, V> {
    pub(super) actor: A,
    /// Dots at or below this time are superseded; [`Timestamp::MIN`] if there are none.
    pub(super) discard: Timestamp,
    /// Strictly ascending by time, all above the discard.
    pub(super) live: Vec<(Timestamp, V)>,
}

impl<A, V> Entry<A, V> {
    /// Creates an empty entry.
    pub(super) const fn vacant(actor: A) -> Self {
        Self { actor, discard: Timestamp::MIN, live: Vec::new() }
    }

    pub(super) fn is_vacant(&self) -> bool {
        self.discard == Timestamp::MIN && self.live.is_empty()
    }

    /// The newest time of the actor that the record has seen.
    pub(super) fn reached(&self) -> Timestamp {
        self.live.last().map_or(self.discard, |(time, _)| *time)
    }

    pub(super) fn raise_discard(&mut self, time: Timestamp) {
        if time > self.discard {
            self.discard = time;
            let gone = self.live.partition_point(|(live, _)| *live <= time);
            self.live.drain(..gone);
        }
    }

    /// Merges another entry of the same actor: takes the larger discard timestamp and the union of
    /// the dots above it.
    pub(super) fn absorb(&mut self, other: &Self)
    where
        V: Clone,
    {
        self.raise_discard(other.discard);
        let discard = self.discard;
        merge_into(
            &mut self.live,
            other.live.iter().filter(|(time, _)| *time > discard),
            |held, new| held.0.cmp(&new.0),
            |_, _| {},
            Clone::clone,
            |left, right| left.0.cmp(&right.0),
        );
    }

    /// Whether this entry has information that `other` is missing: a later discard timestamp, or a
    /// dot above the other's discard timestamp that the other does not have.
    pub(super) fn ahead_of(&self, other: &Self) -> bool {
        let is_new = |time: &Timestamp| {
            *time > other.discard
                && other.live.binary_search_by(|(held, _)| held.cmp(time)).is_err()
        };
        self.discard > other.discard || self.live.iter().any(|(time, _)| is_new(time))
    }
}
