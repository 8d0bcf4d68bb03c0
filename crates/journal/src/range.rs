//! Ranges of keys, and the [`Page`]s of rows in which a scan returns them. These are unrelated to
//! the pages of a large value, which `extent.rs` defines.

pub(crate) mod map;
pub(crate) mod report;
pub(crate) mod tally;

use core::ops::Bound;

use bytes::Bytes;
use kvorum_commit::Span;
use prost::Message;

use crate::format::Kind;
use crate::{Cursor, Row};

/// The keys with `start <= key < end`; by default, all.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Range {
    /// The inclusive lower bound.
    #[prost(bytes = "bytes", tag = "1")]
    pub start: Bytes,
    /// The exclusive upper bound.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub end: Option<Bytes>,
    /// Whether the highest key comes first.
    #[prost(bool, tag = "3")]
    pub reverse: bool,
    /// The most rows in a page.
    #[prost(uint32, optional, tag = "4")]
    pub limit: Option<u32>,
    /// Whether the range scans the pages of [extents](crate::Extent) instead of the rows.
    #[prost(bool, tag = "5")]
    pub of_pages: bool,
    /// Whether the values may be left out, except for roots. An [`Io::Scan`](crate::Io::Scan) may
    /// then return [summaries](Row::summary).
    #[prost(bool, tag = "6")]
    pub omits_values: bool,
}

impl Range {
    /// The range that has only this key.
    #[must_use]
    pub fn of_key(key: Bytes) -> Self {
        Self { end: Some(successor(&key)), start: key, ..Self::default() }
    }

    /// The keys that start with `prefix`.
    #[must_use]
    pub fn of_prefix(prefix: Bytes) -> Self {
        let last = prefix.iter().rposition(|byte| *byte < u8::MAX);
        let end = last.map(|at| [&prefix[..at], &[prefix[at] + 1]].concat().into());
        Self { start: prefix, end, ..Self::default() }
    }

    /// Whether a key is within the bounds.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.start[..] <= *key && self.end.as_deref().is_none_or(|end| key < end)
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.contains(&self.start)
    }

    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let first = core::cmp::max(&self.start, &other.start);
        self.contains(first) && other.contains(first)
    }

    pub(crate) fn span(&self) -> Span {
        Span::new(self.start.clone(), self.end.clone())
    }

    pub(crate) fn bounds(&self) -> (Bound<&[u8]>, Bound<&[u8]>) {
        let end = self.end.as_ref().map(|end| &end.max(&self.start)[..]);
        (Bound::Included(&self.start), end.map_or(Bound::Unbounded, Bound::Excluded))
    }

    /// Iterates over `ascending` in the range's direction: backwards if it is reversed.
    pub(crate) fn in_direction<I: DoubleEndedIterator>(
        &self,
        mut ascending: I,
    ) -> impl Iterator<Item = I::Item> + use<I> {
        let reverse = self.reverse;
        core::iter::from_fn(move || if reverse { ascending.next_back() } else { ascending.next() })
    }

    /// Shortens the range so that `key`, which must be in it, is the last key in its direction.
    pub(crate) fn stop_after(&mut self, key: &Bytes) {
        if self.reverse {
            self.start = key.clone();
        } else {
            self.end = Some(successor(key));
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        if self.of_pages { Kind::Page } else { Kind::Row }
    }

    /// The range of the registers that hold these keys.
    pub(crate) fn registers(&self, kind: Kind) -> Self {
        let end = self.end.as_ref().map(|end| kind.key(end.max(&self.start)));
        Self {
            start: kind.key(&self.start),
            end: end.or_else(|| Some(vec![kind as u8 + 1].into())),
            ..*self
        }
    }
}

pub(crate) fn successor(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}

/// The first rows of a range, as they were at one instant.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Page {
    /// The rows, in the direction of the range. This can be empty although the range has more.
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<PageRow>,
    /// The last key that the page covers; `None` if the page reaches the end of the range.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub resume_after: Option<Bytes>,
    /// The feed position at which the page was read. A watch from here has exactly the later
    /// changes.
    #[prost(message, required, tag = "3")]
    pub cursor: Cursor,
}

impl Page {
    /// Drops all of the rows but their keys and tags.
    pub(crate) fn keep_only_tags(&mut self) {
        for found in &mut self.rows {
            found.row = Row { tag: found.row.tag, ..Row::default() };
        }
    }
}

/// A key and its row.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct PageRow {
    /// The key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// Its row.
    #[prost(message, required, tag = "2")]
    pub row: Row,
}
