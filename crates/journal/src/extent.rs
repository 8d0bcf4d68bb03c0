//! Stores a value that is too large to be rewritten on each change as many *pages*.
//!
//! Each page is a register of its own. The key's row holds the value's *root*, and *owns* the
//! [`Extent`] that names the pages.
//!
//! When a write or an expiry leaves pages without an owner, a *hidden row*, which no client sees,
//! takes them over. That row is in the expiry index, and each sweep frees some of its pages. A
//! client can also *stage* pages: upload them under such a hidden row, over several transactions,
//! before it stores their root.

use bytes::Bytes;
use prost::Message;

use crate::format::Kind;
use crate::{Miss, Row, Transaction};

/// The tag of a hidden row that holds staged pages. A sweep removes the tag when it begins to free
/// them, so all pages of a row with this tag still exist.
const STAGED: u32 = 1;
/// The same for the copy of a value that a transaction renames to this journal. The row's value is
/// the key that will own the pages.
pub(crate) const COPIED: u32 = 2;
/// An odd constant that mixes the high half of an extent's id into its lineage. Clients compute
/// lineages too, so it must never change.
const LINEAGE_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The pages of one large value: a unique id, and the number of pages. They are numbered from 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Message)]
pub struct Extent {
    #[prost(fixed64, tag = "1")]
    id_high: u64,
    #[prost(fixed64, tag = "2")]
    id_low: u64,
    /// The number of pages. It must never fall, or the pages beyond it would never be freed.
    #[prost(uint32, tag = "3")]
    pub count: u32,
}

impl Extent {
    /// An extent of `count` pages. `id` must not have been used before; a random one suffices.
    #[must_use]
    pub fn new(id: u128, count: u32) -> Self {
        Self { id_high: (id >> 64) as u64, id_low: id as u64, count }
    }

    /// The extent's id. In a [`Range`](crate::Range) or an [`Event`](crate::Event), the key of a
    /// page is this id followed by the page's number, both big-endian.
    #[must_use]
    pub fn id(self) -> u128 {
        u128::from(self.id_high) << 64 | u128::from(self.id_low)
    }

    /// A hash of the id that stays the same when a [traced](crate::Conditions::peers_are_current)
    /// move gives the pages a new id.
    #[must_use]
    pub fn lineage(self) -> u64 {
        self.id_high.wrapping_mul(LINEAGE_MULTIPLIER) ^ self.id_low
    }

    /// The extent with the same lineage whose id begins with `id_high`.
    pub(crate) fn renewed(self, id_high: u64) -> Self {
        let id_low = self.lineage() ^ id_high.wrapping_mul(LINEAGE_MULTIPLIER);
        Self { id_high, id_low, ..self }
    }

    /// A hidden row that owns these pages and has already expired, so that sweeps free them.
    pub(crate) fn into_garbage(self) -> Row {
        Row { extent: Some(self), expires_at_ms: Some(0), ..Row::default() }
    }
}

impl Row {
    /// Whether this hidden row holds staged pages, whose root has not been stored yet.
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

/// The neighbours of a page, for reading ahead: the other registers in its aligned block of `count`
/// pages. For page 5 and a count of 4, those are pages 4, 6 and 7.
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
    /// Reads one page of the extent `id`.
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

    /// Stores a page. The write is dropped unless the transaction also stores a row that owns the
    /// extent `id`. That row must get a new version.
    pub fn put_page(&mut self, id: u128, number: u32, page: Bytes) {
        self.writes.insert(
            page_key(id, number),
            Some(Box::new(Row { version: self.version, ..Row::new(page) })),
        );
    }

    /// Uploads pages of a value whose root will be stored later, with [`adopt`](Self::adopt).
    ///
    /// `staged` has the extent's id, and the number of pages that were uploaded before `pages`. All
    /// are freed at `until_ms` unless they are adopted or staged again. Repeating a call does no
    /// harm. Returns false if earlier pages are missing.
    ///
    /// # Errors
    /// A row is not loaded.
    pub fn stage(&mut self, staged: Extent, pages: &[Bytes], until_ms: u64) -> Result<bool, Miss> {
        let id = staged.id();
        let count = match self.read(unowned_key(id))?.cloned() {
            Some(Row { tag: STAGED, extent: Some(extent), .. }) => extent.count,
            Some(_) => return Ok(false),
            // No hidden row exists, and none is needed: either the value has no pages, or this is a
            // late repeat and the root has already adopted them.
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

    /// Like [`put`](Self::put), for a row whose pages, if it has any, were [staged](Self::stage).
    /// Returns false unless exactly the pages of its extent are staged, or the key already owns
    /// them.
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
                // The pages are not staged. If the key already owns them, this is a repeated
                // request. It must not put the old root over pages that have changed since.
                if owner.is_none_or(|owner| owner.extent != row.extent || owner.value != row.value)
                {
                    return Ok(owner.is_some());
                }
            }
        } else if let Some(empty) = &mut row.extent {
            // The extent has no pages, so nothing shows whether another row already uses its id.
            // Change the id, or both values could later write the same pages.
            empty.id_low = empty.id_low.wrapping_add(self.version);
        }
        self.put(key, row);
        Ok(true)
    }
}
