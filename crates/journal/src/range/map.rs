//! Which journal owns which keys, when several hold one key space.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;

use crate::{Page, Range};

/// The owner of the keys about which a map says nothing. Any other owner wins a merge.
pub(crate) const NOBODY: u32 = u32::MAX;

/// Divides all keys into ranges, and names the journal that owns each range by its number.
///
/// Each range has the version of the last move that brought it, or a neighbour that it was joined
/// with, to its journal. Every move of a key has a higher version than the one before, so maps of
/// any age can be [merged](Self::merged), in any order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeMap {
    /// Sorted by their first keys. The first range starts with the empty key.
    ranges: Vec<Assignment>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct Assignment {
    #[prost(bytes = "bytes", tag = "1")]
    start: Bytes,
    #[prost(uint32, tag = "2")]
    journal: u32,
    #[prost(uint64, tag = "3")]
    version: u64,
}

/// A range, with the owner and the version that some map gives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Holding {
    pub(crate) range: Range,
    pub(crate) journal: u32,
    pub(crate) version: u64,
}

/// The first part of a [`Range`], in its direction, up to the next boundary in a [`RangeMap`]. One
/// journal owns all of it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Portion {
    /// The journal that owns the part.
    pub journal: u32,
    /// The part, with the direction and the limit of the whole range.
    pub range: Range,
    /// The last key that the part covers; `None` if it reaches the end of the whole range.
    pub resume_after: Option<Bytes>,
}

impl RangeMap {
    /// The length of the longest key. A scan resumes after the last possible key before a boundary,
    /// and such a key exists only if the length is limited.
    pub const MAX_KEY_BYTES: usize = 1024;

    /// Takes the first key of each range, and its journal. Returns `None` unless the keys begin
    /// with the empty one, ascend, and have at most [`Self::MAX_KEY_BYTES`].
    #[must_use]
    pub fn new(ranges: Vec<(Bytes, u32)>) -> Option<Self> {
        let assign = |(start, journal)| Assignment { start, journal, version: 0 };
        Self::from_assignments(ranges.into_iter().map(assign).collect())
    }

    pub(crate) fn from_assignments(mut ranges: Vec<Assignment>) -> Option<Self> {
        let is_valid = ranges.first()?.start.is_empty()
            && ranges.is_sorted_by(|left, right| left.start < right.start)
            && ranges.iter().all(|range| range.start.len() <= Self::MAX_KEY_BYTES);
        if !is_valid {
            return None;
        }
        // A key may share the buffer of a large message, which the map would keep alive.
        for range in &mut ranges {
            range.start = Bytes::copy_from_slice(&range.start);
        }
        Some(Self { ranges })
    }

    pub(crate) fn assignments(&self) -> Vec<Assignment> {
        self.ranges.clone()
    }

    /// Replaces the versions of the ranges, in order. If `versions` is too short, the remaining
    /// ranges get 0, as if they had never moved.
    #[must_use]
    pub fn with_versions(mut self, versions: &[u64]) -> Self {
        for (index, range) in self.ranges.iter_mut().enumerate() {
            range.version = versions.get(index).copied().unwrap_or(0);
        }
        self
    }

    /// The versions of the ranges, in order.
    pub fn versions(&self) -> impl Iterator<Item = u64> {
        self.ranges.iter().map(|range| range.version)
    }

    /// The journal that owns a key.
    #[must_use]
    pub fn owner(&self, key: &[u8]) -> u32 {
        self.ranges[self.index_of(key)].journal
    }

    /// At least the version of the move that brought a key to its journal. It is higher, even for a
    /// key that has never moved, if its range was joined with a neighbour that arrived later.
    pub(crate) fn version_of(&self, key: &[u8]) -> u64 {
        self.ranges[self.index_of(key)].version
    }

    /// The range that has a key.
    #[must_use]
    pub fn range_of(&self, key: &[u8]) -> Range {
        self.bounds(self.index_of(key))
    }

    /// The ranges in order, each with its journal.
    pub fn ranges(&self) -> impl Iterator<Item = (Range, u32)> {
        (0..self.ranges.len()).map(|index| (self.bounds(index), self.ranges[index].journal))
    }

    /// All journals.
    #[must_use]
    pub fn journals(&self) -> BTreeSet<u32> {
        self.ranges.iter().map(|range| range.journal).collect()
    }

    /// The journals that own some keys of a range.
    #[must_use]
    pub fn journals_of(&self, range: &Range) -> BTreeSet<u32> {
        let first = self.index_of(&range.start);
        let later = self.ranges[first + 1..].iter().take_while(|next| range.contains(&next.start));
        later.chain([&self.ranges[first]]).map(|range| range.journal).collect()
    }

    /// Whether a journal owns all keys of a range.
    pub(crate) fn owns_all(&self, journal: u32, range: &Range) -> bool {
        self.journals_of(range) == [journal].into()
    }

    /// This map with the later moves that another one knows of; `None` if there are none.
    #[must_use]
    pub fn merged(&self, other: &Self) -> Option<Self> {
        let starts: BTreeSet<&Bytes> =
            self.ranges.iter().chain(&other.ranges).map(|range| &range.start).collect();
        let mut ranges: Vec<Assignment> = Vec::new();
        let mut has_news = false;
        for start in starts {
            let mut newest = &self.ranges[self.index_of(start)];
            let others = &other.ranges[other.index_of(start)];
            if others.version > newest.version
                || newest.journal == NOBODY && others.journal != NOBODY
            {
                newest = others;
                has_news = true;
            }
            let Assignment { journal, version, .. } = *newest;
            if ranges.last().is_none_or(|last| (last.journal, last.version) != (journal, version)) {
                ranges.push(Assignment { start: start.clone(), journal, version });
            }
        }
        if has_news { Some(Self { ranges }) } else { None }
    }

    /// Like [`Self::merged`], but ignores what `other` says about keys that `journal` owns in
    /// either map.
    pub(crate) fn with_hints_for_others(&self, journal: u32, other: &Self) -> Self {
        let starts: BTreeSet<&Bytes> =
            self.ranges.iter().chain(&other.ranges).map(|range| &range.start).collect();
        let mut hints = Self { ranges: Vec::new() };
        for start in starts {
            let mut hint = other.ranges[other.index_of(start)].clone();
            if hint.journal == journal || self.owner(start) == journal {
                hint.journal = NOBODY;
                hint.version = 0;
            }
            hints.ranges.push(Assignment { start: start.clone(), ..hint });
        }
        self.merged(&hints).unwrap_or_else(|| self.clone())
    }

    /// This map with only the ranges whose owner and version pass a test. [`NOBODY`] has the rest.
    pub(crate) fn retaining(&self, is_kept: impl Fn(u32, u64) -> bool) -> Self {
        let mut ranges = self.ranges.clone();
        for range in ranges.iter_mut().filter(|range| !is_kept(range.journal, range.version)) {
            range.journal = NOBODY;
            range.version = 0;
        }
        ranges.dedup_by(|next, last| next.journal == NOBODY && last.journal == NOBODY);
        Self { ranges }
    }

    pub(crate) fn holdings_of(&self, journal: u32) -> impl Iterator<Item = Holding> {
        let own = (0..self.ranges.len()).filter(move |at| self.ranges[*at].journal == journal);
        own.map(move |at| Holding {
            range: self.bounds(at),
            journal,
            version: self.ranges[at].version,
        })
    }

    /// The ranges that `journal` has gained or lost in the map `newer`, as that assigns them. Each
    /// lies within one range of both maps.
    pub(crate) fn changes_for(&self, journal: u32, newer: &Self) -> Vec<Holding> {
        let starts: BTreeSet<&Bytes> =
            self.ranges.iter().chain(&newer.ranges).map(|range| &range.start).collect();
        let mut starts = starts.into_iter().peekable();
        let mut changes = Vec::new();
        while let Some(start) = starts.next() {
            let after = &newer.ranges[newer.index_of(start)];
            if (self.owner(start) == journal) != (after.journal == journal) {
                let end = starts.peek().map(|next| Bytes::clone(next));
                let range = Range { start: start.clone(), end, ..Range::default() };
                changes.push(Holding { range, journal: after.journal, version: after.version });
            }
        }
        changes
    }

    /// This map after the range `moved` has gone to `journal` at `version`.
    pub(crate) fn with_move(&self, moved: &Range, journal: u32, version: u64) -> Self {
        let unknown = |start| Assignment { start, journal: NOBODY, version: 0 };
        let mut ranges = Vec::new();
        if !moved.start.is_empty() {
            ranges.push(unknown(Bytes::new()));
        }
        ranges.push(Assignment { start: moved.start.clone(), journal, version });
        ranges.extend(moved.end.clone().map(unknown));
        let news = Self::from_assignments(ranges).expect("a move begins only with valid bounds");
        self.merged(&news).unwrap_or_else(|| self.clone())
    }

    /// The part of a range from which its next page is read, and the journal that owns that part.
    #[must_use]
    pub fn first_portion(&self, range: &Range) -> Portion {
        let mut part = range.clone();
        let mut resume_after = None;
        let index;
        if range.reverse {
            index = match &range.end {
                Some(end) => self.ranges.partition_point(|next| next.start < *end).max(1) - 1,
                None => self.ranges.len() - 1,
            };
            let boundary = &self.ranges[index].start;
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
            part.start = part.start.max(self.ranges[index].start.clone());
        }
        Portion { journal: self.ranges[index].journal, range: part, resume_after }
    }

    /// The keys that `page`, the first page of `range`, has examined, including absent ones.
    pub(crate) fn covered_by(&self, range: &Range, page: &Page) -> Range {
        self.first_portion(range).covered_by(page)
    }

    fn index_of(&self, key: &[u8]) -> usize {
        self.ranges.partition_point(|range| range.start[..] <= *key) - 1
    }

    fn bounds(&self, index: usize) -> Range {
        let end = self.ranges.get(index + 1).map(|next| next.start.clone());
        Range { start: self.ranges[index].start.clone(), end, ..Range::default() }
    }
}

impl Holding {
    /// The part that lies within `bounds`, if there is one.
    pub(crate) fn within(&self, bounds: &Range) -> Option<Self> {
        if !self.range.overlaps(bounds) {
            return None;
        }
        let start = core::cmp::max(&self.range.start, &bounds.start).clone();
        let end = self.range.end.iter().chain(&bounds.end).min().cloned();
        Some(Self { range: Range { start, end, ..Range::default() }, ..*self })
    }
}

impl Portion {
    /// The keys that `page`, the first page of this portion, has examined, including absent ones.
    pub(crate) fn covered_by(self, page: &Page) -> Range {
        let mut covered = self.range;
        if let Some(last) = &page.resume_after {
            covered.stop_after(last);
        }
        covered
    }
}

/// The lowest possible key at or after `bound`, which may itself be too long for a key. `None` if
/// there is no such key.
fn first_key_from(bound: &Bytes) -> Option<Bytes> {
    if bound.len() <= RangeMap::MAX_KEY_BYTES {
        return Some(bound.clone());
    }
    Range::of_prefix(bound.slice(..RangeMap::MAX_KEY_BYTES)).end
}

/// The highest possible key below `boundary`, which must not be empty.
fn last_key_before(boundary: &[u8]) -> Bytes {
    let mut key = boundary.to_vec();
    if let Some(last @ 1..) = key.pop() {
        key.push(last - 1);
        key.resize(RangeMap::MAX_KEY_BYTES, u8::MAX);
    }
    key.into()
}
