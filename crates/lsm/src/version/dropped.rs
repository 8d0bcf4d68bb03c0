//! Dropped ranges, which work like range tombstones. Their entries are hidden from readers
//! immediately, and removed from tables by later compactions.

use crate::key::Sequence;

/// Deletes all versions at or below sequence number `upto` of the keys in `start..end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Dropped {
    /// Increases with each edit that drops ranges. A table records the highest id that was applied
    /// when it was written.
    pub(crate) id: u64,
    pub(crate) start: Box<[u8]>,
    /// `None` if the range is unbounded.
    pub(crate) end: Option<Box<[u8]>>,
    pub(crate) upto: Sequence,
}

impl Dropped {
    /// Returns whether the range deletes this version of a key.
    pub(crate) fn covers(&self, key: &[u8], sequence: Sequence) -> bool {
        sequence <= self.upto && self.contains(key)
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        *key >= *self.start && self.end.as_deref().is_none_or(|end| key < end)
    }

    /// Returns whether this range deletes every version that `other` does.
    pub(crate) fn includes(&self, other: &Self) -> bool {
        let ends_later = match (&self.end, &other.end) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(end), Some(other)) => end >= other,
        };
        self.upto >= other.upto && self.start <= other.start && ends_later
    }

    /// Returns whether the range overlaps `smallest..=largest`.
    pub(crate) fn overlaps(&self, smallest: &[u8], largest: &[u8]) -> bool {
        *largest >= *self.start && self.end.as_deref().is_none_or(|end| smallest < end)
    }
}

/// Returns whether any of the ranges deletes this version of a key.
pub(crate) fn covered(ranges: &[Dropped], key: &[u8], sequence: Sequence) -> bool {
    ranges.iter().any(|range| range.covers(key, sequence))
}
