//! A tree's root, and the operations that start from it.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use crate::node::{self, Cell, LEAF_BYTES, Node, read_number, write_number};
use crate::path::{Path, Target};
use crate::{Edit, Error, Pages, edit};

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
        measure(&self.root(pages)?, pages, ranks)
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
        match Path::find(self, pages, Target::Suffix(offset, suffix))? {
            Some(path) => Ok(path.position()),
            None => search(&self.root(pages)?, pages, offset, suffix),
        }
    }

    /// Visits the key and value of each record with these ranks, while `visit` returns `true`.
    pub fn scan(
        &self,
        pages: &mut dyn Pages,
        ranks: Range<u64>,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), Error> {
        scan(&self.root(pages)?, pages, ranks, false, &mut visit).map(drop)
    }

    /// The same, from the highest rank down.
    pub fn scan_back(
        &self,
        pages: &mut dyn Pages,
        ranks: Range<u64>,
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), Error> {
        scan(&self.root(pages)?, pages, ranks, true, &mut visit).map(drop)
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
            collect_edits(&tree.root(pages)?, pages, 0, &rest, &mut edits)?;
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

fn search(
    node: &Node<'_>,
    pages: &mut dyn Pages,
    offset: usize,
    wanted: &[u8],
) -> Result<Position, Error> {
    let order = |key: &[u8]| key.get(offset..).unwrap_or_default().cmp(wanted);
    if node.height == 0 {
        let index = node.cells.partition_point(|cell| order(cell.key).is_lt());
        let found = node.cells.get(index).filter(|cell| order(cell.key).is_eq());
        let value = found.map(|cell| Bytes::copy_from_slice(cell.value));
        return Ok(Position { rank: index as u64, value });
    }
    let index = child_for(node, pages, offset, wanted)?;
    let link = &node.cells[index];
    let mut found = search(&Node::open(&node.child(pages, link)?, link)?, pages, offset, wanted)?;
    found.rank += node.cells[..index].iter().map(|cell| cell.len).sum::<u64>();
    Ok(found)
}

/// The index of the child in which a key is, or would be.
fn child_for(
    node: &Node<'_>,
    pages: &mut dyn Pages,
    offset: usize,
    wanted: &[u8],
) -> Result<usize, Error> {
    let mut candidates = 0..node.cells.len();
    while candidates.len() > 1 {
        let middle = candidates.start.midpoint(candidates.end);
        if starts_after(node, &node.cells[middle], pages, offset, wanted)? {
            candidates.end = middle;
        } else {
            candidates.start = middle;
        }
    }
    Ok(candidates.start)
}

/// Whether the first key of a child is above `wanted`. It is read only if its prefix cannot tell.
fn starts_after(
    node: &Node<'_>,
    link: &Cell<'_>,
    pages: &mut dyn Pages,
    offset: usize,
    wanted: &[u8],
) -> Result<bool, Error> {
    let prefix = link.key.get(offset..).unwrap_or_default();
    let mut is_after = prefix > wanted;
    if wanted.starts_with(prefix) {
        let image = node.child(pages, link)?;
        scan(&Node::open(&image, link)?, pages, 0..1, false, &mut |key, _| {
            is_after = key.get(offset..).unwrap_or_default() > wanted;
            false
        })?;
    }
    Ok(is_after)
}

/// Turns the sorted changes of the node that starts at `rank` into edits. Changes in the same child
/// share its visit, so the cost follows the pages and not the keys.
fn collect_edits<'a>(
    node: &Node<'_>,
    pages: &mut dyn Pages,
    rank: u64,
    mut changes: &[(&'a Vec<u8>, &'a Option<Vec<u8>>)],
    edits: &mut Vec<Edit<'a>>,
) -> Result<(), Error> {
    if node.height == 0 {
        for &(key, value) in changes {
            let index = node.cells.partition_point(|cell| cell.key < &key[..]);
            let old = node.cells.get(index).filter(|cell| cell.key == key).map(|cell| cell.value);
            let start = rank + index as u64;
            let ranks = start..start + u64::from(old.is_some());
            match value {
                _ if value.as_deref() == old => {}
                Some(value) => edits.push(Edit::replace(ranks, key, value)),
                None => edits.push(Edit::remove(ranks)),
            }
        }
        return Ok(());
    }
    while let Some((first, _)) = changes.first() {
        let index = child_for(node, pages, 0, first)?;
        let mut count = changes.len();
        if let Some(next) = node.cells.get(index + 1) {
            let mut at_least: usize = 1;
            while at_least < count {
                let middle = at_least.midpoint(count);
                if starts_after(node, next, pages, 0, changes[middle].0)? {
                    at_least = middle + 1;
                } else {
                    count = middle;
                }
            }
        }
        let link = &node.cells[index];
        let start = rank + node.cells[..index].iter().map(|cell| cell.len).sum::<u64>();
        let image = node.child(pages, link)?;
        collect_edits(&Node::open(&image, link)?, pages, start, &changes[..count], edits)?;
        changes = &changes[count..];
    }
    Ok(())
}

/// Returns whether to go on.
fn scan(
    node: &Node<'_>,
    pages: &mut dyn Pages,
    ranks: Range<u64>,
    is_backward: bool,
    visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
) -> Result<bool, Error> {
    let mut cells: Vec<_> = overlapping(node, ranks).collect();
    if is_backward {
        cells.reverse();
    }
    for (cell, ranks) in cells {
        let goes_on = if node.height == 0 {
            visit(cell.key, cell.value)
        } else {
            scan(&Node::open(&node.child(pages, cell)?, cell)?, pages, ranks, is_backward, visit)?
        };
        if !goes_on {
            return Ok(false);
        }
    }
    Ok(true)
}

fn measure(node: &Node<'_>, pages: &mut dyn Pages, ranks: Range<u64>) -> Result<u64, Error> {
    let sizes = overlapping(node, ranks).map(|(cell, ranks)| {
        if ranks == (0..cell.len) {
            return Ok(cell.bytes);
        }
        measure(&Node::open(&node.child(pages, cell)?, cell)?, pages, ranks)
    });
    sizes.sum()
}

/// The cells that have some of these ranks, and those ranks within each.
fn overlapping<'a>(
    node: &'a Node<'a>,
    mut ranks: Range<u64>,
) -> impl Iterator<Item = (&'a Cell<'a>, Range<u64>)> {
    node.cells.iter().filter_map(move |cell| {
        let inside = ranks.start..ranks.end.min(cell.len);
        ranks = ranks.start.saturating_sub(cell.len)..ranks.end.saturating_sub(cell.len);
        (!inside.is_empty()).then_some((cell, inside))
    })
}
