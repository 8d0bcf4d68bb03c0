//! The stored format of a node: its height in one byte, and its cells.
//!
//! A cell of a leaf is a record: a key and a value. Any other is a *link*: a prefix of the child's
//! first key, its page, and the number and bytes of the records below it. Numbers are unsigned
//! LEB128, and a string follows its length.
//!
//! An image leaves out what the link to it implies: the first link's prefix, and the totals of one
//! outer link, which are stored as 0. So a change at either end of a tree alters no inner page.
//!
//! A *large* record exceeds a leaf's size, and so has a leaf to itself. The link to that leaf has
//! the record's whole key, unless the key is long or the tree's first. Searches and insertions can
//! then pass the record without reading it.

use bytes::Bytes;

use crate::pages::check_number;
use crate::{Error, Pages};

/// The size of a leaf's cells, unless it has only one.
pub(crate) const LEAF_BYTES: usize = 2048;
/// Smaller, because an insertion rewrites one inner page for each level.
const INNER_BYTES: usize = 768;
const MAX_PREFIX_BYTES: usize = 128;
pub(crate) const MAX_HEIGHT: u8 = 64;

#[derive(Clone, Copy, Default)]
pub(crate) struct Cell<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
    pub(crate) page: u32,
    pub(crate) len: u64,
    pub(crate) bytes: u64,
}

impl<'a> Cell<'a> {
    pub(crate) fn record(key: &'a [u8], value: &'a [u8]) -> Self {
        Self { key, value, page: 0, len: 1, bytes: (key.len() + value.len()) as u64 }
    }

    /// The link to a node with these cells.
    pub(crate) fn link(height: u8, cells: &[Self], page: u32) -> Self {
        let mut key = cells.first().map_or(&[][..], |first| first.key);
        key = &key[..key.len().min(MAX_PREFIX_BYTES)];
        if let (0, Some(second)) = (height, cells.get(1)) {
            // Any prefix is correct. With this one, few searches need the whole key.
            let shared = key.iter().zip(second.key).take_while(|(left, right)| left == right);
            key = &key[..key.len().min(shared.count() + 1)];
        }
        let len = cells.iter().map(|cell| cell.len).fold(0, u64::saturating_add);
        let bytes = cells.iter().map(|cell| cell.bytes).fold(0, u64::saturating_add);
        Self { key, value: &[], page, len, bytes }
    }

    /// Whether this link to a leaf leads to a large record.
    pub(crate) fn is_large(&self) -> bool {
        self.len == 1 && self.bytes > LEAF_BYTES as u64
    }

    /// Whether this link to a leaf has the whole key of a large record. An empty key may have been
    /// left out of an image, and one of the maximum length may have been cut.
    fn has_large_key(&self) -> bool {
        self.is_large() && (1..MAX_PREFIX_BYTES).contains(&self.key.len())
    }

    pub(crate) fn size(&self, height: u8) -> usize {
        let number = |number: u64| (number | 1).ilog2() as usize / 7 + 1;
        let string = |bytes: &[u8]| number(bytes.len() as u64) + bytes.len();
        match height {
            0 => string(self.key) + string(self.value),
            _ => {
                string(self.key) + number(self.page.into()) + number(self.len) + number(self.bytes)
            }
        }
    }

    #[inline]
    pub(crate) fn write(&self, height: u8, out: &mut Vec<u8>) {
        write_string(self.key, out);
        if height == 0 {
            return write_string(self.value, out);
        }
        for number in [self.page.into(), self.len, self.bytes] {
            write_number(number, out);
        }
    }

    #[inline(always)]
    pub(crate) fn read(height: u8, rest: &mut &'a [u8]) -> Option<Self> {
        let key = read_string(rest)?;
        if height == 0 {
            return Some(Self::record(key, read_string(rest)?));
        }
        let page = read_number(rest)?.try_into().ok()?;
        Some(Self { key, value: &[], page, len: read_number(rest)?, bytes: read_number(rest)? })
    }
}

pub(crate) struct Node<'a> {
    /// 0 for a leaf.
    pub(crate) height: u8,
    pub(crate) cells: Vec<Cell<'a>>,
    /// The cells as they are stored.
    pub(crate) body: &'a [u8],
}

impl<'a> Node<'a> {
    /// Decodes an image, and checks it against the link to it.
    pub(crate) fn open(image: &'a [u8], link: &Cell<'a>) -> Result<Self, Error> {
        let [height @ ..MAX_HEIGHT, body @ ..] = image else { return Err(Error::Corrupt) };
        let mut node = Self::parse(*height, body)?;
        node.complete(link).ok_or(Error::Corrupt)?;
        Ok(node)
    }

    /// Decodes cells as they were [written](Cell::write).
    pub(crate) fn parse(height: u8, body: &'a [u8]) -> Result<Self, Error> {
        let mut cells =
            Vec::with_capacity(body.len().min(LEAF_BYTES) / if height == 0 { 16 } else { 6 });
        let mut rest = body;
        while !rest.is_empty() {
            cells.push(Cell::read(height, &mut rest).ok_or(Error::Corrupt)?);
        }
        Ok(Self { height, cells, body })
    }

    /// Reads the image of a child. Heights fall, so no path has a cycle.
    pub(crate) fn child(&self, pages: &mut dyn Pages, link: &Cell<'_>) -> Result<Bytes, Error> {
        check_number(pages, link.page)?;
        let image = pages.read(link.page)?;
        if image.starts_with(&[self.height - 1]) { Ok(image) } else { Err(Error::Corrupt) }
    }

    /// Whether one of this node's links leads to a large record, and has all of its key.
    pub(crate) fn knows_key_of(&self, link: &Cell<'_>) -> bool {
        self.height == 1 && link.has_large_key()
    }

    /// Fills in what the image leaves out.
    fn complete(&mut self, link: &Cell<'a>) -> Option<()> {
        let stated = Cell::link(self.height, &self.cells, 0);
        let len = link.len.checked_sub(stated.len)?;
        let bytes = link.bytes.checked_sub(stated.bytes)?;
        if self.height == 0 {
            let has_key = match self.cells.first() {
                Some(first) if link.has_large_key() => first.key == link.key,
                Some(first) => first.key.starts_with(link.key),
                None => true,
            };
            return (len == 0 && bytes == 0 && has_key).then_some(());
        }
        let implied = self.cells.iter_mut().find(|cell| cell.len == 0 && cell.bytes == 0)?;
        *implied = Cell { len, bytes, ..*implied };
        self.cells[0].key = link.key;
        let is_valid = |cell: &Cell<'_>| cell.len > 0 && cell.key.len() <= MAX_PREFIX_BYTES;
        self.cells.iter().all(is_valid).then_some(())
    }
}

/// The most bytes that the cells of a node may have.
pub(crate) fn capacity(height: u8) -> usize {
    if height == 0 { LEAF_BYTES } else { INNER_BYTES }
}

/// Encodes a node. The leftmost of a level implies its first link, and any other its last.
pub(crate) fn image(height: u8, cells: &[Cell<'_>], is_leftmost: bool) -> Bytes {
    let mut out = Vec::with_capacity(1 + cells.iter().map(|cell| cell.size(height)).sum::<usize>());
    out.push(height);
    for (index, mut cell) in cells.iter().copied().enumerate() {
        if height > 0 && index == 0 {
            cell.key = &[];
        }
        if index == if is_leftmost { 0 } else { cells.len() - 1 } {
            cell = Cell { len: 0, bytes: 0, ..cell };
        }
        cell.write(height, &mut out);
    }
    out.into()
}

pub(crate) fn write_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn write_string(bytes: &[u8], out: &mut Vec<u8>) {
    write_number(bytes.len() as u64, out);
    if !bytes.is_empty() {
        out.extend_from_slice(bytes);
    }
}

/// Reads at most 56 bits, which leaves room for sums.
#[inline]
pub(crate) fn read_number(rest: &mut &[u8]) -> Option<u64> {
    if let [byte @ ..0x80, tail @ ..] = *rest {
        *rest = tail;
        return Some((*byte).into());
    }
    if let [low, high @ ..0x80, tail @ ..] = *rest {
        *rest = tail;
        return Some(u64::from(low & 0x7f) | u64::from(*high) << 7);
    }
    let mut number = 0;
    for index in 0..8 {
        let byte = *rest.split_off_first()?;
        number |= u64::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[inline]
fn read_string<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(read_number(rest)?).ok()?;
    rest.split_off(..length)
}
