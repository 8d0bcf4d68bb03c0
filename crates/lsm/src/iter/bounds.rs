//! The bounds of the unread part of a user key range. They converge as the range is consumed from
//! both ends.

use core::ops::{Bound, RangeBounds};

/// One bound of a range. Its buffer is reused for successive keys.
#[derive(Clone, Debug)]
pub(crate) struct Edge {
    pub(crate) key: Vec<u8>,
    pub(crate) kind: EdgeKind,
}

/// How a bound treats its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EdgeKind {
    /// Unbounded; the key is ignored.
    Open,
    /// The key is part of the range.
    Included,
    /// The key is not part of the range.
    Excluded,
}

/// Both bounds of a range.
#[derive(Clone, Debug)]
pub(crate) struct Edges {
    pub(crate) lower: Edge,
    pub(crate) upper: Edge,
}

impl Edges {
    /// Converts any range of byte-like keys: `..`, `a..b` or `(Bound, Bound)`. An inverted range is
    /// empty.
    pub(crate) fn new<K: AsRef<[u8]> + ?Sized>(range: &impl RangeBounds<K>) -> Self {
        Self { lower: Edge::new(range.start_bound()), upper: Edge::new(range.end_bound()) }
    }

    /// Returns the range of all keys with this prefix.
    pub(crate) fn prefix(prefix: &[u8]) -> Self {
        let end = prefix_end(prefix);
        let upper = end.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        Self { lower: Edge::new(Bound::Included(prefix)), upper: Edge::new(upper) }
    }

    /// Returns whether a key satisfies the lower bound.
    pub(crate) fn is_above_lower(&self, user_key: &[u8]) -> bool {
        match self.lower.kind {
            EdgeKind::Open => true,
            EdgeKind::Included => user_key >= self.lower.key.as_slice(),
            EdgeKind::Excluded => user_key > self.lower.key.as_slice(),
        }
    }

    /// Returns whether a key satisfies the upper bound.
    pub(crate) fn is_below_upper(&self, user_key: &[u8]) -> bool {
        match self.upper.kind {
            EdgeKind::Open => true,
            EdgeKind::Included => user_key <= self.upper.key.as_slice(),
            EdgeKind::Excluded => user_key < self.upper.key.as_slice(),
        }
    }
}

impl Edge {
    fn new<K: AsRef<[u8]> + ?Sized>(bound: Bound<&K>) -> Self {
        match bound {
            Bound::Unbounded => Self { key: Vec::new(), kind: EdgeKind::Open },
            Bound::Included(key) => Self { key: key.as_ref().to_vec(), kind: EdgeKind::Included },
            Bound::Excluded(key) => Self { key: key.as_ref().to_vec(), kind: EdgeKind::Excluded },
        }
    }

    /// Moves the bound.
    pub(crate) fn set(&mut self, key: &[u8], kind: EdgeKind) {
        self.key.clear();
        self.key.extend_from_slice(key);
        self.kind = kind;
    }
}

/// Returns the smallest key greater than all keys with this prefix, if there is one.
pub(super) fn prefix_end(prefix: &[u8]) -> Option<Vec<u8>> {
    let kept = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    let mut end = prefix[..=kept].to_vec();
    end[kept] += 1;
    Some(end)
}
