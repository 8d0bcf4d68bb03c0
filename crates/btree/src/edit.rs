//! Changes a tree. A parent joins the new cells of adjacent changed children, and cuts them into
//! pages again, which is how nodes both split and merge.

use std::iter::Peekable;
use std::mem::take;
use std::ops::Range;

use bytes::Bytes;

use crate::node::{self, Cell, LEAF_BYTES, Node, capacity};
use crate::pages::{allocate, free};
use crate::path::{Path, Target};
use crate::{Error, Pages, Tree};

/// A change by rank, for [`Tree::edit`].
#[derive(Clone, Debug)]
pub struct Edit<'a> {
    ranks: Range<u64>,
    record: Option<(&'a [u8], &'a [u8])>,
}

impl<'a> Edit<'a> {
    /// Inserts a record before the one with this rank, or at the end.
    #[must_use]
    pub fn insert(rank: u64, key: &'a [u8], value: &'a [u8]) -> Self {
        Self::replace(rank..rank, key, value)
    }

    /// Replaces any number of records by one.
    #[must_use]
    pub fn replace(ranks: Range<u64>, key: &'a [u8], value: &'a [u8]) -> Self {
        Self { ranks, record: Some((key, value)) }
    }

    /// Removes records. Of their leaves, only the first and the last are read.
    #[must_use]
    pub fn remove(ranks: Range<u64>) -> Self {
        Self { ranks, record: None }
    }

    /// Returns false if the edit takes more than one descent.
    pub(crate) fn apply_in_place(
        &self,
        tree: &mut Tree,
        pages: &mut dyn Pages,
    ) -> Result<bool, Error> {
        let Range { start, end } = self.ranks;
        if end > tree.len() || !matches!(end.checked_sub(start), Some(0 | 1)) {
            return Ok(false);
        }
        let Some(mut path) = Path::find(tree, pages, Target::Rank(start))? else {
            return Ok(false);
        };
        if start == end {
            path.step_back();
        }
        path.replace(tree, pages, self.record.map(|(key, value)| Cell::record(key, value)))
    }
}

pub(crate) fn apply(
    tree: &Tree,
    pages: &mut dyn Pages,
    edits: &mut dyn Iterator<Item = Edit<'_>>,
) -> Result<Tree, Error> {
    let root = tree.root(pages)?;
    let mut editor = Editor {
        pages,
        edits: edits.peekable(),
        len: tree.len(),
        removed_until: 0,
        has_prepended: false,
        has_appended: false,
    };
    let mut body = Vec::new();
    editor.rewrite(&root, 0, &mut body)?;
    if editor.edits.peek().is_some() {
        return Err(Error::InvalidEdit);
    }
    let mut height = root.height;
    while body.len() > capacity(height) {
        let run = Run { body: take(&mut body), old: Vec::new(), is_leftmost: true };
        editor.store(height, run, &mut body)?;
        height += 1;
    }
    collapse(&Node::parse(height, &body)?, pages)
}

/// Replaces a root by its only child, as long as that is small enough.
fn collapse(root: &Node<'_>, pages: &mut dyn Pages) -> Result<Tree, Error> {
    match &root.cells[..] {
        [link] if root.height > 0 && !is_oversized(root, link) => {
            let image = root.child(pages, link)?;
            free(pages, link.page)?;
            collapse(&Node::open(&image, link)?, pages)
        }
        _ => Ok(Tree::with_root(root)),
    }
}

/// Whether a link leads to a large record, which has a leaf to itself.
fn is_oversized(parent: &Node<'_>, link: &Cell<'_>) -> bool {
    parent.height == 1 && link.bytes > LEAF_BYTES as u64
}

struct Editor<'a, E: Iterator> {
    pages: &'a mut dyn Pages,
    edits: Peekable<E>,
    len: u64,
    /// The end of the last edit's ranks.
    removed_until: u64,
    has_prepended: bool,
    has_appended: bool,
}

/// The new cells of adjacent nodes, and the pages that those had.
#[derive(Default)]
struct Run {
    body: Vec<u8>,
    old: Vec<(u32, Bytes)>,
    is_leftmost: bool,
}

impl<'a, E: Iterator<Item = Edit<'a>>> Editor<'_, E> {
    /// Writes the new cells of the node that starts at `rank`.
    fn rewrite(&mut self, node: &Node<'_>, mut rank: u64, out: &mut Vec<u8>) -> Result<(), Error> {
        out.reserve(2 * capacity(node.height));
        if node.height == 0 {
            return self.rewrite_leaf(node, rank, out);
        }
        let height = node.height - 1;
        let mut run = Run { is_leftmost: rank == 0, ..Run::default() };
        for link in &node.cells {
            let end = rank + link.len;
            let has_edit =
                self.edits.peek().is_some_and(|edit| edit.ranks.start < end || end == self.len);
            // The leftmost node may be small, because a queue soon fills or empties it.
            let is_sparse = (1..capacity(height) / 3).contains(&run.body.len()) && !run.is_leftmost;
            if height == 0 && !has_edit && self.removed_until >= end {
                free(self.pages, link.page)?;
            } else if height == 0 && has_edit && self.may_pass(link, rank) {
                self.pass_large(link, rank, &mut run, out)?;
            } else if has_edit
                || self.removed_until > rank
                || (is_sparse && !is_oversized(node, link))
            {
                let image = node.child(self.pages, link)?;
                self.rewrite(&Node::open(&image, link)?, rank, &mut run.body)?;
                run.old.push((link.page, image));
            } else {
                self.store(height, take(&mut run), out)?;
                link.write(node.height, out);
            }
            rank = end;
        }
        self.store(height, run, out)
    }

    /// Whether a leaf has a large record, and the edits at its `rank` can be made without reading
    /// it. The link to a tree's first leaf has no key. If keys are inserted before it, searches
    /// will need one, so the leaf is read.
    fn may_pass(&mut self, link: &Cell<'_>, rank: u64) -> bool {
        let inserts_key = |edit: &Edit<'_>| {
            edit.ranks.start == rank && edit.record.is_some_and(|(key, _)| !key.is_empty())
        };
        link.is_large() && !(link.key.is_empty() && self.edits.peek().is_some_and(inserts_key))
    }

    /// Makes the edits around the large record at `rank`, and keeps or frees its leaf.
    fn pass_large(
        &mut self,
        link: &Cell<'_>,
        rank: u64,
        run: &mut Run,
        links: &mut Vec<u8>,
    ) -> Result<(), Error> {
        self.start_edits(rank, &mut run.body)?;
        if rank < self.removed_until {
            free(self.pages, link.page)?;
        } else {
            self.store(0, take(run), links)?;
            link.write(1, links);
        }
        if rank + 1 == self.len {
            self.start_edits(self.len, &mut run.body)?;
        }
        Ok(())
    }

    fn rewrite_leaf(
        &mut self,
        leaf: &Node<'_>,
        mut rank: u64,
        out: &mut Vec<u8>,
    ) -> Result<(), Error> {
        // The bytes of the latest records that stay, which are copied together.
        let mut kept = 0..0;
        for cell in &leaf.cells {
            let end = kept.end + cell.size(0);
            if self.edits.peek().is_some_and(|edit| edit.ranks.start == rank) {
                out.extend_from_slice(&leaf.body[kept.clone()]);
                kept.start = kept.end;
                self.start_edits(rank, out)?;
            }
            kept = if rank < self.removed_until { end..end } else { kept.start..end };
            rank += 1;
        }
        out.extend_from_slice(&leaf.body[kept]);
        if rank == self.len { self.start_edits(rank, out) } else { Ok(()) }
    }

    fn start_edits(&mut self, rank: u64, out: &mut Vec<u8>) -> Result<(), Error> {
        while let Some(edit) = self.edits.next_if(|edit| edit.ranks.start == rank) {
            if rank < self.removed_until || !(rank..=self.len).contains(&edit.ranks.end) {
                return Err(Error::InvalidEdit);
            }
            self.removed_until = edit.ranks.end;
            if let Some((key, value)) = edit.record {
                self.has_prepended |= edit.ranks.end == 0;
                self.has_appended |= rank == self.len;
                Cell::record(key, value).write(0, out);
            }
        }
        Ok(())
    }

    /// Stores a run in pages, and writes the links to them. An unchanged page is not written.
    fn store(&mut self, height: u8, mut run: Run, links: &mut Vec<u8>) -> Result<(), Error> {
        if run.body.is_empty() && run.old.is_empty() {
            return Ok(());
        }
        let node = Node::parse(height, &run.body)?;
        let mut rest = &node.cells[..];
        let mut pieces = Vec::new();
        for length in self.lengths(&node, &run) {
            let cells = rest.split_off(..length).expect("the lengths add up");
            let image = if height == 0 && length == node.cells.len() {
                // The usual case needs no second encoding.
                [&[0], node.body].concat().into()
            } else {
                node::image(height, cells, run.is_leftmost && pieces.is_empty())
            };
            let same = run.old.iter().position(|(_, old)| *old == image);
            pieces.push((cells, image, same.map(|index| run.old.swap_remove(index))));
        }
        let mut spare = run.old.into_iter().map(|(number, _)| number);
        for (cells, image, same) in pieces {
            let number = match same {
                Some((number, _)) => number,
                None => {
                    let number = spare.next().map_or_else(|| allocate(self.pages), Ok)?;
                    self.pages.write(number, image)?;
                    number
                }
            };
            Cell::link(height, cells, number).write(height + 1, links);
        }
        spare.try_for_each(|number| free(self.pages, number))
    }

    /// The number of cells for each page. Pages behind a growing end are full, and others even.
    fn lengths(&self, node: &Node<'_>, run: &Run) -> Vec<usize> {
        let capacity = capacity(node.height);
        let size = run.body.len();
        let sizes = node.cells.iter().map(|cell| cell.size(node.height));
        if (1..=capacity).contains(&size) {
            vec![node.cells.len()]
        } else if self.has_appended || size == 0 {
            pack(sizes, capacity, capacity)
        } else if self.has_prepended && run.is_leftmost {
            pack(sizes.rev(), capacity, capacity).into_iter().rev().collect()
        } else {
            pack(sizes, size.div_ceil(size.div_ceil(capacity)), capacity)
        }
    }
}

/// Counts the cells of pages that end once they have `target` bytes, or before they overflow.
fn pack(sizes: impl Iterator<Item = usize>, target: usize, capacity: usize) -> Vec<usize> {
    let mut lengths = Vec::new();
    let mut filled = 0;
    for size in sizes {
        match lengths.last_mut() {
            Some(length) if filled < target && filled + size <= capacity => *length += 1,
            _ => {
                lengths.push(1);
                filled = 0;
            }
        }
        filled += size;
    }
    lengths
}
