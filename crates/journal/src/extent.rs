//! A value that is too large to be rewritten lives in *pages*, which its row owns.
//!
//! When a transaction or an expiry leaves pages without an owner, a hidden row takes them over. It
//! is in the expiry index, and each sweep frees a part of them. Pages that are staged for a later
//! transaction have such a row too.

use bytes::Bytes;
use prost::Message;

use crate::format::Kind;
use crate::{Miss, Row, Transaction};

/// The tag of a hidden row whose pages are all still there.
const STAGED: u32 = 1;

/// The pages of one value, numbered from 0.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Extent {
    #[prost(fixed64, tag = "1")]
    id_high: u64,
    #[prost(fixed64, tag = "2")]
    id_low: u64,
    /// Their number. It must never fall.
    #[prost(uint32, tag = "3")]
    pub count: u32,
}

impl Extent {
    /// `id` must not have been used before; a random one suffices.
    #[must_use]
    pub fn new(id: u128, count: u32) -> Self {
        Self { id_high: (id >> 64) as u64, id_low: id as u64, count }
    }

    /// In a [`Range`](crate::Range) or an [`Event`](crate::Event), the key of a page is this and
    /// its number, both big-endian.
    #[must_use]
    pub fn id(self) -> u128 {
        u128::from(self.id_high) << 64 | u128::from(self.id_low)
    }

    /// The hidden row that has the pages freed.
    pub(crate) fn into_garbage(self) -> Row {
        Row { extent: Some(self), expires_at_ms: Some(0), ..Row::default() }
    }
}

impl Row {
    /// Whether this hidden row holds pages that wait for their root.
    pub(crate) fn is_staged(&self) -> bool {
        self.tag == STAGED
    }
}

pub(crate) fn page_key(id: u128, number: u32) -> Bytes {
    [&[Kind::Page as u8][..], &id.to_be_bytes(), &number.to_be_bytes()].concat().into()
}

pub(crate) fn id_of_page(register: &[u8]) -> Option<u128> {
    register[1..].first_chunk().copied().map(u128::from_be_bytes)
}

pub(crate) fn number_of_page(register: &[u8]) -> Option<u32> {
    register.last_chunk().copied().map(u32::from_be_bytes)
}

/// The other registers in the aligned run of `count` pages that includes this one.
pub(crate) fn pages_around(register: &[u8], count: u32) -> Vec<Bytes> {
    let Some((id, number)) = id_of_page(register).zip(number_of_page(register)) else {
        return Vec::new();
    };
    let first = number - number % count.max(1);
    let others = (first..first.saturating_add(count)).filter(|other| *other != number);
    others.map(|other| page_key(id, other)).collect()
}

pub(crate) fn unowned_key(id: u128) -> Bytes {
    Kind::Unowned.key(&id.to_be_bytes())
}

impl Transaction<'_> {
    /// A page of an extent.
    ///
    /// # Errors
    /// It is not loaded.
    pub fn get_page(&mut self, id: u128, number: u32) -> Result<Option<Bytes>, Miss> {
        Ok(self.read(page_key(id, number))?.map(|row| row.value.clone()))
    }

    /// Makes sure that these pages are loaded, at the cost of at most one more evaluation.
    ///
    /// # Errors
    /// Some are not.
    pub fn load_pages(&mut self, id: u128, numbers: impl Iterator<Item = u32>) -> Result<(), Miss> {
        let misses = numbers.filter_map(|number| self.earlier.get(page_key(id, number)).err());
        misses.reduce(Miss::and).map_or(Ok(()), Err)
    }

    /// Stores a page, provided that the transaction also stores a row that owns it.
    pub fn put_page(&mut self, id: u128, number: u32, page: Bytes) {
        self.writes.insert(
            page_key(id, number),
            Some(Box::new(Row { version: self.version, ..Row::new(page) })),
        );
    }

    /// Appends pages to the `staged` ones, and keeps all until `until_ms`. Repeating that does no
    /// harm. Returns false if earlier pages are missing.
    ///
    /// # Errors
    /// A row is not loaded.
    pub fn stage(&mut self, staged: Extent, pages: &[Bytes], until_ms: u64) -> Result<bool, Miss> {
        let id = staged.id();
        let count = match self.read(unowned_key(id))?.cloned() {
            Some(Row { tag: STAGED, extent: Some(extent), .. }) => extent.count,
            Some(_) => return Ok(false),
            // There are none, or a row has adopted them.
            None if pages.is_empty() && staged.count == 0 || self.get_page(id, 0)?.is_some() => {
                return Ok(true);
            }
            None => 0,
        };
        let Some(known) = count.checked_sub(staged.count) else { return Ok(false) };
        let mut extent = Extent::new(id, count);
        for page in pages.iter().skip(known as usize) {
            self.put_page(id, extent.count, page.clone());
            extent.count += 1;
        }
        self.writes.insert(
            unowned_key(id),
            Some(Box::new(Row {
                tag: STAGED,
                expires_at_ms: Some(until_ms),
                ..extent.into_garbage()
            })),
        );
        Ok(true)
    }

    /// Like [`put`](Self::put), for a row whose pages, if it has any, were staged. Returns false if
    /// not exactly those are there.
    ///
    /// # Errors
    /// A row is not loaded.
    pub fn adopt(&mut self, key: &[u8], mut row: Row) -> Result<bool, Miss> {
        if let Some(extent) = row.pages() {
            // The root replaces the hidden row in one commit, and only if all pages are staged. So
            // the value appears at once, and no sweep frees its pages.
            let hidden = unowned_key(extent.id());
            if self
                .read(hidden.clone())?
                .is_some_and(|staged| staged.tag == STAGED && staged.extent == row.extent)
            {
                self.writes.insert(hidden, None);
            } else {
                let owner = self
                    .get(key)?
                    .filter(|owner| owner.extent.map(Extent::id) == Some(extent.id()));
                // A late repeat must not put an old root over pages that have changed since.
                if owner.is_none_or(|owner| owner.extent != row.extent || owner.value != row.value)
                {
                    return Ok(owner.is_some());
                }
            }
        } else if let Some(empty) = &mut row.extent {
            // Nothing shows whether another row has its id.
            empty.id_low = empty.id_low.wrapping_add(self.version);
        }
        self.put(key, row);
        Ok(true)
    }
}
