//! A scan as an iterator.

use core::iter::FusedIterator;

use futures_util::StreamExt;

use super::runtime::Runtime;
use crate::{Cursor, Error, Row};

/// The rows of a scan, created by [`Client::scan_rows`](super::Client::scan_rows). The iterator
/// ends after its first error; [`Rows::cursor`] then tells where to resume.
#[derive(Debug)]
#[must_use = "a scan reads nothing until it is iterated"]
pub struct Rows {
    pub(super) inner: crate::Rows,
    pub(super) runtime: Runtime,
}

impl Rows {
    /// The position after the last row that was returned; see [`crate::Rows::cursor`].
    #[must_use]
    pub fn cursor(&self) -> &Cursor {
        self.inner.cursor()
    }
}

impl Iterator for Rows {
    type Item = Result<Row, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.runtime.block_on(self.inner.next())
    }
}

impl FusedIterator for Rows {}
