//! Which journal owns which keys, when several hold one key space.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{Page, Range};

/// Divides all keys into ranges, each of which belongs to one journal. A number names a journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeMap {
    /// The first key of each range, and its journal. The first range starts with the empty key.
    ranges: Vec<(Bytes, u32)>,
}

/// The part of a [`Range`] that is read first, and that one journal owns.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Portion {
    /// That journal.
    pub journal: u32,
    /// The part, with the direction and the limit of the whole.
    pub range: Range,
    /// The last key that the part covers, unless it finishes the whole.
    pub resume_after: Option<Bytes>,
}

impl RangeMap {
    /// The length of the longest key. Without a limit, no key would be the last of its range.
    pub const MAX_KEY_BYTES: usize = 1024;

    /// Takes the first key of each range, and its journal. `None` unless the keys begin with the
    /// empty one, rise, and have at most [`Self::MAX_KEY_BYTES`].
    #[must_use]
    pub fn new(ranges: Vec<(Bytes, u32)>) -> Option<Self> {
        let is_valid = ranges.first()?.0.is_empty()
            && ranges.is_sorted_by(|(left, _), (right, _)| left < right)
            && ranges.iter().all(|(start, _)| start.len() <= Self::MAX_KEY_BYTES);
        if is_valid { Some(Self { ranges }) } else { None }
    }

    /// The journal that owns a key.
    #[must_use]
    pub fn owner(&self, key: &[u8]) -> u32 {
        self.ranges[self.index_of(key)].1
    }

    /// The ranges in order, each with its journal.
    pub fn ranges(&self) -> impl Iterator<Item = (Range, u32)> {
        (0..self.ranges.len()).map(|index| (self.bounds(index), self.ranges[index].1))
    }

    /// All journals.
    #[must_use]
    pub fn journals(&self) -> BTreeSet<u32> {
        self.ranges.iter().map(|(_, journal)| *journal).collect()
    }

    /// Whether a journal owns any range.
    #[must_use]
    pub fn has_journal(&self, journal: u32) -> bool {
        self.ranges.iter().any(|(_, owner)| *owner == journal)
    }

    /// The journals that own some keys of a range.
    #[must_use]
    pub fn journals_of(&self, range: &Range) -> BTreeSet<u32> {
        let first = self.index_of(&range.start);
        let is_reached = |start: &Bytes| range.end.as_ref().is_none_or(|end| start < end);
        let later = self.ranges[first + 1..].iter().take_while(|(start, _)| is_reached(start));
        later.chain([&self.ranges[first]]).map(|(_, journal)| *journal).collect()
    }

    /// Where the next page of a range comes from.
    #[must_use]
    pub fn first_portion(&self, range: &Range) -> Portion {
        let mut part = range.clone();
        let mut resume_after = None;
        let index;
        if range.reverse {
            index = match &range.end {
                Some(end) => self.ranges.partition_point(|(start, _)| start < end).max(1) - 1,
                None => self.ranges.len() - 1,
            };
            let boundary = &self.ranges[index].0;
            if *boundary > range.start {
                part.start = boundary.clone();
                resume_after = Some(boundary.clone());
            }
        } else {
            index = match first_key_from(&range.start) {
                Some(first) => self.index_of(&first),
                None => self.ranges.len() - 1,
            };
            if let Some(boundary) = self.bounds(index).end
                && range.end.as_ref().is_none_or(|end| boundary < *end)
            {
                resume_after = Some(last_key_before(&boundary));
                part.end = Some(boundary);
            }
            part.start = part.start.max(self.ranges[index].0.clone());
        }
        Portion { journal: self.ranges[index].1, range: part, resume_after }
    }

    /// The keys that the first page of a range has looked at.
    pub(crate) fn covered_by(&self, range: &Range, page: &Page) -> Range {
        let mut covered = self.first_portion(range).range;
        if let Some(last) = &page.resume_after {
            covered.stop_after(last);
        }
        covered
    }

    fn index_of(&self, key: &[u8]) -> usize {
        self.ranges.partition_point(|(start, _)| start[..] <= *key) - 1
    }

    fn bounds(&self, index: usize) -> Range {
        let end = self.ranges.get(index + 1).map(|(start, _)| start.clone());
        Range { start: self.ranges[index].0.clone(), end, ..Range::default() }
    }
}

/// The lowest possible key from a bound on, which may be longer than a key.
fn first_key_from(bound: &Bytes) -> Option<Bytes> {
    if bound.len() <= RangeMap::MAX_KEY_BYTES {
        return Some(bound.clone());
    }
    Range::of_prefix(bound.slice(..RangeMap::MAX_KEY_BYTES)).end
}

/// The highest possible key before one that is not empty.
fn last_key_before(boundary: &[u8]) -> Bytes {
    let mut key = boundary.to_vec();
    if let Some(last @ 1..) = key.pop() {
        key.push(last - 1);
        key.resize(RangeMap::MAX_KEY_BYTES, u8::MAX);
    }
    key.into()
}
