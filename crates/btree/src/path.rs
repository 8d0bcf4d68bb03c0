//! Finds and changes one record in a single descent, which scans the stored bytes of each page and
//! decodes none as a whole. Splits, merges and other rare cases are left to `edit.rs`.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::Bytes;

use crate::node::{Cell, LEAF_BYTES, MAX_HEIGHT, capacity};
use crate::pages::check_number;
use crate::{Error, Location, Pages, Position, Tree};

#[derive(Clone, Copy)]
pub(crate) enum Target<'a> {
    Rank(u64),
    /// The key that has these bytes from an offset on.
    Suffix(usize, &'a [u8]),
}

/// The way from the root to a record, or to the gap where it would be.
pub(crate) struct Path {
    inner: Vec<Level>,
    leaf: Level,
    /// What the links say the leaf's first key starts with.
    prefix: Bytes,
    rank: u64,
    /// Whether the leaf would be merged with the next one if it became sparse.
    has_partner: bool,
}

struct Level {
    /// `None` for the root.
    page: Option<u32>,
    image: Bytes,
    /// The bytes of the link or the record. They are empty for a gap.
    cell: Range<usize>,
}

/// The number and the size of the records below a link.
#[derive(Clone, Copy, Default, PartialEq)]
struct Totals {
    len: u64,
    bytes: u64,
}

/// The link that a descent follows.
struct Choice<'a> {
    link: Cell<'a>,
    cell: Range<usize>,
    /// The number of records before it in its node.
    skipped: u64,
}

impl Path {
    /// `None` if the prefix of a link cannot tell where a key belongs, or if the path ends at a
    /// large record, which the caller may not have to read.
    pub(crate) fn find(
        tree: &Tree,
        pages: &mut dyn Pages,
        mut target: Target<'_>,
    ) -> Result<Option<Self>, Error> {
        tree.check_len(pages)?;
        let root = Level { page: None, image: tree.image.clone(), cell: 0..0 };
        let height =
            *root.image.first().filter(|height| **height < MAX_HEIGHT).ok_or(Error::Corrupt)?;
        let mut path = Self {
            inner: Vec::with_capacity(height.into()),
            leaf: root,
            prefix: Bytes::new(),
            rank: 0,
            has_partner: false,
        };
        let mut totals = Totals { len: tree.len, bytes: tree.bytes };
        for below in (0..height).rev() {
            let image = &path.leaf.image;
            let Some(Choice { link, cell, skipped }) = choose(image, totals, target)? else {
                return Ok(None);
            };
            if below == 0 && link.is_large() {
                return Ok(None);
            }
            if skipped > 0 {
                path.prefix = image.slice_ref(link.key);
            }
            if let Target::Rank(rank) = &mut target {
                *rank -= skipped;
            }
            path.rank += skipped;
            path.has_partner = path.rank > 0 && cell.end < image.len();
            totals = Totals::of(&link);
            check_number(pages, link.page)?;
            let child = Level { page: Some(link.page), image: pages.read(link.page)?, cell: 0..0 };
            if child.image.first() != Some(&below) {
                return Err(Error::Corrupt);
            }
            path.leaf.cell = cell;
            path.inner.push(std::mem::replace(&mut path.leaf, child));
        }
        path.find_in_leaf(totals, target).ok_or(Error::Corrupt)?;
        Ok(Some(path))
    }

    /// `None` if the leaf is malformed, or contradicts its link.
    fn find_in_leaf(&mut self, expected: Totals, target: Target<'_>) -> Option<()> {
        let image = &self.leaf.image[..];
        let mut rest = &image[1..];
        let mut seen = Totals::default();
        let mut cell = image.len()..image.len();
        while !rest.is_empty() {
            let start = image.len() - rest.len();
            let record = Cell::read(0, &mut rest)?;
            let order = match target {
                Target::Rank(rank) => seen.len.cmp(&rank),
                Target::Suffix(offset, wanted) => compare(record.key, offset, wanted),
            };
            seen = seen.plus(Totals::of(&record));
            if order.is_ge() {
                cell = start..if order.is_eq() { image.len() - rest.len() } else { start };
                break;
            }
            self.rank += 1;
        }
        while !rest.is_empty() {
            seen = seen.plus(Totals::of(&Cell::read(0, &mut rest)?));
        }
        if seen != expected || !self.has_prefix(image) {
            return None;
        }
        self.leaf.cell = cell;
        Some(())
    }

    fn has_prefix(&self, leaf: &[u8]) -> bool {
        Cell::read(0, &mut &leaf[1..]).is_none_or(|first| first.key.starts_with(&self.prefix))
    }

    pub(crate) fn record(&self) -> Option<Cell<'_>> {
        self.leaf.read(0)
    }

    pub(crate) fn position(&self) -> Position {
        Position {
            rank: self.rank,
            value: self.record().map(|record| Bytes::copy_from_slice(record.value)),
        }
    }

    pub(crate) fn location(&self) -> Location {
        Location {
            rank: self.rank,
            value_bytes: self.record().map(|record| record.value.len() as u64),
        }
    }

    /// Makes the path end in the gap before its record.
    pub(crate) fn step_back(&mut self) {
        self.leaf.cell.end = self.leaf.cell.start;
    }

    /// Replaces the record or the gap. Returns false, and changes nothing, if that takes more than
    /// splicing the leaf and the totals above it.
    pub(crate) fn replace(
        &self,
        tree: &mut Tree,
        pages: &mut dyn Pages,
        record: Option<Cell<'_>>,
    ) -> Result<bool, Error> {
        let old_size = self.leaf.image.len() - 1;
        let size = old_size - self.leaf.cell.len() + record.map_or(0, |record| record.size(0));
        let least = if self.has_partner { LEAF_BYTES / 3 } else { 1 };
        if old_size > LEAF_BYTES || !(least..=LEAF_BYTES).contains(&size) {
            return Ok(false);
        }
        let leaf = self.leaf.spliced(0, record);
        if !self.has_prefix(&leaf) {
            return Ok(false);
        }
        if leaf == self.leaf.image {
            return Ok(true);
        }
        let removed = self.record().as_ref().map_or_default(Totals::of);
        let added = record.as_ref().map_or_default(Totals::of);
        let mut images = Vec::with_capacity(1 + self.inner.len());
        images.push((self.leaf.page, leaf));
        for level in &self.inner {
            let link = level.read(1).ok_or(Error::Corrupt)?;
            // The totals of one outer link follow from the others, and are not stored.
            if added == removed || link.len == 0 {
                continue;
            }
            let Totals { len, bytes } = Totals::of(&link).plus(added).minus(removed)?;
            let image = level.spliced(1, Some(Cell { len, bytes, ..link }));
            if image.len() - 1 > capacity(1) {
                return Ok(false);
            }
            images.push((level.page, image));
        }
        let totals = Totals { len: tree.len, bytes: tree.bytes }.plus(added).minus(removed)?;
        let mut root = None;
        for (page, image) in images {
            match page {
                Some(number) => pages.write(number, image)?,
                None => root = Some(image),
            }
        }
        *tree = Tree {
            image: root.unwrap_or_else(|| tree.image.clone()),
            len: totals.len,
            bytes: totals.bytes,
        };
        Ok(true)
    }
}

impl Level {
    fn read(&self, height: u8) -> Option<Cell<'_>> {
        Cell::read(height, &mut &self.image[self.cell.clone()])
    }

    fn spliced(&self, height: u8, cell: Option<Cell<'_>>) -> Bytes {
        let size = self.image.len() - self.cell.len() + cell.map_or(0, |cell| cell.size(height));
        let mut image = Vec::with_capacity(size);
        image.extend_from_slice(&self.image[..self.cell.start]);
        if let Some(cell) = cell {
            cell.write(height, &mut image);
        }
        image.extend_from_slice(&self.image[self.cell.end..]);
        image.into()
    }
}

impl Totals {
    fn of(cell: &Cell<'_>) -> Self {
        Self { len: cell.len, bytes: cell.bytes }
    }

    fn plus(self, other: Self) -> Self {
        Self { len: self.len + other.len, bytes: self.bytes + other.bytes }
    }

    fn minus(self, other: Self) -> Result<Self, Error> {
        if other.len > self.len || other.bytes > self.bytes {
            return Err(Error::Corrupt);
        }
        Ok(Self { len: self.len - other.len, bytes: self.bytes - other.bytes })
    }
}

/// Reads the links of an inner node as far as the target. `None` if their prefixes cannot tell.
fn choose<'a>(
    image: &'a [u8],
    totals: Totals,
    target: Target<'_>,
) -> Result<Option<Choice<'a>>, Error> {
    let mut rest = &image[1..];
    let mut left = totals;
    let mut chosen = None;
    let mut has_implied = false;
    while !rest.is_empty() {
        let start = image.len() - rest.len();
        let mut link = Cell::read(1, &mut rest).ok_or(Error::Corrupt)?;
        let skipped = totals.len - left.len;
        match target {
            _ if skipped == 0 => {}
            Target::Rank(rank) if rank < skipped => break,
            Target::Rank(_) => {}
            Target::Suffix(offset, wanted) => match first_difference(link.key, offset, wanted) {
                Some(Ordering::Greater) => break,
                Some(_) => {}
                None => return Ok(None),
            },
        }
        if link.len == 0 {
            let implied = without_links(left, rest)?;
            if link.bytes > 0 || implied.len == 0 || std::mem::replace(&mut has_implied, true) {
                return Err(Error::Corrupt);
            }
            link = Cell { len: implied.len, bytes: implied.bytes, ..link };
        }
        left = left.minus(Totals::of(&link))?;
        chosen = Some(Choice { link, cell: start..image.len() - rest.len(), skipped });
    }
    chosen.map(Some).ok_or(Error::Corrupt)
}

fn without_links(mut totals: Totals, mut links: &[u8]) -> Result<Totals, Error> {
    while !links.is_empty() {
        totals = totals.minus(Totals::of(&Cell::read(1, &mut links).ok_or(Error::Corrupt)?))?;
    }
    Ok(totals)
}

fn compare(key: &[u8], offset: usize, wanted: &[u8]) -> Ordering {
    first_difference(key, offset, wanted)
        .unwrap_or_else(|| key.len().saturating_sub(offset).cmp(&wanted.len()))
}

/// `None` if one starts with the other. Keys usually differ within a few bytes, for which a call
/// of `memcmp` would cost more than this.
#[inline]
fn first_difference(key: &[u8], offset: usize, wanted: &[u8]) -> Option<Ordering> {
    let mut key = key.get(offset..)?;
    let mut wanted = wanted;
    while let Some((left, key_rest)) = key.split_first_chunk()
        && let Some((right, wanted_rest)) = wanted.split_first_chunk()
    {
        if left != right {
            return Some(u64::from_be_bytes(*left).cmp(&u64::from_be_bytes(*right)));
        }
        key = key_rest;
        wanted = wanted_rest;
    }
    key.iter().zip(wanted).find(|(left, right)| left != right).map(|(left, right)| left.cmp(right))
}
