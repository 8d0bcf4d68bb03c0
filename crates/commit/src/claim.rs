//! Sets of keys and ranges, as they are locked or wanted.

use core::ops::Bound;
use std::collections::BTreeSet;

use bytes::Bytes;

/// What a lock, or an access, leaves to others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Mode {
    /// Others may read.
    #[default]
    Shared,
    /// Others may do nothing.
    Exclusive,
}

impl Mode {
    pub(crate) fn excludes(self, other: Self) -> bool {
        self == Self::Exclusive || other == Self::Exclusive
    }
}

/// The keys with `start <= key < end`, whether they exist or not; by default, all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Span {
    pub(crate) start: Bytes,
    pub(crate) end: Option<Bytes>,
}

impl Span {
    /// Without an `end`, it has all keys from `start` on.
    #[must_use]
    pub fn new(start: Bytes, end: Option<Bytes>) -> Self {
        Self { end: end.map(|end| end.max(start.clone())), start }
    }

    /// Whether a key is within the bounds.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start[..] <= *key && self.ends_after(key)
    }

    fn ends_after(&self, key: &[u8]) -> bool {
        self.end.as_deref().is_none_or(|end| key < end)
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let first = core::cmp::max(&self.start, &other.start);
        self.ends_after(first) && other.ends_after(first)
    }

    fn includes(&self, other: &Self) -> bool {
        let reaches_as_far = match (&self.end, &other.end) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(own), Some(others)) => others <= own,
        };
        self.start <= other.start && reaches_as_far
    }

    pub(crate) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        (
            Bound::Included(&self.start),
            self.end.as_deref().map_or(Bound::Unbounded, Bound::Excluded),
        )
    }
}

/// Keys and spans, in one mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    pub(crate) mode: Mode,
    pub(crate) keys: BTreeSet<Bytes>,
    pub(crate) spans: Vec<Span>,
}

impl Claim {
    /// An empty claim.
    #[must_use]
    pub fn new(mode: Mode) -> Self {
        Self { mode, ..Self::default() }
    }

    /// A claim on one key.
    #[must_use]
    pub fn of_key(mode: Mode, key: Bytes) -> Self {
        Self { keys: [key].into(), ..Self::new(mode) }
    }

    /// A claim on one span.
    #[must_use]
    pub fn of_span(mode: Mode, span: Span) -> Self {
        Self { spans: vec![span], ..Self::new(mode) }
    }

    /// Adds a key.
    pub fn add_key(&mut self, key: Bytes) {
        self.keys.insert(key);
    }

    /// Adds a span.
    pub fn add_span(&mut self, span: Span) {
        if self.includes(&span) {
            return;
        }
        // The pages of a scan become one span.
        match self.spans.last_mut() {
            Some(last) if last.end.as_ref() == Some(&span.start) => last.end = span.end,
            _ => self.spans.push(span),
        }
    }

    /// Adds the keys and spans of another claim, and takes the stronger mode.
    pub fn merge(&mut self, other: Self) {
        self.mode = self.mode.max(other.mode);
        self.keys.extend(other.keys);
        for span in other.spans {
            self.add_span(span);
        }
    }

    /// Whether it has this key, alone or in a span.
    #[must_use]
    pub fn covers(&self, key: &[u8]) -> bool {
        self.keys.contains(key) || self.spans.iter().any(|span| span.contains(key))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.spans.is_empty()
    }

    fn includes(&self, span: &Span) -> bool {
        self.spans.iter().any(|own| own.includes(span))
    }

    /// The keys and spans that `held` lacks.
    pub(crate) fn beyond(&self, held: &Self) -> Self {
        Self {
            mode: self.mode,
            keys: self.keys.iter().filter(|key| !held.covers(key)).cloned().collect(),
            spans: self.spans.iter().filter(|span| !held.includes(span)).cloned().collect(),
        }
    }

    pub(crate) fn conflicts(&self, other: &Self) -> bool {
        if !self.mode.excludes(other.mode) {
            return false;
        }
        !self.keys.is_disjoint(&other.keys)
            || self.spans.iter().any(|span| other.touches(span))
            || other.spans.iter().any(|span| self.touches(span))
    }

    fn touches(&self, span: &Span) -> bool {
        self.keys.range::<[u8], _>(span.bounds()).next().is_some()
            || self.spans.iter().any(|own| own.overlaps(span))
    }
}
