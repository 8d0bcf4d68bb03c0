//! The store of pages, and the allocation of their numbers.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::node::Node;
use crate::{Error, Tree};

/// The first byte of a free page. The number of the next one follows, if there is one.
const FREE: u8 = u8::MAX;

/// Numbered pages of any size, which several trees can share.
pub trait Pages {
    /// The image that was last written with this number.
    fn read(&mut self, number: u32) -> Result<Bytes, Error>;

    /// Creates or replaces a page.
    fn write(&mut self, number: u32, image: Bytes) -> Result<(), Error>;

    /// The state of the allocator, which must be stored together with the trees.
    fn space(&mut self) -> &mut Space;
}

/// Which page numbers are taken. The default has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Space {
    /// The number of pages, in use or free. They are numbered from 0.
    pub count: u32,
    /// The head of the list of free pages.
    pub first_free: Option<u32>,
}

/// Pages in memory.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// The pages by number.
    pub images: Vec<Bytes>,
    space: Space,
}

impl Pages for Memory {
    fn read(&mut self, number: u32) -> Result<Bytes, Error> {
        self.images.get(number as usize).cloned().ok_or(Error::Corrupt)
    }

    fn write(&mut self, number: u32, image: Bytes) -> Result<(), Error> {
        self.images.resize(self.space.count as usize, Bytes::new());
        *self.images.get_mut(number as usize).ok_or(Error::Corrupt)? = image;
        Ok(())
    }

    fn space(&mut self) -> &mut Space {
        &mut self.space
    }
}

/// Reads all pages, and returns the numbers of those that the trees use.
///
/// # Errors
/// [`Error::Corrupt`], unless each page is well formed, and is either free or in exactly one tree.
pub fn verify(pages: &mut dyn Pages, trees: &[Tree]) -> Result<BTreeSet<u32>, Error> {
    let mut used = BTreeSet::new();
    for tree in trees {
        collect(&tree.root(pages)?, pages, &mut used)?;
    }
    let mut next = pages.space().first_free;
    for _ in used.len()..pages.space().count as usize {
        next = next_free(pages, next.ok_or(Error::Corrupt)?)?;
    }
    if next.is_none() { Ok(used) } else { Err(Error::Corrupt) }
}

fn collect(node: &Node<'_>, pages: &mut dyn Pages, used: &mut BTreeSet<u32>) -> Result<(), Error> {
    for link in node.cells.iter().filter(|_| node.height > 0) {
        if !used.insert(link.page) {
            return Err(Error::Corrupt);
        }
        collect(&Node::open(&node.child(pages, link)?, link)?, pages, used)?;
    }
    Ok(())
}

/// Takes a number, whose page the caller must write at once.
pub(crate) fn allocate(pages: &mut dyn Pages) -> Result<u32, Error> {
    let Space { count, first_free } = *pages.space();
    match first_free {
        Some(number) => pages.space().first_free = next_free(pages, number)?,
        None => pages.space().count = count.checked_add(1).ok_or(Error::Full)?,
    }
    Ok(first_free.unwrap_or(count))
}

pub(crate) fn free(pages: &mut dyn Pages, number: u32) -> Result<(), Error> {
    check_number(pages, number)?;
    let next = pages.space().first_free.replace(number).into_iter().flat_map(u32::to_le_bytes);
    pages.write(number, [FREE].into_iter().chain(next).collect())
}

pub(crate) fn check_number(pages: &mut dyn Pages, number: u32) -> Result<(), Error> {
    if number < pages.space().count { Ok(()) } else { Err(Error::Corrupt) }
}

fn next_free(pages: &mut dyn Pages, number: u32) -> Result<Option<u32>, Error> {
    check_number(pages, number)?;
    match pages.read(number)?[..] {
        [FREE] => Ok(None),
        [FREE, a, b, c, d] => Ok(Some(u32::from_le_bytes([a, b, c, d]))),
        _ => Err(Error::Corrupt),
    }
}
