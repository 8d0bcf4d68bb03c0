//! Values of any size, which a [`Database`](crate::database::Database) keeps in B+trees.
//!
//! A collection above about 2 KiB is *paged*: its [`Entry`] holds a root, and owns an
//! [`Extent`](crate::Extent) of pages. Nothing in them names the extent, so a copy under another id
//! is a valid value. The functions here read such a value through `page`, which returns the page
//! with a number. They accept a collection without pages too.
//!
//! | type | first tree | second tree |
//! |---|---|---|
//! | list | elements by rank | |
//! | hash | insertion number and value, by digest and field | the numbers of large fields |
//! | set | digest and member | |
//! | sorted set | score and member | score, by digest and member |
//! | stream | entries by id | groups, consumers and pending entries |
//!
//! A string has no tree; see [`StringRoot`].

mod open;
mod root;
mod string;
#[cfg(test)]
mod tests;

use bytes::Bytes;

pub use crate::collections::build::{Loader, Order, Record};
pub(crate) use open::{Draft, Extents, Key, KeySet, Open};
pub(crate) use root::{Changes, MALFORMED, Root};
pub use string::{Metadata, StringRoot};

use crate::collections::streams::Stream;
use crate::collections::{Collection, Stored, trees};
use crate::{Budget, Context, Entry, Error, Kind, Slot};

const CHUNK_BYTES: usize = 256 << 10;
/// What an element of a chunk counts besides its contents.
const BYTES_PER_ELEMENT: usize = 32;

/// About the size of the [flat](flatten) encoding, from the root alone.
#[must_use]
pub fn flat_bytes(entry: &Entry) -> u64 {
    if let Some(root) = string_root(entry) {
        return root.length() as u64;
    }
    let root = entry.extent.and_then(|_| Root::decode(entry).ok());
    root.map_or(entry.bytes.len() as u64, |root| trees::flat_bytes(&root))
}

/// The size of the data in a value's pages, from the root alone. It never changes for a given root.
#[must_use]
pub fn stored_bytes(entry: &Entry) -> u64 {
    if entry.extent.is_none_or(|extent| extent.count == 0) {
        return 0;
    }
    if let Some(root) = string_root(entry) {
        return root.length() as u64;
    }
    let Ok(Root { trees: [first, second], .. }) = Root::decode(entry) else { return 0 };
    first.bytes().saturating_add(second.bytes())
}

/// The number of elements in a collection, from the root alone. `None` for a string, for the flat
/// form of a stream, and for a corrupt value.
#[must_use]
pub fn length(entry: &Entry) -> Option<u64> {
    match (entry.kind, entry.extent) {
        (Kind::String, _) | (Kind::Stream, None) => None,
        (_, Some(_)) => Some(Root::decode(entry).ok()?.trees[0].len()),
        (kind, None) => crate::collections::flat_length(kind, &entry.bytes),
    }
}

fn string_root(entry: &Entry) -> Option<StringRoot> {
    let extent = entry.extent.filter(|_| entry.kind == Kind::String)?;
    StringRoot::decode(entry.bytes.clone(), extent.count)
}

/// A string, or a value in the encoding of [`Collection::encode`]. Check [`flat_bytes`] first.
///
/// # Errors
/// The root or a page is missing or corrupt.
pub fn flatten(entry: &Entry, page: &mut dyn FnMut(u32) -> Option<Bytes>) -> Result<Bytes, Error> {
    read(entry, page, |slot| match entry.kind {
        _ if entry.extent.is_none() => Ok(entry.bytes.clone()),
        Kind::String => crate::strings::stored::part(slot, 0..usize::MAX),
        Kind::Stream => Stream::open(slot)?.flatten(),
        kind => Ok(Stored::whole(slot, kind)?.into_bytes()),
    })
}

/// Reads a value about 256 KiB at a time, for [`append`](crate::database::Database::append).
///
/// A hash or set of up to 1 MiB is one chunk, in its usual order. A larger one comes in the order
/// of `HSCAN`.
#[derive(Clone, Debug)]
pub struct Chunks {
    entry: Entry,
    /// The rank of the next element, until the end.
    next: Option<u64>,
}

impl Chunks {
    /// Starts at the first element.
    #[must_use]
    pub fn new(entry: &Entry) -> Self {
        Self { entry: entry.clone(), next: Some(0) }
    }

    /// The next elements, or `None` after the last.
    ///
    /// # Errors
    /// The root or a page is missing or corrupt. The call can be repeated.
    pub fn next(
        &mut self,
        page: &mut dyn FnMut(u32) -> Option<Bytes>,
    ) -> Result<Option<Collection>, Error> {
        let Some(start) = self.next else { return Ok(None) };
        let kind = self.entry.kind;
        let is_whole = self.entry.extent.is_none()
            || (matches!(kind, Kind::Hash | Kind::Set)
                && flat_bytes(&self.entry) <= trees::WHOLE_BYTES);
        let mut next = None;
        let mut end = start;
        let mut size = 0;
        let mut admit = |key: &[u8], value: &[u8]| {
            if size >= CHUNK_BYTES {
                next = Some(end);
                return false;
            }
            size += key.len() + value.len() + BYTES_PER_ELEMENT;
            end += 1;
            true
        };
        let bytes = if is_whole {
            flatten(&self.entry, page)?
        } else {
            read(&self.entry, page, |slot| {
                if kind == Kind::Stream {
                    return Stream::open(slot)?.excerpt(start, &mut admit);
                }
                let root = Root::read(slot)?.ok_or(MALFORMED)?;
                trees::excerpt(&root, slot, 0, start, &mut admit)
            })?
        };
        let chunk = match kind {
            // An excerpt is not in the order that the flat encoding requires.
            Kind::Set if !is_whole => Collection::Set(trees::names(kind, &bytes)),
            _ => Collection::decode(kind, &bytes).map_err(|_| MALFORMED)?,
        };
        self.next = next;
        Ok(Some(chunk))
    }
}

fn read<T>(
    entry: &Entry,
    mut page: &mut dyn FnMut(u32) -> Option<Bytes>,
    reader: impl FnOnce(&mut Key<'_>) -> Result<T, Error>,
) -> Result<T, Error> {
    let mut slot = Slot::new(Some(entry.clone()), Context::new(0, 0));
    *slot.budget() = Budget::new(u64::MAX);
    reader(&mut Open::paged(&mut slot, &mut page))
}

impl Extents for &mut dyn FnMut(u32) -> Option<Bytes> {
    fn page(&mut self, _: u128, number: u32) -> Option<Bytes> {
        self(number)
    }

    fn new_id(&mut self) -> u128 {
        unreachable!("a reader stores nothing")
    }
}
