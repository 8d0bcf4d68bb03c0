//! Ranges of keys, and their pages.

pub(crate) mod map;
pub(crate) mod report;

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
    /// Whether it covers the pages of [extents](crate::Extent) instead of the rows.
    #[prost(bool, tag = "5")]
    pub of_pages: bool,
}

impl Range {
    /// One key.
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

    /// Goes through ascending items from the end at which the range begins.
    pub(crate) fn in_direction<I: DoubleEndedIterator>(
        &self,
        mut ascending: I,
    ) -> impl Iterator<Item = I::Item> + use<I> {
        let reverse = self.reverse;
        core::iter::from_fn(move || if reverse { ascending.next_back() } else { ascending.next() })
    }

    /// Makes a key within the range its last one.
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

/// The start of a range at one instant.
#[derive(Clone, PartialEq, Eq, Message)]
#[non_exhaustive]
pub struct Page {
    /// In the direction of the range. There may be none although it continues.
    #[prost(message, repeated, tag = "1")]
    pub rows: Vec<PageRow>,
    /// The last key that the page covers, unless it finishes the range.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub resume_after: Option<Bytes>,
    /// The instant: a watch from here has exactly the later changes.
    #[prost(message, required, tag = "3")]
    pub cursor: Cursor,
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
