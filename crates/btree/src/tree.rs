//! A tree's root, and the operations that start from it.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::node::{self, Cell, LEAF_BYTES, Node, read_number, write_number};
use crate::path::{Path, Target};
use crate::scan::{self, Large, Scan};
use crate::{Edit, Error, Pages, edit, search};

/// More changes than this are likely to share pages, and are applied in one pass.
const MAX_SINGLE_CHANGES: usize = 4;

/// A sequence of records, each with a key and a value. A record's *rank* is its position, from 0.
///
/// This is the root, of about 2 KiB at most, which the caller stores. The methods that take a key
/// need distinct keys in ascending order. For the others, keys may be anything, such as empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tree {
    pub(crate) image: Bytes,
    pub(crate) len: u64,
    pub(crate) bytes: u64,
}

/// Where a key is, or would be.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Position {
    /// The number of lower keys.
    pub rank: u64,
    /// The value, if the key exists.
    pub value: Option<Bytes>,
}

/// Like a [`Position`], without the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Location {
    /// The number of lower keys.
    pub rank: u64,
    /// The size of the value, if the key exists.
    pub value_bytes: Option<u64>,
}

impl Default for Tree {
    fn default() -> Self {
        Self { image: Bytes::from_static(&[0]), len: 0, bytes: 0 }
    }
}

impl Tree {
    /// The stored form.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Vec::with_capacity(16 + self.image.len());
        write_number(self.len, &mut out);
        write_number(self.bytes, &mut out);
        out.extend_from_slice(&self.image);
        out.into()
    }

    /// Reads the stored form. Most corruption shows only once the tree is used.
    pub fn from_bytes(stored: &Bytes) -> Result<Self, Error> {
        let mut rest = &stored[..];
        let len = read_number(&mut rest).ok_or(Error::Corrupt)?;
        let bytes = read_number(&mut rest).ok_or(Error::Corrupt)?;
        Ok(Self { image: stored.slice_ref(rest), len, bytes })
    }

    /// The number of records.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether it has no records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The size of all keys and values.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The size of the keys and values with these ranks, from O(log n) pages.
    pub fn bytes_in(&self, pages: &mut dyn Pages, ranks: Range<u64>) -> Result<u64, Error> {
        scan::measure(&self.root(pages)?, pages, ranks)
    }

    /// Finds a key.
    pub fn search(&self, pages: &mut dyn Pages, key: &[u8]) -> Result<Position, Error> {
        self.search_suffix(pages, 0, key)
    }

    /// Finds a key by its bytes from `offset` on. Those must be in ascending order too.
    pub fn search_suffix(
        &self,
        pages: &mut dyn Pages,
        offset: usize,
        suffix: &[u8],
    ) -> Result<Position, Error> {
        if let Some(path) = Path::find(self, pages, Target::Suffix(offset, suffix))? {
            return Ok(path.position());
        }
        let Location { rank, value_bytes } =
            search::locate(&self.root(pages)?, pages, offset, suffix)?;
        let mut value = None;
        if value_bytes.is_some() {
            self.scan(pages, rank..rank + 1, |_, found| {
                value = Some(Bytes::copy_from_slice(found));
                false
            })?;
        }
        Ok(Position { rank, value })
    }

    /// Finds a key, and usually does not read its record if that is above 2 KiB.
    pub fn locate(&self, pages: &mut dyn Pages, key: &[u8]) -> Result<Location, Error> {
        match Path::find(self, pages, Target::Suffix(0, key))? {
            Some(path) => Ok(path.location()),
            None => search::locate(&self.root(pages)?, pages, 0, key),
        }
    }

    /// Visits the key and value of each record with these ranks, while `visit` returns `true`.
    pub fn scan(
        &self,
        pages: &mut dyn Pages,
        ranks: Range<u64>,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), Error> {
        let visit = &mut |key: &[u8], value: Option<&[u8]>| visit(key, value.unwrap_or_default());
        let mut scan = Scan { is_backward: false, large: Large::Read, visit };
        scan.run(&self.root(pages)?, pages, ranks).map(drop)
    }

    /// The same, from the highest rank down.
    pub fn scan_back(
        &self,
        pages: &mut dyn Pages,
        ranks: Range<u64>,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), Error> {
        let visit = &mut |key: &[u8], value: Option<&[u8]>| visit(key, value.unwrap_or_default());
        let mut scan = Scan { is_backward: true, large: Large::Read, visit };
        scan.run(&self.root(pages)?, pages, ranks).map(drop)
    }

    /// Like [`scan`](Self::scan), but usually does not read a record above 2 KiB, whose value is
    /// then `None`.
    pub fn scan_keys(
        &self,
        pages: &mut dyn Pages,
        ranks: Range<u64>,
        mut visit: impl FnMut(&[u8], Option<&[u8]>) -> bool,
    ) -> Result<(), Error> {
        let mut scan = Scan { is_backward: false, large: Large::Skip, visit: &mut visit };
        scan.run(&self.root(pages)?, pages, ranks).map(drop)
    }

    /// Applies edits in one pass. They are in ascending order, and all have the ranks from before.
    pub fn edit<'a>(
        &mut self,
        pages: &mut dyn Pages,
        edits: impl IntoIterator<Item = Edit<'a>>,
    ) -> Result<(), Error> {
        let mut edits = edits.into_iter().peekable();
        let Some(first) = edits.next() else { return Ok(()) };
        if edits.peek().is_some() || !first.apply_in_place(self, pages)? {
            *self = edit::apply(self, pages, &mut [first].into_iter().chain(edits))?;
        }
        Ok(())
    }

    /// Sets the values of keys, and removes the keys that have `None`.
    pub fn update(
        &mut self,
        pages: &mut dyn Pages,
        changes: &BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    ) -> Result<(), Error> {
        let mut tree = self.clone();
        let mut rest = Vec::new();
        for change @ (key, value) in changes {
            if changes.len() > MAX_SINGLE_CHANGES
                || !tree.set_in_place(pages, key, value.as_deref())?
            {
                rest.push(change);
            }
        }
        if !rest.is_empty() {
            let mut edits = Vec::with_capacity(rest.len());
            search::collect_edits(&tree.root(pages)?, pages, 0, &rest, &mut edits)?;
            tree.edit(pages, edits)?;
        }
        *self = tree;
        Ok(())
    }

    /// Returns false if the change takes more than one descent.
    fn set_in_place(
        &mut self,
        pages: &mut dyn Pages,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<bool, Error> {
        let Some(path) = Path::find(self, pages, Target::Suffix(0, key))? else { return Ok(false) };
        if path.record().map(|record| record.value) == value {
            return Ok(true);
        }
        path.replace(self, pages, value.map(|value| Cell::record(key, value)))
    }

    pub(crate) fn with_root(root: &Node<'_>) -> Self {
        let Cell { len, bytes, .. } = Cell::link(root.height, &root.cells, 0);
        let height = if len == 0 { 0 } else { root.height };
        Self { image: node::image(height, &root.cells, true), len, bytes }
    }

    pub(crate) fn check_len(&self, pages: &mut dyn Pages) -> Result<(), Error> {
        // Links that share their children could make a few pages pass for an endless tree.
        if self.len / LEAF_BYTES as u64 > pages.space().count.into() {
            return Err(Error::Corrupt);
        }
        Ok(())
    }

    pub(crate) fn root(&self, pages: &mut dyn Pages) -> Result<Node<'_>, Error> {
        self.check_len(pages)?;
        Node::open(&self.image, &Cell { len: self.len, bytes: self.bytes, ..Cell::default() })
    }
}
